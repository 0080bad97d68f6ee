"""deploy/scan-on-push with the real Trivy, Grype and ORAS, in a repository that requires signatures."""

import contextlib
import hmac
import http.client
import json
import os
import time
from collections.abc import Callable
from pathlib import Path

import condatools
import content
import credentials
import scanners
from policy_case import REPOSITORY, PolicyCase
from registry import free_port

EXAMPLE = Path(__file__).resolve().parents[2] / "deploy" / "scan-on-push"
SECRET = "change-me"


class ScanOnPush(PolicyCase):
    def serve(self, scanner: str) -> None:
        program = condatools.installed(scanner)
        self.port = free_port()
        settings = (EXAMPLE / "notifications.yml").read_text().replace("8090", str(self.port))
        self.start("oras", "cosign", settings=settings.replace("backoff: 1m", "backoff: 100ms"))
        self.stage.run("cosign", "generate-key-pair")
        self.require(cosign={"keys": ["cosign.pub"]}, exempt=[credentials.USER])
        database = self.directory / "database"
        self.registry.client_variables.update(
            scanners.trivy(database) if scanner == "trivy" else scanners.grype(database, str(program)),
            PATH=f"{program.parent}:{Path(self.stage.tool('oras')).parent}:{os.environ['PATH']}",
            WEBHOOK_SECRET=SECRET,
        )
        self.command = (EXAMPLE / "scan-on-push", "--registry", self.registry.address, "--scanner", scanner)
        self.stage.daemon(lambda: "listening" in self.log(), *self.command, "--port", self.port)

    def log(self) -> str:
        return (self.directory / "scan-on-push.log").read_text()

    def wait_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 120
        while not condition():
            self.assertLess(time.monotonic(), deadline, self.log())
            time.sleep(0.1)

    def notify(self, digest: str, secret: str = SECRET, repository: str = REPOSITORY) -> int:
        target = {"mediaType": "application/vnd.oci.image.manifest.v1+json", "repository": repository, "digest": digest}
        body = content.to_json({"events": [{"action": "push", "target": target}]})
        signature = "sha256=" + hmac.new(secret.encode(), body, "sha256").hexdigest()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as connection:
            connection.request("POST", "/", body, {"X-Roadstead-Signature-256": signature})
            return connection.getresponse().status

    def assert_scanned(self, image: str) -> str:
        """Waits for the image's only report and returns its digest."""
        self.wait_until(lambda: self.referrers(image))
        (report,) = self.referrers(image)
        self.assert_allowed(report["digest"])
        self.assert_page_shows(image, scanners.VULNERABILITY)
        return report["digest"]

    def assert_page_shows(self, image: str, text: str) -> None:
        status, page = self.registry.get(f"/ui/r/{REPOSITORY}@{image}?tab=vulnerabilities")
        self.assertEqual(status, 200)
        self.assertIn(text, page.decode())

    def test_unusable_reports_give_a_notice(self) -> None:
        self.start("oras")
        options = ("--plain-http=false", "--artifact-type=application/vnd.aquasec.trivy.report+json")
        for notice, report in {"malformed": "{", "not a single": "{}", "larger than 32 MiB": " " * (33 << 20)}.items():
            image = self.push()
            (self.directory / "report.json").write_text(report)
            self.stage.run("oras", "attach", *options, self.reference(image), "report.json")
            self.assert_page_shows(image, notice)

    def test_trivy(self) -> None:
        self.serve("trivy")
        broken = self.push(layer=content.Layer(b"not an archive", content.sha256(b"not an archive")))
        index = self.push(platforms=("amd64", "arm64"), layer=content.layer(scanners.FILES))
        for child in json.loads(self.stage.run("crane", "manifest", self.reference(index)).stdout)["manifests"]:
            self.assert_scanned(child["digest"])
        self.assertIn(f"giving up on {REPOSITORY}@{broken}", self.log())

    def test_grype(self) -> None:
        self.serve("grype")
        image = self.push(layer=content.layer(scanners.FILES))
        report = self.assert_scanned(image)
        for skipped in (image, report, content.sha256(b"deleted")):
            self.assertEqual(self.notify(skipped), 200, self.log())
        self.assertEqual(self.notify(image, secret="wrong"), 401)
        self.assertEqual(self.notify(image, repository="--help"), 400)
        self.assertEqual(self.log().count("attached a report"), 1)
        self.stage.run(*self.command, f"{REPOSITORY}@{image}")
        self.assertEqual(len(self.referrers(image)), 2)
