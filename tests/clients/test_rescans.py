"""A rescan from the recorded SBOM finds what a scan of the layers finds, with the real Trivy and Grype."""

import json
import re
from dataclasses import replace

import condatools
import content
import scanners
from kit.waiting import until
from policy_case import REPOSITORY
from scanners import Advisory
from scanning_case import ScanningCase

# A package from Docker's repository. Trivy does not check it against Debian's advisories.
FOREIGN = {
    name: data.replace(b"Status:", b"Maintainer: Docker <support@docker.com>\nStatus:")
    for name, data in scanners.debian("foreign").items()
}
ESM = {
    "etc/lsb-release": b"DISTRIB_ID=Ubuntu\nDISTRIB_RELEASE=16.04\n",
    "etc/os-release": b'ID=ubuntu\nVERSION_ID="16.04"\n',
    "var/lib/ubuntu-advantage/status.json": b'{"services": [{"name": "esm-infra", "status": "enabled"}]}',
    "var/lib/dpkg/status": scanners.debian("unzip")["var/lib/dpkg/status"],
}
EUS = {
    "etc/os-release": b'ID=rhel\nVERSION_ID="9.4"\n',
    "root/buildinfo/content_manifests/a.json": b'{"content_sets": ["rhel-9-for-x86_64-baseos-eus-rpms__9_DOT_4"]}',
}
ALPINE = scanners.alpine("libxz", ["xz"], "lzma")
STABLE, EDGE = ({"etc/apk/repositories": f"https://mirror.test/alpine/{it}/main\n".encode()} for it in ("v3.22", "edge"))
# The files of each image, the advisory for them, and a name by which its news would be searched for.
IMAGES = {
    "debian": (scanners.debian("libssl3", source="openssl"), Advisory("openssl"), "openssl"),
    "alpine": ({**ALPINE, **STABLE}, Advisory("lzma", provider="alpine"), "lzma"),
    # Trivy checks it against the advisories of `edge`, which its SBOM does not say.
    "edge": ({**scanners.alpine("fresh", ["fresh"]), **EDGE}, Advisory("fresh", provider="alpine"), ""),
    # Trivy finds its system only in the list of repositories, and gives its packages no URL.
    "unnamed": (
        {"lib/apk/db/installed": b"P:plain\nV:1.0-r1\nA:x86_64\n\n", **STABLE},
        Advisory("plain", provider="alpine"),
        "",
    ),
    # Trivy checks it against the advisories of Ubuntu ESM, but not its SBOM.
    "esm": (ESM, Advisory("unzip", provider="ubuntu"), ""),
    # Grype does the same with those of RHEL EUS.
    "eus": (EUS, Advisory("absent"), ""),
    # Grype checks it against Debian's advisories, but not its SBOM.
    "derived": (
        {**scanners.debian("nano"), "etc/os-release": b"ID=acme\nID_LIKE=debian\nVERSION_ID=12\n"},
        Advisory("nano"),
        "",
    ),
    "rpm": ({**scanners.AMAZON, **scanners.rpm("libz", "zlib")}, Advisory("libz", provider="amazon"), "zlib"),
    "go": ({}, Advisory("stdlib", provider="go"), "stdlib"),
    "jar": (scanners.jar("org.demo", "core"), Advisory("org.demo:core", provider="maven"), "org.demo:core"),
    "owned": (scanners.system_npm("left"), Advisory("left", provider="github"), ""),
    "foreign": (FOREIGN, Advisory("foreign"), ""),
}
ADVISORIES = [replace(it[1], cves=(f"CVE-2099-{1000 + number}",)) for number, it in enumerate(IMAGES.values())]


