"""Parts, damage on the way, and the signed list of contents."""

import base64
import json
import shutil
import socket
from pathlib import Path

import content
import layouts
from case import CONTENTS, FAILED, INCOMPLETE, P256, REFUSED, SIGNATURE, USAGE, BundleCase, slow

PART_BYTES = 64 << 10


class Parts(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        self.before = self.push("app:latest", site=self.receiver)
        self.large = self.layer(4 * PART_BYTES)
        self.images = {
            "app:small": self.push("app:small"),
            "app:latest": self.push("app:latest", self.image(self.large)),
        }

    def split(self) -> list[Path]:
        self.create("bundle", f"--split={PART_BYTES}")
        return sorted(self.directory.glob("bundle/bundle.tar.*"))

    @slow
    def test_parts_have_a_fixed_size_and_join_to_a_layout(self) -> None:
        *full, last = parts = self.split()
        self.assertEqual({part.stat().st_size for part in full}, {PART_BYTES})
        self.assertGreaterEqual(len(full), 4)
        self.assertLessEqual(last.stat().st_size, PART_BYTES)
        (self.directory / "joined.tar").write_bytes(b"".join(part.read_bytes() for part in parts))
        self.stage.run("skopeo", "copy", f"oci-archive:joined.tar:{self.app}:latest", "oci:copy:1")
        self.stage.expect_pulled("copy", self.images["app:latest"])
        self.load("bundle")
        self.assert_received(self.images)

    @slow
    def test_a_damaged_part_is_named_before_any_tag_moves(self) -> None:
        parts = self.split()
        damages = {
            "missing": Path.unlink,
            "truncated": lambda part: part.write_bytes(part.read_bytes()[:-1]),
            "extended": lambda part: part.write_bytes(part.read_bytes() + b"\0"),
            "altered": lambda part: layouts.flip(part, -1),
        }
        for name, damage in damages.items():
            for part in (parts[0], parts[2], parts[-1]):
                with self.subTest(name, part=part.name):
                    intact = part.read_bytes()
                    damage(part)
                    printed = self.refusal("bundle")
                    part.write_bytes(intact)
                    self.assertEqual([it.name for it in parts if it.name in printed], [part.name])
        self.assert_received({"app:latest": self.before})
        self.load("bundle")
        self.assert_received(self.images)

    def test_all_damaged_parts_are_named_together(self) -> None:
        parts = self.split()
        parts[0].unlink()
        layouts.flip(parts[1], 100)
        parts[-1].write_bytes(parts[-1].read_bytes()[:-1])
        parts[3].write_bytes(parts[2].read_bytes())
        inspected = self.sender.run("bundle", "show", "bundle", status=FAILED).stderr
        for printed in (self.refusal("bundle"), self.refusal("bundle", "--dry-run"), inspected):
            self.assertEqual([it for it in parts if it.name in printed], [*parts[:2], parts[3], parts[-1]], printed)

    @slow
    def test_a_truncated_tar_file(self) -> None:
        self.create("bundle.tar")
        path = self.directory / "bundle.tar"
        path.write_bytes(path.read_bytes()[: 2 * PART_BYTES])
        self.assertIn("bundle.tar", self.refusal("bundle.tar"))

    @slow
    def test_a_missing_or_truncated_file_of_a_directory(self) -> None:
        self.create("bundle")
        path = layouts.blob_path(self.directory / "bundle", content.sha256(self.large.data))
        path.write_bytes(self.large.data[:-1])
        self.assertIn(path.name, self.refusal("bundle"))
        path.unlink()
        self.assertIn(path.name, self.refusal("bundle"))

    def test_an_altered_blob_of_a_directory_moves_none_of_its_tags(self) -> None:
        self.create("bundle")
        path = layouts.blob_path(self.directory / "bundle", content.sha256(self.large.data))
        layouts.flip(path, 1000)
        for options in (["--dry-run"], []):
            report = self.load("bundle", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:small": "imported", "app:latest": "failed"})
        self.assert_received({"app:latest": self.before})
        self.assertIn(path.name, self.sender.run("bundle", "show", "bundle", status=FAILED).stderr)


class Signatures(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        self.keys()
        self.digest = self.push("app:1")
        self.create("bundle", "--sign=key.pem")
        self.bundle = self.directory / "bundle"

    def assert_untrusted(self, path: str, key: str = "key.pub") -> None:
        self.assertIn("sign", self.refusal(path, "--verify", key, status=REFUSED))
        self.sender.run("bundle", "show", path, "--verify", key, status=REFUSED)

    @slow
    def test_openssl_verifies_the_list(self) -> None:
        (self.directory / "signature").write_bytes(base64.b64decode((self.bundle / SIGNATURE).read_text()))
        self.stage.run(
            "openssl", "dgst", "-sha256", "-verify", "key.pub", "-signature", "signature", f"bundle/{CONTENTS}"
        )

    @slow
    def test_cosign_signs_the_list(self) -> None:
        self.stage.run("cosign", "generate-key-pair")
        self.cosign("sign-blob", f"bundle/{CONTENTS}", "tag", f"--output-signature=bundle/{SIGNATURE}")
        self.assertEqual(self.load("bundle", "--verify=cosign.pub")["signature"], "verified")

    @slow
    def test_key_types(self) -> None:
        for name, algorithm in {
            "p384": P256.replace("256", "384"),
            "p521": P256.replace("256", "521"),
            "rsa": "-algorithm RSA",
            "ed25519": "-algorithm ED25519",
        }.items():
            with self.subTest(name):
                self.keys(name, algorithm)
                self.create(f"{name}.tar", f"--sign={name}.pem")
                self.assertEqual(self.load(f"{name}.tar", f"--verify={name}.pub")["signature"], "verified")
                self.refusal(f"{name}.tar", "--verify=key.pub", status=REFUSED)

    def test_a_wrong_or_missing_signature_is_refused(self) -> None:
        self.keys("other")
        self.assert_untrusted("bundle", "other.pub")
        self.create("unsigned.tar")
        self.assert_untrusted("unsigned.tar")
        self.layout.tag(self.image(), f"{self.app}:foreign")
        self.assert_untrusted("source")
        for signature in ("", "not base64"):
            (self.bundle / SIGNATURE).write_text(signature)
            self.assert_untrusted("bundle")
        (self.bundle / SIGNATURE).unlink()
        self.assert_untrusted("bundle")

    @slow
    def test_an_altered_list_is_refused(self) -> None:
        path = self.bundle / CONTENTS
        contents = json.loads(path.read_text())
        contents["entries"][0]["tag"] = "latest"
        path.write_text(json.dumps(contents))
        self.assert_untrusted("bundle")

    def test_the_signature_covers_the_index(self) -> None:
        added = layouts.named(self.image(), {layouts.REF_NAME: f"{self.app}:added"})
        shutil.copytree(self.layout.folder / "blobs", self.bundle / "blobs", dirs_exist_ok=True)
        layouts.write_index(self.bundle, [*layouts.entries(self.bundle), added])
        self.assertIn("index.json", self.refusal("bundle", "--verify=key.pub"))

    @slow
    def test_the_signature_covers_the_parts(self) -> None:
        self.create("signed", "--sign=key.pem", "--split=64KiB")
        self.push("app:1")
        self.create("other", "--split=64KiB")
        shutil.copy(self.directory / "other/bundle.tar.001", self.directory / "signed")
        self.assertIn("bundle.tar.001", self.refusal("signed", "--verify=key.pub"))

    @slow
    def test_an_unchecked_signature_is_not_called_verified(self) -> None:
        self.assertEqual(self.load("bundle")["signature"], "unchecked")
        self.assertIn("--verify", self.receiver.run("bundle", "import", "bundle").stdout)

    @slow
    def test_an_unusable_key_is_refused_before_any_work(self) -> None:
        self.stage.run("openssl", "pkey", "-in", "key.pem", "-aes256", "-passout", "pass:secret", "-out", "locked.pem")
        for key in ("locked.pem", "key.pub"):
            printed = self.sender.run("bundle", "create", self.app, "--sign", key, "-o", "new", status=USAGE).stderr
            self.assertIn(key, printed)
        self.assertEqual(list(self.directory.glob("new*")), [])

    @slow
    def test_inspect_needs_no_registry(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            variables = {"ROADSTEAD_ADMIN_ADDR": f"127.0.0.1:{listener.getsockname()[1]}"}
            command = (self.sender.binary, "bundle", "show", "bundle", "--verify=key.pub", "--output=json")
            report = json.loads(self.stage.run(*command, variables=variables).stdout)
            listener.setblocking(False)
            self.assertRaises(BlockingIOError, listener.accept)
        (image,) = report["images"]
        self.assertEqual(
            (report["signature"], image["name"], image["digest"]), ("verified", f"{self.app}:1", self.digest)
        )
        self.assertEqual(image["push_time_unix_ms"], self.sender.push_times(self.app)["1"])
