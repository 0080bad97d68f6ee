"""What `bundle create` selects, and the files that people give it."""

import codecs

from case import INCOMPLETE, NOT_FOUND, USAGE, BundleCase, slow, statuses


def as_people_save(text: str) -> dict[str, bytes]:
    windows = text.replace("\n", "\r\n")
    return {
        "no final newline": text.rstrip().encode(),
        "blank lines and spaces": "".join(f"{line} \t\n\n" for line in text.splitlines()).encode(),
        "Notepad": codecs.BOM_UTF8 + windows.encode(),
        "a redirection in PowerShell": codecs.BOM_UTF16_LE + windows.encode("utf-16-le"),
    }


class Selection(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        self.digests = {name: self.push(name) for name in ("app:v1", "app:v2", "app:dev", "tools/lint:v1")}

    def selected(self, *arguments: str, **options) -> set[str]:
        report = self.sender.json("bundle", "create", *arguments, "-o", "bundle", "--dry-run", **options)
        found = statuses(report).items()
        return {name.removeprefix(f"{self.project}/") for name, status in found if status == "included"}

    def test_patterns(self) -> None:
        by_digest = f"app@{self.digests['app:dev']}"
        for selectors, expected in {
            ("**",): set(self.digests),
            ("*",): {"app:v1", "app:v2", "app:dev"},
            ("**:v1",): {"app:v1", "tools/lint:v1"},
            ("app:v*", "app:v1", "tools/lint"): {"app:v1", "app:v2", "tools/lint:v1"},
            (by_digest,): {by_digest},
        }.items():
            with self.subTest(selectors):
                self.assertEqual(self.selected(*(f"{self.project}/{it}" for it in selectors)), expected)

    @slow
    def test_a_selector_that_matches_nothing_is_reported(self) -> None:
        typo = f"{self.app}:v9"
        self.sender.run("bundle", "create", typo, "-o", "bundle", status=NOT_FOUND)
        self.assertEqual(list(self.directory.glob("bundle*")), [])
        report = self.sender.json("bundle", "create", typo, f"{self.app}:v1", "-o", "bundle", status=INCOMPLETE)
        self.assert_statuses(report, {"app:v9": "failed", "app:v1": "included"})

    @slow
    def test_a_file_of_references(self) -> None:
        pinned = f"app:v2@{self.digests['app:v2']}"
        text = f"# Release 12\n{self.app}:v1\n{self.project}/{pinned}\n{self.project}/tools/*\n"
        expected = {"app:v1", "app:v2", "tools/lint:v1"}
        self.assertEqual(self.selected("--from-file=-", stdin=text), expected)
        for form, data in as_people_save(text).items():
            with self.subTest(form):
                (self.directory / "images.txt").write_bytes(data)
                self.assertEqual(self.selected("--from-file=images.txt"), expected)

    @slow
    def test_a_pinned_tag_that_has_moved_is_not_taken(self) -> None:
        text = f"{self.app}:v1\n{self.app}:v2@{self.digests['app:dev']}\n"
        self.assertEqual(self.selected("--from-file=-", stdin=text, status=INCOMPLETE), {"app:v1"})

    @slow
    def test_a_malformed_reference_names_its_line(self) -> None:
        arguments = ("bundle", "create", "--from-file=-", "-o", "bundle")
        printed = self.sender.run(*arguments, stdin=f"{self.app}:v1\n\n{self.app}@sha256:12\n", status=USAGE).stderr
        self.assertRegex(printed, r"line 3|:3\b")

    @slow
    def test_images_in_use(self) -> None:
        running = self.digests["app:dev"]
        self.push("app:dev")
        report = f"registry.example.com/{self.app}:v1\n{self.app}@{running}\n"
        for source, text in ((self.project, report), (f"{self.project}-other", f"{self.app}:v2\n")):
            (self.directory / "report").write_text(text)
            self.sender.run("in-use", "report", "--source", source, "report")
        self.sender.run("bundle", "create", "--in-use", self.project, "-o", "bundle")
        self.load("bundle")
        self.assert_received({"app:v1": self.digests["app:v1"], f"app:{running}": running})
        self.assertEqual(self.receiver.tags(self.app), ["v1"])

    @slow
    def test_an_inventory_as_people_save_it(self) -> None:
        self.create("whole")
        self.load("whole")
        path = self.directory / self.inventory()
        for form, data in as_people_save(path.read_text()).items():
            with self.subTest(form):
                path.write_bytes(data)
                self.assertEqual(self.create("bundle", "--without", path, "--dry-run")["blobs"], 0)

    @slow
    def test_another_file_is_not_taken_for_an_inventory(self) -> None:
        # A shell leaves an empty file if `bundle inventory` fails.
        for text in ("", f"{self.app}:v1\n", "# roadstead inventory 1\nsha256:12 app\n"):
            with self.subTest(text):
                (self.directory / "wrong").write_text(text)
                arguments = ("bundle", "create", self.everything, "--without=wrong", "-o", "bundle")
                self.assertIn("wrong", self.sender.run(*arguments, status=USAGE).stderr)