class Rescans(ScanningCase):
    def findings(self, digest: str) -> list[dict]:
        status, body = self.registry.get(f"/api/v1/vulnerabilities?repository={REPOSITORY}&reference={digest}")
        self.assertEqual(status, 200)
        (scan,) = json.loads(body)
        return scan["report"]["findings"]

    def rescanned(self, scanner: str, images: dict[str, str], day: int, rounds: int) -> set[str]:
        """Waits for the scans with the database of a day, and returns the images whose last scan read the layers."""
        built = 1_767_225_600 + (day - 1) * 86_400
        for digest in images.values():
            self.scans(digest, lambda scan: (scan["database_unix_ms"] or 0) // 1000 == built and not scan["is_pending"])
        log = self.directory / f"worker-{scanner}.log"

        def sources() -> list[tuple[str, str]]:
            return re.findall(r"image scanned .*digest=\W?(sha256:\w+).* from=\W?(\w+)", log.read_text())

        until("the worker logs its scans", lambda: len(sources()) >= len(images) * rounds, 60)
        last = dict(sources())
        return {name for name, digest in images.items() if last[digest] == "layers"}

    def check(self, scanner: str, *always_in_full: str) -> dict[str, str]:
        files = {name: it[0] for name, it in IMAGES.items()}
        files["go"] = {"app/actionlint": condatools.installed("actionlint").read_bytes()}
        images = {name: self.push(layer=content.layer(it)) for name, it in files.items()}
        self.start_worker(scanner, Advisory("another"))
        self.assertEqual(self.rescanned(scanner, images, 1, rounds=1), set(images))

        self.publish(scanner, *ADVISORIES, day=2)
        self.assertEqual(self.rescanned(scanner, images, 2, rounds=2), set(always_in_full))
        for name, digest in images.items():
            with self.subTest(name):
                if text := IMAGES[name][2]:
                    found = self.registry.json("vulnerabilities", "search", text)
                    self.assertEqual([it["digest"] for it in found["images"]], [digest])
                from_sbom = self.findings(digest)
                self.registry.json("vulnerabilities", "scan", f"{REPOSITORY}@{digest}", "--wait")
                self.assertEqual(from_sbom, self.findings(digest))
        return images

    def test_trivy(self) -> None:
        self.serve("trivy", "java")
        self.publish("java")
        images = self.check("trivy", "edge", "unnamed", "esm")
        self.assertEqual([self.scans(images[it])[0]["lacks_packages"] for it in ("debian", "foreign")], [False, True])
        self.publish("java", day=3)
        self.assertEqual(self.rescanned("trivy", images, 2, rounds=4), {"jar", "edge", "unnamed", "esm"})

    def test_grype(self) -> None:
        self.serve("grype")
        self.check("grype", "owned", "derived", "eus")

    def test_grype_reports_no_advisory_for_a_module_that_is_not_installed(self) -> None:
        self.serve("grype")
        images = {"rhel": self.push(layer=content.layer({**scanners.RHEL, **scanners.rpm("nodejs", "nodejs")}))}
        self.start_worker("grype", Advisory("another"))
        self.rescanned("grype", images, 1, rounds=1)
        in_module = Advisory("nodejs", cves=("CVE-2099-0002",), provider="rhel", module="nodejs:18")
        self.publish("grype", Advisory("nodejs", provider="rhel"), in_module, day=2)
        self.assertEqual(self.rescanned("grype", images, 2, rounds=2), {"rhel"})
        self.assertEqual([it["id"] for it in self.findings(images["rhel"])], [scanners.VULNERABILITY])

    def test_trivy_names_the_cves_of_suse_and_what_has_no_packages(self) -> None:
        self.serve("trivy")
        suse = self.push(layer=content.layer({**scanners.SUSE, **scanners.rpm("libopenssl3", "openssl-3")}))
        bare = self.push(layer=content.layer({**scanners.debian(), "app/server": b"binary"}))
        self.start_worker("trivy", Advisory("libopenssl3", id="SUSE-SU-2099:1-1", provider="suse"))
        self.assertEqual([self.scans(it)[0]["lacks_packages"] for it in (suse, bare)], [False, True])
        for text in (scanners.VULNERABILITY, "SUSE-SU-2099:1-1", "openssl-3"):
            found = self.registry.json("vulnerabilities", "search", text)
            self.assertEqual(([it["digest"] for it in found["images"]], found["without_packages"]), ([suse], 1))
