"""Signature policies with the real cosign and notation."""

import json
import time

import content
from kit.waiting import until
from logins import log_in
from policy_case import REPOSITORY, PolicyCase

OFFLINE = ("--tlog-upload=false", "--use-signing-config=false", "--yes")
COSIGN_FORMATS = {
    "tag": ("--new-bundle-format=false",),
    "referrer": ("--new-bundle-format=false", "--registry-referrers-mode=oci-1-1"),
    "bundle": (),
}
KEY_TYPES = {
    "p256": "-algorithm EC -pkeyopt ec_paramgen_curve:P-256",
    "p384": "-algorithm EC -pkeyopt ec_paramgen_curve:P-384",
    "p521": "-algorithm EC -pkeyopt ec_paramgen_curve:P-521",
    "rsa2048": "-algorithm RSA -pkeyopt rsa_keygen_bits:2048",
    "rsa3072": "-algorithm RSA -pkeyopt rsa_keygen_bits:3072",
    "rsa4096": "-algorithm RSA -pkeyopt rsa_keygen_bits:4096",
}
AUTHORITY = """
[ca]
default_ca = test
[test]
database = issued
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
policy = names
[names]
organizationName = supplied
commonName = supplied
[authority]
basicConstraints = critical,CA:TRUE
keyUsage = critical,keyCertSign
[leaf]
keyUsage = critical,digitalSignature
extendedKeyUsage = codeSigning
"""


def tag_of(digest: str, suffix: str = "") -> str:
    return digest.replace(":", "-") + suffix


class SignatureCase(PolicyCase):
    def copy_signature(self, source: str, target: str) -> None:
        """Attaches the signature of one image to another, unchanged."""
        name = f"{self.registry.address}/{REPOSITORY}"
        referrers = self.referrers(source)
        if not referrers:
            self.stage.run("crane", "tag", f"{name}:{tag_of(source, '.sig')}", tag_of(target, ".sig"))
            return
        manifest = self.registry.manifest(REPOSITORY, referrers[0]["digest"]).json()
        manifest["subject"]["digest"] = target
        (self.directory / "copy.json").write_bytes(content.to_json(manifest))
        self.stage.run("oras", "manifest", "push", "--plain-http=false", name, "copy.json")


class Helm(PolicyCase):
    def test_an_unsigned_chart_can_be_pushed_but_not_pulled(self) -> None:
        self.start("helm")
        self.stage.run("openssl", "genpkey", *KEY_TYPES["p256"].split(), "-out", "key.pem")
        self.stage.run("openssl", "pkey", "-in", "key.pem", "-pubout", "-out", "key.pub")
        self.require(cosign={"keys": ["key.pub"]})
        self.stage.run("helm", "create", "app")
        self.stage.run("helm", "package", "app", "--version", "1.0.0")
        log_in(self.stage, "helm", "registry")
        self.stage.run("helm", "push", "app-1.0.0.tgz", f"oci://{self.registry.address}/public")
        command = ("crane", "manifest", f"{self.registry.address}/{REPOSITORY}:1.0.0")
        self.assertIn("no signature was found", self.stage.run(*command, variables=self.anonymous, fails=True).stderr)


class Cosign(SignatureCase):
    def setUp(self) -> None:
        self.start("cosign", "oras")
        self.stage.run("cosign", "generate-key-pair")
        self.require(cosign={"keys": ["cosign.pub"]})

    def sign(self, digest: str, form: str, key: str = "cosign") -> None:
        command = ("cosign", "sign", *OFFLINE, *COSIGN_FORMATS[form], f"--key={key}.key", self.reference(digest))
        self.stage.run(*command, variables={"COSIGN_EXPERIMENTAL": str(int(form == "referrer"))})

    def test_formats(self) -> None:
        self.stage.run("cosign", "generate-key-pair", "--output-key-prefix=other")
        for form in COSIGN_FORMATS:
            with self.subTest(form):
                index, image = self.push(platforms=("amd64", "arm64")), self.push()
                self.assert_denied(image, "no signature was found")
                self.sign(index, form)
                self.assert_allowed(index)
                self.copy_signature(index, image)
                self.assert_denied(image, "the signature is for another image")

                image = self.push()
                self.sign(image, form, "other")
                self.assert_denied(image, "not made with a trusted key")
                self.sign(image, form)
                self.assert_allowed(image)

    def test_oras_copies_a_signed_image(self) -> None:
        index, target = self.push(platforms=("amd64", "arm64")), f"{self.registry.address}/public/promoted:v1"
        self.sign(index, "bundle")
        copy = ("oras", "cp", "--recursive", "--from-plain-http=false", "--to-plain-http=false")
        self.stage.run(*copy, self.reference(index), target)
        self.assertEqual(self.registry.check_whole("public/promoted", "v1")[0], index)

        unsigned = self.push()
        fetch = ("oras", "manifest", "fetch", "--plain-http=false")
        self.stage.run(*fetch, f"{self.registry.address}/{REPOSITORY}:v{self.pushes}")
        self.stage.run(*fetch, self.reference(unsigned), variables=self.anonymous, fails=True)

    def test_key_types(self) -> None:
        for name in ("p384", "p521", "rsa2048"):
            self.stage.run("openssl", "genpkey", *KEY_TYPES[name].split(), "-out", "key.pem")
            self.stage.run("cosign", "import-key-pair", "--key=key.pem", f"--output-key-prefix={name}")
            self.require(cosign={"keys": [f"{name}.pub"]})
            for form in ("tag", "bundle"):
                with self.subTest(key=name, form=form):
                    image = self.push()
                    self.sign(image, form, name)
                    self.assert_allowed(image)

    def test_attachments_are_readable_but_are_not_signatures(self) -> None:
        image = self.push()
        reference = self.reference(image)
        (self.directory / "sbom.json").write_text('{"spdxVersion":"SPDX-2.3"}')
        self.stage.run("cosign", "attach", "sbom", "--sbom=sbom.json", reference)
        for form in ("tag", "bundle"):
            options = (*OFFLINE, *COSIGN_FORMATS[form], "--key=cosign.key", "--predicate=sbom.json")
            self.stage.run("cosign", "attest", *options, reference)
        self.assert_denied(image, "no signature was found")
        for attachment in (tag_of(image, ".att"), tag_of(image, ".sbom"), self.referrers(image)[0]["digest"]):
            self.assert_allowed(attachment)
        self.sign(image, "tag")
        verify = ("cosign", "verify", "--insecure-ignore-tlog", "--new-bundle-format=false", "--key=cosign.pub")
        self.stage.run(*verify, reference, variables=self.anonymous)


