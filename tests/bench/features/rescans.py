"""The bytes that a new vulnerability database moves between the registry and a worker."""

import contextlib
import io
import os
import random
import secrets
import subprocess
import tarfile
from pathlib import Path

import condatools
from clients import scanners
from kit.waiting import until
from link import Link
from report import Report
from servers import Roadstead, roadstead, running
from wire import MANIFEST, Connection, Image, digest_of, manifest, request

IMAGES = 20
LAYER_BYTES = 300_000_000
PACKAGES, AFFECTED_PACKAGES = 420, 50
DEPENDENCIES = 5
ADVISORY = scanners.Advisory("affected", ("CVE-2099-0001", "CVE-2099-0002", "CVE-2099-0003"))
SECONDS_MAX = 1_800


def layer() -> bytes:
    rng, files, entries = random.Random(0), scanners.debian(), []
    for number in range(PACKAGES):
        source = ADVISORY.package if number < AFFECTED_PACKAGES else f"source-{number}"
        depends = ", ".join(f"libpackage{it}" for it in rng.sample(range(PACKAGES), DEPENDENCIES))
        entries.append(
            f"Package: libpackage{number}\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1+deb12u1\n"
            f"Source: {source}\nMaintainer: Debian Maintainers <team@example.test>\nDepends: {depends}\n\n"
        )
    files["var/lib/dpkg/status"] = "".join(entries).encode()
    files["app/data"] = b"".join(rng.randbytes(LAYER_BYTES // 100) for _ in range(100))
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return content.getvalue()


def push(port: int) -> int:
    """Returns the bytes of all images, as a worker would download them."""
    content, image = layer(), Image("rescans")
    layers = [(digest_of(content), len(content))]
    with Connection(port) as connection:
        connection.push_blob("app", image.config, image.config_digest, patch=False)
        connection.push_blob("app", content, layers[0][0], patch=False)
        for number in range(IMAGES):
            body = manifest(image.config_digest, len(image.config), layers, str(number))
            connection.ask(request("PUT", f"/v2/app/manifests/v{number}", body, MANIFEST), body, expect=201)
    return IMAGES * len(content)


def scan_with_database(server: Roadstead, directory: Path, day: int) -> int:
    """Returns the bytes that a worker exchanges with the registry until it has scanned every image."""
    (directory / "db").mkdir(exist_ok=True)
    for name, content in scanners.trivy(f"2026-01-{day:02}T00:00:00Z", (ADVISORY,)).items():
        (directory / "db" / name).write_bytes(content)
    built = (1_767_225_600 + (day - 1) * 86_400) * 1000

    def is_done() -> bool:
        status = server.json("vulnerabilities", "status")
        is_current = [it["database_unix_ms"] for it in status["scanners"]] == [built]
        return is_current and (status["scanned"], status["waiting"], status["running"]) == (IMAGES, 0, 0)

    with Link(server.port) as link, contextlib.ExitStack() as stack:
        options = ["--program", condatools.installed("trivy"), "--secret-file", directory / "scanner.secret"]
        command = [roadstead(), "scanner", "--offline", f"--registry=http://127.0.0.1:{link.port}", *options]
        environment = {**os.environ, "TRIVY_CACHE_DIR": str(directory), "TMPDIR": str(directory)}
        worker = stack.enter_context(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL))
        stack.callback(worker.terminate)
        until("every image is scanned", is_done, SECONDS_MAX)
        return link.received() + link.sent()


def rescans(report: Report, directory: Path) -> None:
    """Trivy scans 20 Debian images of 300 MB, each with 420 packages and 150 findings, and then gets a newer database. The
    figure is the traffic between the worker and the registry in both directions, as a share of the images' size. It does not
    depend on their number. The findings are invented, and have shorter descriptions than real ones.
    """
    (directory / "scanner.secret").write_text(secrets.token_hex(32))
    lines = f"scanning:\n  secretfile: {directory / 'scanner.secret'}\n"
    with running("roadstead", directory / "rescans", settings=lines) as server:
        size = push(server.port)
        first, second = (scan_with_database(server, directory, day) for day in (1, 2))
    report.row("percent of the images' bytes that their first scan moves", {"roadstead": 100 * first / size}, "{:.1f}")
    report.row_at_most("percent of the images' bytes that a new database moves", 100 * second / size, "{:.2f}", 1)


PARTS = {"rescans": rescans}
