"""What the registry records from the reports of the real Trivy and Grype."""

import content
import scanners
from scanners import Advisory
from scanning_case import ScanningCase

GHSA = Advisory("left-demo", ("CVE-2099-0011", "CVE-2099-0012"), "GHSA-2222-3333-4444", "github", "critical")
DSA = Advisory("libdemo", ("CVE-2099-0021", "CVE-2099-0022"), "DSA-9999-1")
ALAS = Advisory("amazing", ("CVE-2099-0031", "CVE-2099-0032"), "ALAS2-2099-0001", "amazon")
FILES = {
    # No scanner knows an end of life for this release.
    GHSA: {**scanners.npm(GHSA.package), **scanners.debian("other", release="99")},
    DSA: scanners.debian(DSA.package),
    ALAS: scanners.amazon(ALAS.package),
}
REPORT_BYTES_MAX = 32 << 20


class Verdicts(ScanningCase):
    def push_files(self, files: dict[str, bytes]) -> str:
        return self.push(layer=content.layer(files))

    def found(self, text: str) -> list[str]:
        return [image["digest"] for image in self.registry.json("vulnerabilities", "search", text)["images"]]

    def assert_findings(self, image: str, denied: tuple[str, ...], absent: tuple[str, ...] = ()) -> None:
        status, body = self.pull(image)
        self.assertEqual(status, 403, body)
        self.assertEqual([cve for cve in denied + absent if cve in body], list(denied), body)

    def check_advisories(self, scanner: str, *advisories: Advisory) -> None:
        self.serve(scanner)
        images = {advisory: self.push_files(FILES[advisory]) for advisory in advisories}
        obsolete = self.push_files(scanners.debian("other", release="9"))
        whole = content.layer(scanners.FILES)
        corrupt = self.push(layer=content.Layer(whole.data[:100], whole.diff_id))
        self.start_worker(scanner, *advisories)

        for advisory, image in images.items():
            with self.subTest(advisory.id):
                first, second = advisory.cves
                self.assertEqual(self.scans(image)[0]["counts"][advisory.severity], 2)
                for text in (first, second, advisory.id, advisory.package):
                    self.assertEqual(self.found(text), [image], text)
                self.deny()
                self.assert_findings(image, advisory.cves)
                for allowed, other in ((first, second), (second, first)):
                    self.deny(allow=(allowed,))
                    self.assert_findings(image, (other,), absent=(allowed,))
                for allowed in (advisory.cves, (advisory.id,)):
                    self.deny(allow=allowed)
                    self.assertEqual(self.pull(image)[0], 200, allowed)

        with self.subTest("end of life"):
            self.assertRegex(self.scans(obsolete)[0]["unsupported_os"], r"^debian 9(\.0)?$")
            self.assertFalse(self.scans(images[GHSA])[0]["unsupported_os"])
            self.deny(allows_end_of_life=False)
            self.assert_findings(obsolete, ("END-OF-LIFE",))
            self.assertIn(obsolete, self.found("END-OF-LIFE"))
            self.assertNotIn(images[GHSA], self.found("END-OF-LIFE"))
            self.deny()
            self.assertEqual(self.pull(obsolete)[0], 200)

        # The worker blames an image only if its scanner passes the self-test.
        with self.subTest("corrupt layer"):
            self.assertEqual(self.scans(corrupt)[0]["status"], "failed")
            self.assert_denied(corrupt, "unexpected EOF")

    def test_advisories_of_trivy(self) -> None:
        """Trivy's database has no ALAS IDs."""
        self.check_advisories("trivy", GHSA, DSA)

    def test_advisories_of_grype(self) -> None:
        self.check_advisories("grype", GHSA, DSA, ALAS)

    def test_the_union_counts_until_a_scanner_is_retired(self) -> None:
        by_trivy, by_grype = Advisory("one", ("CVE-2099-0041",)), Advisory("two", ("CVE-2099-0042",))
        self.serve("trivy", "grype")
        # A worker needs every configured database to exist.
        self.publish("trivy", by_trivy)
        image = self.push_files(scanners.debian("one", "two"))
        self.deny()
        grype = self.start_worker("grype", by_grype)
        self.scans(image)
        self.assert_findings(image, by_grype.cves, absent=by_trivy.cves)

        self.start_worker("trivy", by_trivy)
        self.scans(image, lambda scan: "Trivy" in scan["scanner"] and not scan["is_pending"])
        self.assert_findings(image, by_trivy.cves + by_grype.cves)
        grype.terminate()
        grype.wait()
        self.assert_findings(image, by_trivy.cves + by_grype.cves)

        self.registry.json("vulnerabilities", "retire", "grype")
        self.scans(image, lambda scan: "Grype" not in scan["scanner"])
        self.assert_findings(image, by_trivy.cves, absent=by_grype.cves)
        self.assertEqual(self.found(by_grype.cves[0]), [])

    def check_large_report(self, scanner: str, advisory: Advisory, files: dict[str, bytes]) -> None:
        self.serve(scanner)
        image = self.push_files(files)
        self.start_worker(scanner, advisory)
        self.deny()
        scan = self.scans(image)[0]
        self.assertEqual(scan["status"], "scanned", scan)
        self.assert_findings(image, advisory.cves)

    def test_large_report_of_trivy(self) -> None:
        """Trivy lists the files of each package once."""
        names = [f"usr/share/demo/{number:070}" for number in range(400_000)]
        self.assertGreater(sum(map(len, names)), REPORT_BYTES_MAX)
        listed = "".join(f"{0:032}  {name}\n" for name in names).encode()
        self.check_large_report("trivy", Advisory("demo"), {**scanners.FILES, "var/lib/dpkg/info/demo.md5sums": listed})

    def test_large_report_of_grype(self) -> None:
        """Grype repeats the files of an Alpine package in each finding."""
        advisory = Advisory("demo", tuple(f"CVE-2099-01{number:02}" for number in range(10)), provider="alpine")
        names = [f"{number:086}" for number in range(40_000)]
        self.assertGreater(len(advisory.cves) * sum(map(len, names)), REPORT_BYTES_MAX)
        self.check_large_report("grype", advisory, scanners.alpine("demo", names))