class Notation(SignatureCase):
    def setUp(self) -> None:
        self.start("notation", "oras")
        self.settings = self.stage.home / ".config" / "notation"
        self.settings.mkdir(parents=True)
        (self.directory / "ca.cnf").write_text(AUTHORITY)
        (self.directory / "issued").touch()
        self.issue("root", "root", "authority")
        self.issue("intermediate", "root", "authority")
        self.require(notation={"truststore": ["root.pem"], "identities": ["CN=release,O=Example"]})

    def issue(self, name: str, issuer: str, profile: str = "leaf", key: str = "p256", seconds: int = 86400) -> None:
        """Writes NAME.key and the certificate chain NAME.pem."""
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        signer = "-selfsign" if name == issuer else f"-cert {issuer}.pem"
        for command in (
            f"genpkey {KEY_TYPES[key]} -out {name}.key",
            f"req -new -key {name}.key -subj /O=Example/CN={name} -out request",
            f"ca -batch -notext -config ca.cnf -in request -out {name}.pem {signer} -keyfile {issuer}.key"
            + f" -extensions {profile} -startdate 200101000000Z -enddate {end}",
        ):
            self.stage.run("openssl", *command.split())
        if name != issuer:
            with open(self.directory / f"{name}.pem", "a") as chain:
                chain.write((self.directory / f"{issuer}.pem").read_text())

    def sign(self, digest: str, form: str, name: str = "release", *options: str) -> str:
        key = {"name": name, "keyPath": f"{self.directory}/{name}.key", "certPath": f"{self.directory}/{name}.pem"}
        (self.settings / "signingkeys.json").write_text(json.dumps({"default": name, "keys": [key]}))
        self.stage.run("notation", "sign", f"--signature-format={form}", *options, self.reference(digest))
        return digest

    def await_denial(self, digest: str, reason: str) -> None:
        until("the pull is denied", lambda: self.registry.get(f"/v2/{REPOSITORY}/manifests/{digest}")[0] != 200, 60)
        self.assert_denied(digest, reason)

    def test_formats(self) -> None:
        self.issue("release", "intermediate")
        self.issue("developer", "intermediate")
        self.issue("stranger", "stranger")
        for form in ("jws", "cose"):
            with self.subTest(form):
                image = self.push()
                self.assert_denied(image, "no signature was found")
                self.assert_denied(self.sign(image, form, "stranger"), "does not chain to the trust store")
                self.assert_denied(self.sign(image, form, "developer"), "is not a trusted identity")
                index = self.sign(self.push(platforms=("amd64", "arm64")), form)
                self.assert_allowed(index)
                self.assert_allowed(tag_of(index))
                self.copy_signature(index, image)
                self.assert_denied(image, "the signature is for another image")
                self.await_denial(self.sign(image, form, "release", "--expiry=1s"), "the signature has expired")
                self.assert_allowed(self.sign(image, form, "release", "--expiry=1h", "--force-referrers-tag=false"))

    def test_key_types(self) -> None:
        for key in KEY_TYPES:
            self.issue("release", "root", key=key)
            for form in ("jws", "cose"):
                with self.subTest(key=key, form=form):
                    self.assert_allowed(self.sign(self.push(), form))

    def test_a_cached_result_ends_when_the_certificate_expires(self) -> None:
        images = {form: self.push() for form in ("jws", "cose")}
        # notation refuses to sign with a certificate that has already expired.
        self.issue("release", "intermediate", seconds=15)
        for form, image in images.items():
            self.assert_allowed(self.sign(image, form))
        for image in images.values():
            self.await_denial(image, "a certificate in the signing chain has expired")

    def test_self_signed_certificate(self) -> None:
        self.stage.run("notation", "cert", "generate-test", "--default", "test")
        self.require(notation={"truststore": [f"{self.settings}/localkeys/test.crt"], "identities": ["*"]})
        image = self.push()
        self.stage.run("notation", "sign", self.reference(image))
        self.assert_allowed(image)
        inspected = self.stage.run("notation", "inspect", self.reference(image), variables=self.anonymous)
        self.assertIn("CN=test", inspected.stdout)
