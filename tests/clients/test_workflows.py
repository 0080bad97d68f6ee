"""Ordinary work with real clients passes the pull gate, and what can run does not."""

import json
from dataclasses import replace

import condatools
import content
import kinds
import scanners
from kit.images import descriptor, index_of
from logins import log_in
from policy_case import REPOSITORY
from scanners import Advisory
from scanning_case import ScanningCase
from test_signatures import OFFLINE


class Workflows(ScanningCase):
    @property
    def name(self) -> str:
        return f"{self.registry.address}/{REPOSITORY}"

    def upload_sample(self, sample: kinds.Sample, **more) -> str:
        return self.upload(sample.manifest(**more), sample.media_type, sample.config, sample.layer)

    def test_buildx_lists_platforms_that_wait_for_their_scan(self) -> None:
        # Buildx assumes plain HTTP on loopback.
        self.serve("trivy", has_tls=False)
        self.deny()
        create = (condatools.installed("docker-buildx"), "buildx", "imagetools", "create")
        # The command runs as Docker's plugin. It needs no daemon, and must not find the machine's.
        variables = {"DOCKER_HOST": f"unix://{self.directory}/absent.sock", "DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND": "docker"}
        for form in ("tag", "digest"):
            with self.subTest(form):
                sources = {}
                for platform in ("amd64", "arm64"):
                    tag = f"{form}-{platform}"
                    layout = self.stage.layout(tag)
                    digest = layout.tag(layout.image([content.random_layer(tag, 64)], platform), tag)
                    self.stage.run("crane", "push", tag, f"{self.name}:{tag}")
                    sources[digest] = f"{self.name}:{tag}" if form == "tag" else self.reference(digest)
                self.stage.run(*create, f"--tag={self.name}:{form}", *sources.values(), variables=variables)
                self.assertEqual([self.pull(digest)[0] for digest in sources], [429, 429])
                scans = self.registry.json("vulnerabilities", "status", f"{REPOSITORY}:{form}")["scans"]
                self.assertCountEqual([scan["digest"] for scan in scans], sources)

    def test_skopeo_deletes_what_it_cannot_copy(self) -> None:
        self.serve("trivy", tools=("skopeo",))
        self.stage.accept_unsigned()
        log_in(self.stage, "skopeo")
        vulnerable, blocked = self.push(layer=content.layer(scanners.FILES)), self.push()
        self.start_worker("trivy", Advisory("demo"))
        for digest in (vulnerable, blocked):
            self.scans(digest)
        rule = {"repositories": ["**"], "deny": "high"}
        self.registry.apply(vulnerabilities=[rule], blocklist=[{"digest": blocked, "reason": "compromised release"}])
        cases = (
            (vulnerable, f"docker://{self.name}:v1", scanners.VULNERABILITY),
            (blocked, f"docker://{self.reference(blocked)}", "compromised release"),
        )
        for digest, source, reason in cases:
            with self.subTest(reason):
                self.assertIn(reason, self.stage.run("skopeo", "copy", source, "oci:copy:1", fails=True).stderr)
                # Within one repository, the same client also holds a token that can push.
                target = f"docker://{self.name}:copy"
                self.assertIn(reason, self.stage.run("skopeo", "copy", source, target, fails=True).stderr)
                self.stage.run("skopeo", "delete", source)
                result = self.registry.run("vulnerabilities", "status", f"{REPOSITORY}@{digest}", status=None)
                self.assertNotEqual(result.returncode, 0)
        self.assertFalse(self.registry.tags(REPOSITORY))

    def test_oras_copies_scanned_platforms_and_pulls_plain_files(self) -> None:
        self.serve("trivy")
        self.deny()
        index = self.push(platforms=("amd64", "arm64"), layer=content.layer(scanners.FILES))
        data = content.random_bytes("file", 4096)
        (self.directory / "data.bin").write_bytes(data)
        (self.directory / "own.json").write_text('{"purpose":"test"}')
        config = "--config=own.json:application/vnd.example.config.v1+json"
        push = ("oras", "push", "--plain-http=false", "--format=json", config)
        pushed = self.stage.run(*push, f"{self.name}:files", "data.bin")
        self.start_worker("trivy", Advisory("another"))

        with self.subTest("copy"):
            self.assertEqual([bool(scan["report"]) for scan in self.scans(index)], [True, True])
            target = f"{self.registry.address}/public/promoted:v1"
            copy = ("oras", "cp", "--recursive", "--from-plain-http=false", "--to-plain-http=false")
            self.stage.run(*copy, f"{self.name}:v1", target)
            self.registry.apply()
            self.assertEqual(self.registry.check_whole("public/promoted", "v1")[0], index)

        with self.subTest("files"):
            self.deny()
            self.assertEqual(self.scans(json.loads(pushed.stdout)["digest"])[0]["status"], "not_scannable")
            pull = ("oras", "pull", "--plain-http=false", "--output=pulled", f"{self.name}:files")
            self.stage.run(*pull, variables=self.anonymous)
            self.assertEqual((self.directory / "pulled/data.bin").read_bytes(), data)

    def test_what_runs_but_cannot_be_scanned_is_denied(self) -> None:
        self.serve("trivy")
        apptainer = condatools.installed("apptainer")
        (self.directory / "root/etc").mkdir(parents=True)
        (self.directory / "root/etc/name").write_text("test")
        # Apptainer looks for mksquashfs in PATH.
        variables = {"PATH": f"{apptainer.parent}:{self.stage.environment()['PATH']}"}
        self.stage.run(apptainer, "build", "app.sif", "root", variables=variables)
        source, login = f"oras://{self.name}:sif", f"--authfile={self.stage.home}/.docker/config.json"
        self.stage.run(apptainer, "push", login, "app.sif", source)
        pull = (apptainer, "pull", "--disable-cache", "--force", "pulled.sif", source)
        self.stage.run(*pull, variables=self.anonymous)
        digests = {"sif": self.registry.manifest(REPOSITORY, "sif").digest}
        for layer_type, magic in {
            "application/wasm": b"\0asm\x01\0\0\0",
            "application/vnd.erofs.layer.v1": bytes(1024) + b"\xe2\xe1\xf5\xe0",
            "application/vnd.sylabs.image.layer.v1.squashfs": b"hsqs",
        }.items():
            config = kinds.image_config(content.sha256(magic))
            digests[layer_type] = self.upload_sample(kinds.Sample(content.CONFIG, config, layer_type, magic))

        self.deny()
        self.start_worker("trivy", Advisory("demo"))
        for kind, digest in digests.items():
            with self.subTest(kind):
                self.assertEqual(self.scans(digest)[0]["status"], "failed")
                self.assert_denied(digest, "scanners cannot read")
        self.assertIn("DENIED", self.stage.run(*pull, variables=self.anonymous, fails=True).stderr)

    def test_soci_indexes_of_a_signed_image_are_served(self) -> None:
        """Version 1 is a referrer of the image. Version 2 is listed beside the image in an index."""
        self.start("cosign")
        self.stage.run("cosign", "generate-key-pair")
        signed, platform = self.push(), self.push()
        images = {
            digest: descriptor(content.MANIFEST, self.registry.manifest(REPOSITORY, digest).body)
            for digest in (signed, platform)
        }
        soci = kinds.genuine()["soci"]
        referrer = self.upload_sample(soci, subject=images[signed])
        second = replace(soci, config_type="application/vnd.amazon.soci.index.v2+json")
        child = self.upload_sample(second)
        listed = {
            **descriptor(content.MANIFEST, second.manifest()),
            "artifactType": second.config_type,
            "annotations": {"com.amazon.soci.image-manifest-digest": platform},
        }
        children = [{**it, "platform": {"os": "linux", "architecture": "amd64"}} for it in (images[platform], listed)]
        index = content.to_json(index_of(children))
        index = self.upload(index, content.INDEX)

        self.require(cosign={"keys": ["cosign.pub"]})
        self.assert_denied(signed, "no signature was found")
        for digest in (signed, index):
            self.stage.run("cosign", "sign", *OFFLINE, "--key=cosign.key", self.reference(digest))
        for digest in (signed, index, child, referrer):
            self.assert_allowed(digest)
