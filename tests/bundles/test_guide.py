"""Follows docs/guides/air-gap.md with the blocks that the page itself contains, and with the real Trivy."""

import gzip
import re
import secrets
import shutil
from pathlib import Path

import condatools
import content
import scanners
from case import BundleCase, shared_site, slow, tools
from kit.waiting import wait_for
from scanners import Advisory
from sites import BINARY, Site

GUIDE = Path(__file__).resolve().parents[2] / "docs/guides/air-gap.md"
SCANNED_WITHIN = 180


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", GUIDE.read_text(), re.MULTILINE | re.DOTALL)


@slow
class Guide(BundleCase):
    def sites(self) -> tuple[Site, Site]:
        self.secret = self.directory / "scanner.secret"
        self.secret.write_text(secrets.token_hex(32))
        (settings,) = blocks("yaml")
        receiver = Site(self.directory / "node", settings.replace("/etc/roadstead", str(self.directory)))
        return shared_site("sender"), self.stack.enter_context(receiver)

    def follow(self, side: str, *carried: str) -> None:
        """Runs the next block on one side's machine, and then carries files to the other's."""
        script = self.remaining.pop(0)
        self.assertTrue(script.startswith(f"# At the {side}\n"), script)
        # The sender's registry also stands in for the publisher of the databases.
        script = re.sub(r"\b(ghcr\.io|registry\.example\.com)/", f"{self.sender.address}/", script)
        self.assertNotRegex(script, r"\w\.[a-z]+/", "the block names another host")
        site = getattr(self, side)
        commands = f'roadstead() {{ "{BINARY}" "$@"; }}; oras() {{ "{tools()["oras"]}" "$@"; }}; cd {side}\n'
        self.stage.run("bash", "-ec", commands + script, variables=site.environment())
        for name in carried:
            source = self.directory / side / name
            target = self.directory / ("receiver" if side == "sender" else "sender") / name
            (shutil.copytree if source.is_dir() else shutil.copy)(source, target)

    def publish(self, name: str, kind: str, files: dict[str, bytes]) -> None:
        (self.directory / "db.tar.gz").write_bytes(gzip.compress(content.tar(files), mtime=0))
        layer = f"db.tar.gz:application/vnd.aquasec.trivy.{kind}.layer.v1.tar+gzip"
        options = ("--artifact-type=application/vnd.aquasec.trivy.config.v1+json",)
        self.stage.run("oras", "push", *options, f"{self.sender.address}/{name}", layer)

    def wait_for_pull(self, tag: str, status: int) -> str:
        def pull() -> str:
            response = self.receiver.pull(self.app, tag)
            assert response[0] == status, (response, (self.directory / "worker.log").read_text())
            return response[1]

        return wait_for(f"status {status} for {tag}", pull, SCANNED_WITHIN)

    def test_two_weeks(self) -> None:
        self.project, self.app, self.remaining = "prod", "prod/web", blocks("sh")
        for side in ("sender", "receiver"):
            (self.directory / side).mkdir()
        self.receiver.apply(vulnerabilities=[{"repositories": ["prod/**"], "deny": "high"}])
        base = content.layer(scanners.FILES)
        first = self.push("web:1", self.image(base))
        database = scanners.trivy("2026-01-01T00:00:00Z", (Advisory("another"),))
        self.publish("aquasecurity/trivy-db:2", "db", database)
        java = {"trivy-java.db": b"", "metadata.json": database["metadata.json"].replace(b": 2,", b": 1,")}
        self.publish("aquasecurity/trivy-java-db:1", "javadb", java)

        self.follow("sender", "key.pub")
        self.follow("receiver", "site.inventory")
        self.follow("sender", "week-12")
        self.follow("receiver")
        self.assertEqual(self.receiver.pull(self.app, "1")[0], 429)
        program = ("--program", condatools.installed("trivy"), "--secret-file", self.secret)
        worker = (BINARY, "scanner", f"--registry=https://{self.receiver.address}", *program)
        self.stage.daemon(lambda: True, *worker, log=self.directory / "worker.log")
        self.wait_for_pull("1", 200)
        self.assert_received({"web:1": first})

        self.publish("mirror/trivy-db:2", "db", scanners.trivy("2026-01-08T00:00:00Z", (Advisory("demo"),)))
        second = self.push("web:2", self.image(base, self.layer()))
        self.follow("sender", "week-13")
        self.follow("receiver")
        self.assertIn(scanners.VULNERABILITY, self.wait_for_pull("1", 403))
        self.assertIn(second, self.wait_for_pull("2", 403))
        self.assertEqual(self.remaining, [])
