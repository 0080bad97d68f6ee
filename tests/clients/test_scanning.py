"""`roadstead scanner` with the real Trivy and Grype, over TLS and with databases that are mirrored in the registry."""

import content
import scanners
from policy_case import REPOSITORY
from scanners import Advisory
from scanning_case import ScanningCase


class Scanning(ScanningCase):
    def assert_page_shows(self, image: str, text: str, tab: str = "vulnerabilities") -> None:
        status, page = self.registry.get(f"/ui/r/{REPOSITORY}@{image}?tab={tab}")
        self.assertEqual(status, 200)
        self.assertIn(text, page.decode())

    def check_new_database(self, scanner: str) -> None:
        """A clean image is served until a new database lists its package, and again once that is allowed."""
        self.serve(scanner)
        self.start_worker(scanner, Advisory("another"))
        broken = self.push(layer=content.Layer(b"not an archive", content.sha256(b"not an archive")))
        index = self.push(platforms=("amd64", "arm64"), layer=content.layer(scanners.FILES))
        self.deny()
        self.assertEqual([scan["counts"]["high"] for scan in self.scans(index)], [0, 0])
        self.assert_allowed(index)
        # The worker blames the image only if its scanner passes the self-test.
        failure = self.scans(broken)[0]
        self.assertEqual(failure["status"], "failed")
        self.assertIn("unexpected EOF", failure["error"])
        self.assert_denied(broken, "unexpected EOF")

        self.publish(scanner, Advisory("demo"), day=2)
        image = self.scans(index, lambda scan: scan["counts"]["high"] == 1)[0]["digest"]
        self.assert_denied(image, scanners.VULNERABILITY)
        self.assertEqual(self.registry.json("vulnerabilities", "search", scanners.VULNERABILITY)["total"], 2)
        self.assertEqual(len(self.referrers(image)), 2)
        self.assert_page_shows(index, scanners.VULNERABILITY)
        self.assert_page_shows(index, "pkg:deb/debian/demo@1.0-1", tab="sbom")
        self.deny(allow=(scanners.VULNERABILITY,))
        self.assert_allowed(index)

    def test_trivy(self) -> None:
        self.check_new_database("trivy")

    def test_grype(self) -> None:
        self.check_new_database("grype")

    def test_trivy_downloads_its_own_database(self) -> None:
        self.serve("trivy", is_mirrored=False)
        self.start_worker("trivy", Advisory("another"))
        image = self.push(layer=content.layer(scanners.FILES))
        self.assertEqual(self.scans(image)[0]["status"], "scanned")
        # Trivy itself would keep the first database until its `NextUpdate`.
        self.publish("trivy", Advisory("demo"), day=2)
        self.registry.json("vulnerabilities", "scan", "--all")
        self.scans(image, lambda scan: scan["counts"]["high"] == 1)

    def test_unusable_reports_give_a_notice(self) -> None:
        self.start("oras")
        options = ("--plain-http=false", "--artifact-type=application/vnd.aquasec.trivy.report+json")
        for notice, report in {"malformed": "{", "not a single": "{}", "larger than 32 MiB": " " * (33 << 20)}.items():
            image = self.push()
            (self.directory / "report.json").write_text(report)
            self.stage.run("oras", "attach", *options, self.reference(image), "report.json")
            self.assert_page_shows(image, notice)
