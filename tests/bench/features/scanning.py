"""The search for a vulnerability, the overview, and the metadata of scanned images."""

import contextlib
import functools
import http.client
import json
import random
import secrets
import statistics
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

from features.trash import timed
from gotools import Problem
from scale import scaled
from servers import Roadstead, running, say
from wire import MANIFEST, Batches, Connection, Image, digest_of, manifest, request

WORKERS = 8
RUNS = 5
IMAGES_PER_REPOSITORY = 100
# Every twentieth image is in use.
# Each copy of an image has its own row with the verdict, and takes far less time than a scan.
COPIES = 20
IN_USE_STEP = 20
BASE_IMAGES = 200
FINDINGS_PER_PACKAGE = 3
# The packages with findings: how many exist, and how many of them an image has.
SYSTEM_PACKAGES, SYSTEM_PACKAGES_PER_IMAGE = 2_000, 37
LIBRARIES, LIBRARIES_PER_IMAGE = 5_000, 12
COMMON, COMMON_PACKAGE = "CVE-2026-50000", "openssl"


def finding(rng: random.Random, cve: str, package: str, alias: str) -> str:
    (severity,) = rng.choices(("LOW", "MEDIUM", "HIGH", "CRITICAL"), (40, 35, 20, 5))
    fields = {"VulnerabilityID": cve, "PkgName": package, "InstalledVersion": "1.2.3-1", "Severity": severity}
    # An advisory announces a fix.
    return json.dumps({**fields, "VendorIDs": [alias], "FixedVersion": "1.2.3-2"} if alias else fields)


@functools.cache
def database() -> tuple[list[str], list[str], str]:
    """The findings of each base image, those of each library, and those that every image has, as parts of a JSON list."""
    rng, packages = random.Random(0), SYSTEM_PACKAGES + LIBRARIES
    numbers = rng.sample(range(10 * 49_000), (packages + 1) * FINDINGS_PER_PACKAGE)
    cves = (f"CVE-{2016 + it % 10}-{1000 + it // 10}" for it in numbers)

    def word(length: int, letters: str = "abcdefghijklmnopqrstuvwxyz") -> str:
        return "".join(rng.choices(letters, k=length))

    def debian_advisory() -> str:
        return f"DSA-{rng.randint(4000, 6999)}-1" if rng.random() < 0.25 else ""

    def github_advisory() -> str:
        return "-".join(["GHSA", *(word(4, "23456789cfghjmpqrvwx") for _ in range(3))])

    def findings(package: str, advisory: Callable[[], str], count: int = FINDINGS_PER_PACKAGE) -> str:
        return ",".join(finding(rng, next(cves), package, advisory()) for _ in range(count))

    system = [findings(f"lib{word(6)}{rng.randint(0, 9)}", debian_advisory) for _ in range(SYSTEM_PACKAGES)]
    bases = [",".join(rng.sample(system, SYSTEM_PACKAGES_PER_IMAGE)) for _ in range(BASE_IMAGES)]
    libraries = [findings(f"github.com/{word(7)}/{word(7)}", github_advisory) for _ in range(LIBRARIES)]
    common = [findings(COMMON_PACKAGE, debian_advisory, 2), finding(rng, COMMON, COMMON_PACKAGE, "DSA-7000-1")]
    return bases, libraries, ",".join(common)


def report_of(digest):
    """A Trivy report with 150 CVEs. Every image has the common one, and the others are spread over ten years."""
    rng, (bases, libraries, common) = random.Random(digest), database()
    findings = ",".join([rng.choice(bases), *rng.sample(libraries, LIBRARIES_PER_IMAGE), common])
    return f'{{"SchemaVersion":2,"ArtifactName":"{digest}","Results":[{{"Vulnerabilities":[{findings}]}}]}}'.encode()


