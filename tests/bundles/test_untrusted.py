"""A bundle is untrusted input. Each test spoils a layout that would otherwise import."""

import gzip
import os
import tarfile

import content
import layouts
from case import FAILED, INCOMPLETE, BundleCase, slow, statuses

INDEX_BYTES, INDEX_ENTRIES, NESTING = 32 << 20, 100_000, 16


class Untrusted(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        layer = self.layer()
        self.root, self.descriptor = self.layout.folder, self.image(layer)
        self.layout.tag(self.descriptor, f"{self.app}:1")
        self.blob = self.layout.path(content.sha256(layer.data))
        self.files = layouts.files(self.root)
        self.member = str(self.blob.relative_to(self.root))
        # A link or a path to this file would give the right content.
        self.outside = self.directory / "outside"
        self.outside.write_bytes(layer.data)
        self.assert_statuses(self.load("source", "--dry-run"), {"app:1": "imported"})

    def assert_refused(self, reason: str, path: str = "source") -> None:
        before = set(self.directory.iterdir())
        self.assertRegex(self.refusal(path), reason)
        self.assertRegex(self.sender.run("bundle", "show", path, status=FAILED).stderr, reason)
        self.assertEqual(set(self.directory.iterdir()), before)

    def assert_archive_refused(self, reason: str, data: bytes) -> None:
        for name, written in (("plain.tar", data), ("packed.tar.gz", gzip.compress(data, 1))):
            with self.subTest(name):
                (self.directory / name).write_bytes(written)
                self.assert_refused(reason, name)

    def list_only(self, *descriptors: dict) -> None:
        layouts.write_index(self.root, [layouts.named(it, {layouts.REF_NAME: f"{self.app}:1"}) for it in descriptors])

    def test_paths_that_leave_an_archive(self) -> None:
        for name in ("../escaped", "blobs/../../escaped", str(self.directory / "escaped")):
            with self.subTest(name):
                self.assert_archive_refused("escaped", layouts.archive({**self.files, name: b"text"}))

    @slow
    def test_a_digest_that_is_a_path(self) -> None:
        self.list_only({**self.descriptor, "digest": "sha256:../../../outside"})
        self.assert_refused("digest|index.json")

    def test_links_and_special_files_in_an_archive(self) -> None:
        self.files["copy"] = self.files.pop(self.member)
        kinds = [(tarfile.SYMTYPE, str(self.outside)), (tarfile.LNKTYPE, "copy"), (tarfile.FIFOTYPE, "")]
        for kind, target in kinds:
            with self.subTest(kind):
                data = layouts.archive(self.files, layouts.special(self.member, kind, target))
                self.assert_archive_refused(self.blob.name, data)

    @slow
    def test_links_in_a_directory(self) -> None:
        moved = self.directory / "moved"
        for path in (self.blob, self.blob.parent, self.root / "blobs", self.root / "index.json"):
            with self.subTest(path.name):
                path.rename(moved)
                path.symlink_to(moved)
                try:
                    self.assert_refused("link")
                finally:
                    path.unlink()
                    moved.rename(path)

    @slow
    def test_a_pipe_in_a_directory(self) -> None:
        self.blob.unlink()
        os.mkfifo(self.blob)
        self.assert_refused(self.blob.name)

    @slow
    def test_a_file_that_occurs_twice(self) -> None:
        self.assert_archive_refused("index.json", layouts.archive({**self.files, "./index.json": b"{}"}))

    def test_false_sizes(self) -> None:
        blob = self.layout.blob(self.blob.read_bytes(), content.LAYER)
        for change in (-1, 1, 1 << 60):
            with self.subTest("manifest", change=change):
                self.list_only({**self.descriptor, "size": self.descriptor["size"] + change})
                self.assert_refused("size|bytes|large")
            with self.subTest("platform", change=change):
                self.list_only(self.layout.index([{**self.descriptor, "size": self.descriptor["size"] + change}]))
                self.assert_refused("size|bytes|large")
            with self.subTest("layer", change=change):
                self.list_only(self.layout.image_of([{**blob, "size": blob["size"] + change}], [blob["digest"]]))
                self.assert_refused("size|bytes|large")

    @slow
    def test_a_false_size_in_an_archive(self) -> None:
        entry = tarfile.TarInfo("blobs/sha256/" + "0" * 64)
        entry.size = 1 << 50
        self.assert_archive_refused(
            "truncated|size|expands", entry.tobuf(tarfile.GNU_FORMAT) + layouts.archive(self.files)
        )

    def test_a_manifest_with_other_content(self) -> None:
        path = self.layout.path(self.descriptor["digest"])
        path.write_bytes(path.read_bytes().replace(b"tar+gzip", b"tar+zstd"))
        self.assert_refused(path.name)

    @slow
    def test_an_oversized_index(self) -> None:
        path = self.root / "index.json"
        path.write_bytes(path.read_bytes().ljust(INDEX_BYTES + 1))
        self.assert_refused("index.json")
        # A sparse file, which could not be read within the time limit.
        os.truncate(path, 1 << 40)
        self.assert_refused("index.json")

    @slow
    def test_too_many_entries(self) -> None:
        entry = {key: self.descriptor[key] for key in ("mediaType", "digest", "size")}
        layouts.write_index(self.root, [entry] * (INDEX_ENTRIES + 1))
        self.assertRegex(self.refusal("source"), "100,?000")

    @slow
    def test_deep_nesting(self) -> None:
        descriptor = self.descriptor
        for _ in range(NESTING + 2):
            descriptor = self.layout.index([descriptor])
        self.list_only(descriptor)
        self.assert_refused(f"{NESTING} levels")

    @slow
    def test_an_index_that_repeats_its_children_is_read_once(self) -> None:
        descriptor = self.descriptor
        for _ in range(8):
            descriptor = self.layout.index([descriptor] * 50)
        self.list_only(descriptor)
        self.assert_statuses(self.load("source"), {"app:1": "imported"})

    @slow
    def test_an_archive_that_expands_too_much(self) -> None:
        entry = tarfile.TarInfo("blobs/sha256/" + "0" * 64)
        entry.size = 1 << 30
        # Concatenated gzip members are one stream.
        data = gzip.compress(entry.tobuf()) + gzip.compress(bytes(1 << 20)) * 1024
        (self.directory / "large.tar.gz").write_bytes(data + gzip.compress(layouts.archive(self.files)))
        self.assertRegex(self.refusal("large.tar.gz"), "expand|unpack|large")

    @slow
    def test_names_stay_inside_the_prefix_and_are_printed_as_text(self) -> None:
        names = ["../escaped:1", "a/../../escaped:1", "a/b:1?x=y", "a/b%2f..:1", "a/\x1b[2Jb:1", "a/b:1\nforged"]
        entries = [layouts.named(self.descriptor, {layouts.REF_NAME: name}) for name in names]
        layouts.write_index(self.root, entries)
        arguments = ("source", "--prefix", self.project)
        with self.writing_nothing():
            self.assertEqual(set(statuses(self.load(*arguments, status=INCOMPLETE)).values()), {"failed"})
            result = self.receiver.run("bundle", "import", *arguments, status=INCOMPLETE)
        self.assertNotRegex(result.stdout + result.stderr, "\x1b|\nforged")

    @slow
    def test_files_that_are_no_bundle(self) -> None:
        (self.directory / "empty").mkdir()
        (self.directory / "nothing.tar").touch()
        (self.directory / "text.tar").write_text("not an archive\n" * 100)
        for path in ("empty", "nothing.tar", "text.tar", "absent"):
            with self.subTest(path):
                self.assert_refused(path, path)
