"""Scan workers with stand-ins for Trivy and Grype. Each base layer has a vulnerability, which a database may list."""

import contextlib
import json
import signal
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from failure import require
from images import BASE_LAYERS, Image, sha256
from servers import Process, Site
from world import World

SECRET_FILE = "scanner.secret"
TRIVY, GRYPE = "trivy", "grype"
DAY = 86_400
# The report of an image without a base layer, such as the worker's test image.
CLEAN = "clean"
# Prints the report in the file that is named after the base layer of an image or an SBOM. Other files cause faults.
PROGRAM = f"""#!/bin/sh
layer=$(grep -rahos 'base layer [0-9]' ./image | head -n 1)
sbom='{{"metadata":{{"component":{{"bom-ref":"image"}}}},"components":[{{"name":"'$layer'"}}]}}'
case $1 in
--version) exit ;;
version | db) exec cat "$DATABASE/status" ;;
convert) exec echo "$sbom" ;;
oci-dir:*) echo "$sbom" >sbom.json ;;
esac
for name in broken $(ls image/blobs/sha256 2>/dev/null); do
    [ ! -e "$DATABASE/$name" ] || {{ cat "$DATABASE/$name" >&2; exit 1; }}
done
# The worker's test image is not held. The limit ends a scan whose worker was killed.
for _ in $(seq 1200); do
    [ -n "$layer" ] && [ -e "$DATABASE/held" ] || break
    sleep 0.2
done
cat "$DATABASE/${{layer:-{CLEAN}}}"
"""


def vulnerability(layer: bytes) -> str:
    return f"CVE-2099-000{BASE_LAYERS.index(layer)}"


def advisory(layer: bytes) -> str:
    return f"GHSA-2099-soak-000{BASE_LAYERS.index(layer)}"


def package(layer: bytes) -> str:
    return f"libsoak{BASE_LAYERS.index(layer)}-common"


def source(layer: bytes) -> str:
    return f"source{BASE_LAYERS.index(layer)}"


def is_fixable(layer: bytes) -> bool:
    return layer != BASE_LAYERS[0]


def base(image: Image) -> bytes:
    return image.blobs[1]


def trivy_report(layers: list[bytes], is_unsupported: bool) -> dict[str, object]:
    findings = [
        {
            "VulnerabilityID": vulnerability(it),
            "VendorIDs": [advisory(it)],
            "PkgName": package(it),
            "InstalledVersion": "1",
            "FixedVersion": "2" if is_fixable(it) else "",
            "Severity": "HIGH",
        }
        for it in layers
    ]
    metadata = {"OS": {"Family": "debian", "Name": "9", "EOSL": is_unsupported}}
    result = {"Packages": [{"Name": package(it), "SrcName": source(it)} for it in layers], "Vulnerabilities": findings}
    return {"SchemaVersion": 2, "ArtifactName": "image", "Metadata": metadata, "Results": [result]}


def grype_report(layers: list[bytes], is_unsupported: bool) -> dict[str, object]:
    matches = [
        {
            "vulnerability": {"id": advisory(it), "severity": "High", "fix": {"versions": ["2"] * is_fixable(it)}},
            "relatedVulnerabilities": [{"id": vulnerability(it), "severity": "High"}],
            "artifact": {"name": package(it), "version": "1", "upstreams": [{"name": source(it)}]},
        }
        for it in layers
    ]
    return {
        "descriptor": {"name": GRYPE},
        "distro": {"name": "debian", "version": "9"},
        "alertsByPackage": [{"alerts": [{"type": "distro-eol"}] * is_unsupported}],
        "matches": matches,
    }


class Database:
    """Each one is newer than those before it, unless it has another `age_days`."""

    def __init__(
        self,
        world: World,
        listed: Iterable[bytes],
        unsupported: Iterable[bytes] = (),
        scanner: str = TRIVY,
        age_days: int = 1,
    ) -> None:
        number = world.notes["databases"] = world.notes.get("databases", 0) + 1
        built = world.notes.setdefault("first database", int(time.time())) - age_days * DAY + number
        self.scanner, self.built_unix_ms = scanner, built * 1000
        self.listed, self.unsupported = set(listed), set(unsupported)
        self.directory: Path = world.directory / f"{scanner}-{number}"
        self.directory.mkdir()
        date, report = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(built)), {TRIVY: trivy_report, GRYPE: grype_report}
        files = {"status": {"VulnerabilityDB": {"UpdatedAt": date}, "built": date}, CLEAN: report[scanner]([], False)}
        for layer in BASE_LAYERS:
            files[layer.decode()] = report[scanner]([layer] * (layer in self.listed), layer in self.unsupported)
        for name, document in files.items():
            (self.directory / name).write_text(json.dumps(document))

    def __str__(self) -> str:
        return f"{self.directory.name} {sorted(map(vulnerability, self.listed))}"

    @contextlib.contextmanager
    def _file(self, name: str, text: str) -> Iterator[None]:
        (self.directory / name).write_text(text)
        try:
            yield
        finally:
            (self.directory / name).unlink()

    def held(self) -> contextlib.AbstractContextManager[None]:
        """Within the block, no scan finishes."""
        return self._file("held", "")

    def broken(self, message: str) -> contextlib.AbstractContextManager[None]:
        """Within the block, every scan fails."""
        return self._file("broken", message)

    def failing(self, image: Image, message: str) -> contextlib.AbstractContextManager[None]:
        """Within the block, the scans that read the layers of one image fail."""
        return self._file(sha256(image.blobs[-1]).partition(":")[2], message)


class Worker(Process):
    def __init__(self, world: World, site: Site, database: Database) -> None:
        super().__init__(world, f"scanner-{site.name}-{database.directory.name}")
        self.database, self._world, self._site = database, world, site

    def serve(self) -> None:
        directory = self._world.directory
        if not (program := directory / "scanner").exists():
            program.write_text(PROGRAM)
            program.chmod(0o755)
        options = ["--registry", self._site.front.url, "--secret-file", directory / SECRET_FILE, "--program", program]
        options += ["--scanner", self.database.scanner]
        variables = {"TMPDIR": str(directory), "DATABASE": str(self.database.directory)}
        command = [self._world.binary, "scanner", "--offline", "--lease=4s", *options]
        self.launch(command, variables)

    def has_logged(self, message: str) -> bool:
        self.must_run()
        return message in self.output()


@contextlib.contextmanager
def working(world: World, site: Site, database: Database, may_pause: bool = False) -> Iterator[Worker]:
    """Runs a worker for the duration of the block."""
    world.log(f"  {site.name} scans with {database}")
    worker = Worker(world, site, database)
    worker.serve()
    yield worker
    has_paused = worker.has_logged("fails on a test image")
    require(may_pause or not has_paused, f"{worker.name} has paused, although its scanner works")
    worker.end(signal.SIGTERM)
