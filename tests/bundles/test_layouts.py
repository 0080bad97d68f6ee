"""Other tools read bundles, and `bundle import` reads what they write."""

import gzip
import json

import layouts
from case import FAILED, USAGE, BundleCase, signature_tag, slow
from layouts import hauler_entry

SPDX = "application/spdx+json"


class Readers(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        index = self.index()
        self.digest = self.push("app:1", index)
        self.sbom = self.push("app", self.referrer(index, SPDX, {"name": self.project}))
        self.target = f"{self.receiver.address}/{self.project}"

    @slow
    def test_skopeo(self) -> None:
        self.push("other:1")
        for transport, path in (("oci", "bundle"), ("oci-archive", "bundle.tar")):
            self.create(path)
            source = f"{transport}:{path}:{self.app}:1"
            self.stage.run(
                "skopeo", "copy", "--all", "--preserve-digests", source, f"docker://{self.target}/{transport}:1"
            )
            self.assert_received({f"{transport}:1": self.digest})

    @slow
    def test_crane(self) -> None:
        """crane selects no image of a layout: it pushes a single one, or an index of all."""
        digest = self.push("single:1")
        self.sender.run("bundle", "create", f"{self.project}/single", "-o", "single")
        self.stage.run("crane", "push", "single", f"{self.target}/single:1")
        self.create("bundle")
        self.stage.run("crane", "push", "--index", "bundle", f"{self.target}/all:1")
        self.assert_received({"single:1": digest, **{f"all:{it}": it for it in (digest, self.digest, self.sbom)}})

    @slow
    def test_oras(self) -> None:
        """ORAS 1.2 cannot name a tag that has a colon, so it selects by digest."""
        for repository, path in (("directory", "bundle"), ("file", "bundle.tar")):
            self.create(path)
            source, target = f"{path}@{self.digest}", f"{self.target}/{repository}:1"
            self.stage.run("oras", "cp", "--recursive", "--from-oci-layout", source, target)
            self.assert_received({f"{repository}:1": self.digest})
            self.assertEqual(self.receiver.referrers(f"{self.project}/{repository}", self.digest), [SPDX])


class Writers(BundleCase):
    @slow
    def test_skopeo(self) -> None:
        digest, source = self.push("app:1", self.index()), f"docker://{self.sender.address}/{self.app}:1"
        self.stage.run("skopeo", "copy", "--all", source, "oci:tags:1")
        self.assertIn("--repository", self.refusal("tags", status=USAGE))
        self.load("tags", "--repository", self.app)
        self.stage.run("skopeo", "copy", "--all", source, "oci-archive:named.tar:registry.example.com:5000/web/api:2")
        self.load("named.tar", "--prefix", self.project)
        self.assert_received({"app:1": digest, "web/api:2": digest})

    @slow
    def test_oras(self) -> None:
        index = self.index()
        digest = self.push("app:1", index)
        self.push("app", self.referrer(index, SPDX, {"name": self.project}))
        self.stage.run(
            "oras", "cp", "--recursive", "--to-oci-layout", f"{self.sender.address}/{self.app}:1", "layout:1"
        )
        (self.directory / "notes.txt").write_text(self.project)
        self.stage.run("oras", "push", "--oci-layout", "layout:notes", "notes.txt")
        notes = self.stage.run("oras", "resolve", "--oci-layout", "layout:notes").stdout.strip()
        self.stage.run("tar", "-czf", "layout.tar.gz", "-C", "layout", ".")
        for repository, path in (("directory", "layout"), ("file", "layout.tar.gz")):
            report = self.load(path, "--repository", f"{self.project}/{repository}")
            self.assert_statuses(report, {f"{repository}:1": "imported", f"{repository}:notes": "imported"})
            self.assert_received({f"{repository}:1": digest, f"{repository}:notes": notes})
            self.assertEqual(self.receiver.referrers(f"{self.project}/{repository}", digest), [SPDX])

    @slow
    def test_crane(self) -> None:
        digest = self.push("app:1", self.index())
        self.stage.run(
            "crane", "pull", "--format=oci", "--annotate-ref", f"{self.sender.address}/{self.app}:1", "layout"
        )
        self.load("layout")
        self.assert_received({"app:1": digest})

    def test_docker_save(self) -> None:
        layer, names = self.layer(), ["docker.io/library/web:1.4", "localhost:5000/team/web:latest"]
        saved, digest = layouts.docker_save(self.layout, [layer, self.layer(), layer], names)
        for prefix, data in (("plain", saved), ("gzip", gzip.compress(saved))):
            (self.directory / "saved").write_bytes(data)
            self.load("saved", "--prefix", f"{self.project}/{prefix}")
            self.assert_received({f"{prefix}/library/web:1.4": digest, f"{prefix}/team/web:latest": digest})

    @slow
    def test_docker_save_of_one_platform(self) -> None:
        """With containerd's image store, the index also lists the platforms that were never pulled."""
        present, absent = self.image(), self.image(architecture="arm64")
        names = {layouts.CONTAINERD_NAME: f"docker.io/{self.app}:1", layouts.REF_NAME: "1"}
        layouts.write_index(self.layout.folder, [layouts.named(self.layout.index([present, absent]), names)])
        self.layout.path(absent["digest"]).unlink()
        self.assertTrue(self.load("source")["warnings"])
        self.receiver.check_whole(self.app, "1")
        platforms = self.receiver.manifest(self.app, "1").json()["manifests"]
        self.assertEqual([it["digest"] for it in platforms], [present["digest"]])

    def test_the_default_formats_of_podman_and_crane(self) -> None:
        """skopeo and Podman share the code that writes `docker-archive`."""
        repeated = self.layer()
        self.push("app:1", self.image(repeated, self.layer(), repeated))
        source = f"{self.sender.address}/{self.app}:1"
        self.stage.run("skopeo", "copy", f"docker://{source}", f"docker-archive:podman.tar:localhost/{self.app}:1")
        self.stage.run("crane", "pull", source, "crane.tar")
        config = self.sender.manifest(self.app, "1").json()["config"]["digest"]
        for tool in ("podman", "crane"):
            options, name = (f"{tool}.tar", "--prefix", f"{self.project}/{tool}"), f"{tool}/{self.app}"
            for status in ("imported", "unchanged"):
                self.assert_statuses(self.load(*options), {f"{name}:1": status})
            self.assertEqual(self.receiver.manifest(f"{self.project}/{name}", "1").json()["config"]["digest"], config)
            self.stage.run("skopeo", "copy", f"docker://{self.receiver.address}/{self.project}/{name}:1", f"dir:{tool}")
        archive = self.directory / "crane.tar"
        layouts.flip(archive, archive.read_bytes().index(repeated.data) + 100)
        self.assertIn("altered", self.receiver.run("bundle", "show", archive, status=FAILED).stderr)

    def test_the_last_image_of_a_tag_that_crane_listed_twice(self) -> None:
        for _ in range(2):
            digest = self.push("app:1")
            self.stage.run("crane", "pull", "--format=oci", "--annotate-ref", f"{self.sender.address}/{self.app}:1", "twice")
        self.load("twice")
        self.assert_received({"app:1": digest})

    def test_a_tar_file_of_a_bundle(self) -> None:
        self.keys()
        digest = self.push("app:1", self.image(self.layer(100_000)))
        for name, options in (("whole", ()), ("parts", ("--split=64KiB",))):
            self.create(name, "--sign=key.pem", *options)
            acl = "--pax-option=SCHILY.acl.access:=user::rw-\ngroup::r--\nother::r--\n"
            self.stage.run("tar", "--format=pax", acl, "-cf", f"{name}.tar", name)
            report = self.load(f"{name}.tar", "--verify=key.pub", "--prefix", f"{self.project}/{name}")
            self.assertEqual(report["signature"], "verified")
            self.assert_received({f"{name}/{self.app}:1": digest})
        parts = sorted(self.directory.glob("parts/bundle.tar.*"))
        (self.directory / "joined.tar").write_bytes(b"".join(it.read_bytes() for it in parts))
        self.assertIn("name their directory", self.refusal("joined.tar"))

    def test_a_repository_that_applies_to_nothing_is_refused(self) -> None:
        digest = self.push("app:1")
        self.create("bundle")
        self.assertIn("--prefix", self.refusal("bundle", "--repository", f"{self.project}/quarantine", status=USAGE))
        self.load("bundle", "--repository", self.app)
        self.assert_received({"app:1": digest})

    @slow
    def test_hauler(self) -> None:
        index, name = self.index(), f"{self.app}:1"
        self.stage.run("cosign", "generate-key-pair")
        self.push("app:1", index)
        self.cosign("sign", f"{self.sender.address}/{self.app}@{index['digest']}", "tag")
        tag = signature_tag(index["digest"])
        signed = self.sender.manifest(self.app, tag)
        for blob in (signed.json()["config"], *signed.json()["layers"]):
            self.layout.blob(self.sender.get(f"/v2/{self.app}/blobs/{blob['digest']}")[1], "")
        signature = self.layout.blob(signed.body, signed.media_type)
        sbom, chart = self.referrer(index, SPDX, {"name": self.project}), self.layout.artifact(self.project.encode())
        entries = [
            hauler_entry(index, "imageIndex", name, "index.docker.io"),
            hauler_entry(chart, "image", "hauler/chart:1.0.0"),
            hauler_entry(signature, "sigs", name, "index.docker.io"),
            hauler_entry(sbom, f"referrers/{sbom['digest'][7:]}", name, "index.docker.io"),
        ]
        layouts.write_index(self.layout.folder, entries)
        extra = {"manifest.json": b"[]", "store.json": json.dumps({"store-id": "1"}).encode()}
        for prefix in ("haul", "containerd"):
            files = layouts.files(self.layout.folder) | extra
            # `hauler store save --containerd` leaves this file out.
            if prefix == "containerd":
                del files["oci-layout"]
            (self.directory / f"{prefix}.tar").write_bytes(layouts.archive(files))
            self.stage.run("zstd", "--quiet", f"{prefix}.tar")
            self.load(f"{prefix}.tar.zst", "--prefix", f"{self.project}/{prefix}")
            expected = {name: index, f"{self.app}:{tag}": signature, "hauler/chart:1.0.0": chart}
            self.assert_received({f"{prefix}/{it}": image["digest"] for it, image in expected.items()})
            self.assertEqual(self.receiver.referrers(f"{self.project}/{prefix}/{self.app}", index["digest"]), [SPDX])
