"""A test case with workers that run the real Trivy and Grype, with databases that are mirrored in the registry."""

import gzip
import json
import os
import secrets
import subprocess
import tempfile
from collections.abc import Callable

import condatools
import content
import scanners
from kit.waiting import Failure, until
from policy_case import REPOSITORY, PolicyCase
from scanners import Advisory

DATABASES = {"trivy": "mirror/trivy:latest", "grype": "mirror/grype:latest", "java": "mirror/java:latest"}


class ScanningCase(PolicyCase):
    def serve(self, *names: str, tools: tuple[str, ...] = (), is_mirrored: bool = True, has_tls: bool = True) -> None:
        """Starts a registry that is configured for these scanners, but no worker."""
        descriptor, self.secret = tempfile.mkstemp()
        self.addCleanup(os.remove, self.secret)
        with open(descriptor, "w") as file:
            file.write(secrets.token_hex(32))
        settings = {"secretfile": self.secret, "databases": [DATABASES[name] for name in names if is_mirrored]}
        self.start("oras", *tools, settings=f"scanning: {json.dumps(settings)}\n", has_tls=has_tls)
        # Trivy would otherwise download its database from its publisher.
        self.registry.client_variables["TRIVY_DB_REPOSITORY"] = f"{self.registry.address}/{DATABASES['trivy']}"

    def publish(self, scanner: str, *advisories: Advisory, day: int = 1) -> None:
        """Pushes the database of a day."""
        built = f"2026-01-{day:02}T00:00:00Z"
        if scanner == "trivy":
            files, media_type = scanners.trivy(built, advisories), "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip"
        elif scanner == "java":
            files, media_type = scanners.trivy_java(built), "application/vnd.aquasec.trivy.javadb.layer.v1.tar+gzip"
        else:
            directory, media_type = self.directory / f"database-{day}", "application/gzip"
            files = scanners.grype(directory, condatools.installed("grype"), built, advisories)
        (self.directory / "db.tar.gz").write_bytes(gzip.compress(content.tar(files)))
        options = ("--plain-http=false", "--artifact-type=application/vnd.aquasec.trivy.config.v1+json")
        target = f"{self.registry.address}/{DATABASES[scanner]}"
        self.stage.run("oras", "push", *options, target, f"db.tar.gz:{media_type}")

    def start_worker(self, scanner: str, *advisories: Advisory) -> subprocess.Popen:
        """Publishes the database of the first day, and waits until a new worker has it."""
        self.publish(scanner, *advisories)
        program, log = condatools.installed(scanner), self.directory / f"worker-{scanner}.log"
        options = ("--scanner", scanner, "--program", program, "--secret-file", self.secret, "--update-interval=2s")
        command = (self.registry.binary, "scanner", f"--registry=https://{self.registry.address}", *options)
        return self.stage.daemon(lambda: "database ready" in log.read_text(), *command, log=log)

    def scans(self, digest: str, holds: Callable[[dict], bool] = lambda scan: not scan["is_pending"]) -> list[dict]:
        """Waits until a condition holds for the scan of each platform."""
        scans = []

        def probe() -> bool:
            scans[:] = self.registry.json("vulnerabilities", "status", f"{REPOSITORY}@{digest}")["scans"]
            return all(map(holds, scans))

        try:
            until("the scans", probe, 180)
        except Failure as error:
            self.fail((error, scans, [log.read_text() for log in self.directory.glob("worker-*.log")]))
        return scans

    def deny(self, *, allow: tuple[str, ...] = (), allows_end_of_life: bool = True) -> None:
        """Denies unscanned images, and findings of high severity whose IDs are not in `allow`."""
        # Trivy goes by the clock, so every release in these tests will expire.
        allow += ("END-OF-LIFE",) * allows_end_of_life
        entries = [{"id": name, "until": "2099-01-01", "reason": "not reachable"} for name in allow]
        self.registry.apply(vulnerabilities=[{"repositories": ["**"], "deny": "high", "unscanned": "deny", "allow": entries}])
