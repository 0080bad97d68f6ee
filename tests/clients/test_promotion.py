"""`roadstead image copy` with signatures and attestations of the real cosign."""

import json

from policy_case import REPOSITORY, PolicyCase
from test_signatures import COSIGN_FORMATS, OFFLINE, tag_of

STAGING = "team/app"


class Promotion(PolicyCase):
    """Copies into the repository that anonymous clients pull from, under a signature rule."""

    def setUp(self) -> None:
        self.start("cosign")
        for key in ("build", "release"):
            self.stage.run("cosign", "generate-key-pair", f"--output-key-prefix={key}")
        self.require(cosign={"keys": ["build.pub"]})

    def build(self, tag: str) -> str:
        layout = self.stage.layout(tag)
        digest = layout.tag(layout.index([layout.image([], cpu, tag) for cpu in ("amd64", "arm64")]), tag)
        self.stage.run("crane", "push", tag, f"{self.registry.address}/{STAGING}:{tag}")
        return digest

    def cosign(self, command: str, repository: str, digest: str, key: str, form: str, *options: str) -> None:
        image = f"{self.registry.address}/{repository}@{digest}"
        variables = {"COSIGN_EXPERIMENTAL": str(int(form == "referrer"))}
        self.stage.run("cosign", command, *OFFLINE, *COSIGN_FORMATS[form], f"--key={key}.key", *options, image,
                       variables=variables)

    def verify(self, command: str, digest: str, key: str, form: str) -> None:
        options = {"tag": ["--new-bundle-format=false"], "referrer": ["--new-bundle-format=false", "--experimental-oci11"]}
        self.stage.run("cosign", command, f"--key={key}.pub", "--insecure-ignore-tlog", *options.get(form, []),
                       self.reference(digest), variables=self.anonymous)

    def copy(self, tag: str) -> dict:
        names = (f"{self.registry.address}/{STAGING}:{tag}", REPOSITORY)
        return self.registry.json("image", "copy", *names)

    def test_a_signature_that_names_the_source_verifies_at_the_target(self) -> None:
        for form in COSIGN_FORMATS:
            with self.subTest(form):
                digest = self.build(form)
                self.assertEqual(self.copy(form)["pull"]["result"], "refused")
                self.cosign("sign", STAGING, digest, "build", form, "--recursive")
                copied = self.copy(form)
                self.assertEqual((copied["added_manifests"], copied["pull"]["result"]), (3, "allowed"))
                self.assert_allowed(form)
                self.verify("verify", digest, "build", form)
                self.assertFalse(self.copy(form)["is_changed"])

    def test_signatures_and_attestations_of_both_sides_are_kept(self) -> None:
        digest = self.build("v1")
        (self.directory / "predicate.json").write_text("{}")
        for repository, key in ((REPOSITORY, "release"), (STAGING, "build")):
            self.copy("v1")
            self.cosign("sign", repository, digest, key, "tag")
            self.cosign("attest", repository, digest, key, "tag", "--predicate=predicate.json")
        self.assertEqual(self.copy("v1")["pull"]["result"], "allowed")
        # Cosign can add to the merged manifest, and the gate still serves it.
        self.cosign("sign", REPOSITORY, digest, "release", "tag", "--annotations=again=true")
        self.assertFalse(self.copy("v1")["is_changed"])
        self.assertEqual(len(json.loads(self.pull(tag_of(digest, ".sig"))[1])["layers"]), 3)
        for key in ("build", "release"):
            for command in ("verify", "verify-attestation"):
                self.verify(command, digest, key, "tag")