def work(port, secret, remaining):
    """Takes the place of `roadstead scanner` and Trivy for as many jobs as it gets from `remaining`."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as connection:

        def call(method, operation, body=b"", **arguments):
            path = f"/api/v1/scanner/{operation}?{urlencode(arguments)}"
            connection.request(method, path, body, {"Authorization": f"Bearer {secret}"})
            response = connection.getresponse()
            content = response.read()
            if response.status >= 300:
                raise Problem(f"{operation} failed: {content!r}")
            return content

        for _ in remaining:
            job = None
            while not job:
                job = json.loads(call("POST", "jobs", scanner="trivy", database=1, lease_ms=600_000, accepts_retry="true"))["job"]
            body, lease = report_of(job["digest"]), {name: job[name] for name in ("repository", "digest", "lease")}
            call("PUT", "report", body, report_bytes=len(body), **lease)


def fill(port: int, count: int, copy: int = 0) -> list[str]:
    """Pushes images that each have their own manifest to the repositories of a copy, and returns their references."""
    image = Image("base")
    layers = [(image.layer_digest, len(image.layer))]
    images = [
        (f"team-{copy}/app-{number // IMAGES_PER_REPOSITORY}", number, body)
        for number in range(count)
        for body in [manifest(image.config_digest, len(image.config), layers, str(number))]
    ]
    with Connection(port) as connection:
        for repository, _, _ in images[::IMAGES_PER_REPOSITORY]:
            connection.push_blob(repository, image.config, image.config_digest, patch=False)
            connection.push_blob(repository, image.layer, image.layer_digest, patch=False)
    with contextlib.closing(Batches(port, 32)) as batches:
        batches.send(
            (1, request("PUT", f"/v2/{repository}/manifests/build-{number}", body, MANIFEST) + body)
            for repository, number, body in images
        )
    return [f"registry.example.com/{repository}@{digest_of(body)}" for repository, _, body in images]


def time_search(server: Roadstead, text: str, count: int) -> float:
    runs = [timed(server.run, "vulnerabilities", "search", text, "--limit=50", "--output=json") for _ in range(RUNS)]
    if json.loads(runs[0][0].stdout)["total"] != count:
        raise Problem(f"unexpected search result: {runs[0][0].stdout[:300]}")
    return statistics.median(seconds for _, seconds in runs)


def time_overview(port: int, count: int, in_use: int) -> float:
    with Connection(port) as connection:
        runs = [timed(connection.ask, request("GET", "/api/v1/vulnerabilities/overview"), b"", 200) for _ in range(RUNS)]
    overview = json.loads(runs[0][0].body)
    complete = {"images": count, "unscanned": 0, "outdated": 0, "unsupported": 0}
    first = overview["findings"][0]
    if not complete.items() <= overview["coverage"].items() or (first["images"], first["images_in_use"]) != (count, in_use):
        raise Problem(f"unexpected overview: {runs[0][0].body[:600]!r}")
    return statistics.median(seconds for _, seconds in runs)


def scan_all(report, directory, count, stores_reports):
    """Pushes and scans images, and returns the bytes by which a backup grew for each. Without reports, it times queries."""
    secret, folder = secrets.token_hex(32), directory / f"scanning-{stores_reports}"
    (directory / "scanner.secret").write_text(secret)
    lines = f"scanning:\n  secretfile: {directory / 'scanner.secret'}\n"
    driver = f"  filesystem:\n    rootdirectory: {folder / 'data'}\n"
    driver += f"  maintenance:\n    readonly:\n      enabled: {json.dumps(not stores_reports)}"

    def backup_bytes():
        path = directory / "scanning.backup"
        path.unlink(missing_ok=True)
        server.run("cluster", "backup", path)
        return path.stat().st_size

    with running("roadstead", folder, settings=lines) as server:
        references, pushing = timed(fill, server.port, count)
        in_use = references[::IN_USE_STEP]
        (directory / "in-use.txt").write_text("\n".join(in_use))
        server.run("in-use", "bind", "bench", "--repository=**")
        server.run("in-use", "report", "--source=bench", directory / "in-use.txt")
    with running("roadstead", folder, settings=lines, driver=driver) as server:
        before, remaining = backup_bytes(), iter(range(count))
        with ThreadPoolExecutor(WORKERS) as pool:
            _, seconds = timed(list, pool.map(lambda _: work(server.port, secret, remaining), range(WORKERS)))
        say(f"pushed {count:,} images in {pushing:.0f} s, and scanned them in {seconds:.0f} s")
        growth = backup_bytes() - before
    if stores_reports:
        report.row("reports stored per second", {"roadstead": count / seconds}, "{:.0f}")
        return growth / count
    with running("roadstead", folder, settings=lines) as server:
        for copy in range(1, COPIES):
            fill(server.port, count, copy)
        total = count * COPIES
        report.row_at_most(f"seconds to search {total:,} scanned images", time_search(server, COMMON, total), "{:.2f}", 2)
        report.row("seconds to search them by package", {"roadstead": time_search(server, COMMON_PACKAGE, total)}, "{:.2f}")
        overview = time_overview(server.port, total, len(in_use))
        report.row_at_most(f"milliseconds for the overview of {total:,} scanned images", overview * 1000, "{:.0f}", 300)
    return growth / count


def scanning(report, directory):
    """5,000 images are scanned, in read-only mode so that only their verdicts are stored, and then copied until 1,000
    repositories have 100,000. 5% are in use. Each has 150 CVEs in 50 packages, from one of 200 base images and 12 of 5,000
    libraries. The CVEs of libraries have an alias, as do a quarter of the others. Each time is the median of five runs. The
    searches are for a CVE and a package that every image has, and the CVE is the last in each verdict. The overview is
    requested from the JSON API. Metadata is the growth of a backup during the scans, which includes the events. 2,000
    images are then scanned with their reports, but no SBOMs.
    """
    verdict = scan_all(report, directory, scaled(100_000 // COPIES), stores_reports=False)
    report.row_at_most("bytes of metadata for each verdict", verdict, "{:,.0f}", 1000)
    whole = scan_all(report, directory, scaled(2_000), stores_reports=True)
    report.row("bytes of metadata for each verdict with its report", {"roadstead": whole}, "{:,.0f}")


PARTS = {"scanning": scanning}
