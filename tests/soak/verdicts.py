"""Compares verdicts, searches and the overview with the databases that the workers had."""

import json
from typing import Any
from urllib.parse import urlencode

import restores
from failure import require, until
from images import BASE_LAYERS, LAYER, Image, short
from scanners import Database, Worker, advisory, base, is_fixable, package, vulnerability
from servers import NOT_FOUND, Site
from world import World

SBOM = "application/vnd.cyclonedx+json"
PAGE_MAX = 500


def read(site: Site, path: str, **query: object) -> dict[str, Any]:
    response = site.client.request("GET", f"/api/v1/{path}?{urlencode(query)}")
    require(response.ok, f"{site.name} answers GET {path} {query} with {response}")
    return json.loads(response.body)


def counted(answer: dict[str, int]) -> dict[str, int]:
    """Returns the counts of a coverage that the model predicts."""
    return {name: answer[name] for name in coverage(0)}


def overview(site: Site, **query: object) -> dict[str, Any]:
    return read(site, "vulnerabilities/overview", **query)


def search(site: Site, text: str, **query: object) -> dict[str, Any]:
    return read(site, "vulnerabilities/search", q=text, limit=PAGE_MAX, **query)


def coverage(images: int, unscanned: int = 0, outdated: int = 0, unsupported: int = 0) -> dict[str, int]:
    return {"images": images, "unscanned": unscanned, "outdated": outdated, "unsupported": unsupported}


def expect_coverage(site: Site, repository: str, expected: dict[str, int]) -> None:
    answers = overview(site, repository=repository), search(site, vulnerability(BASE_LAYERS[0]), repository=repository)
    for answer in answers:
        require(counted(answer["coverage"]) == expected, f"{site.name} {repository} must cover {expected}: {answer}")


def scan_of(site: Site, repository: str, image: Image) -> dict[str, Any]:
    (scan,) = site.json("vulnerabilities", "status", f"{repository}@{image.digest}")["scans"]
    return scan


def own_referrers(site: Site, repository: str, digest: str) -> list[dict[str, Any]]:
    listed = site.client.listing(f"{repository}/referrers/{digest}", "manifests")
    return [it for it in listed if "io.roadstead.scan" in it.get("annotations", {})]


def is_current(status: dict[str, Any], database: Database) -> bool:
    known = [(it["name"], it["database_unix_ms"]) for it in status["scanners"]]
    return (database.scanner, database.built_unix_ms) in known


def wait_for_queue(site: Site, *workers: Worker) -> dict[str, Any]:
    """Waits until only the retries of failed scans are queued, and returns the status."""

    def drained() -> dict[str, Any] | None:
        for worker in workers:
            worker.must_run()
        status = site.json("vulnerabilities", "status")
        is_idle = status["running"] == 0 and status["waiting"] <= status["failed"]
        return status if is_idle and all(is_current(status, it.database) for it in workers) else None

    return until(f"{site.name} has scanned its images", drained)


def stored_images(world: World, site: Site, repository: str) -> list[Image]:
    """Includes the images that the ledger lets go, but that nothing has removed yet."""
    images = [it for it in world.ledger.images.values() if LAYER.encode() in it.body]
    return [it for it in images if site.client.manifest(repository, it.digest, "HEAD").ok]


def retry_failures(world: World, site: Site, repository: str) -> bool:
    """An outage can fail a scan, which must then succeed on request. Returns whether all have."""
    failures = [it for it in site.json("vulnerabilities", "status")["failures"] if it["repository"] == repository]
    kept, has_failed = world.ledger.state(site.name, repository).kept, False
    for digest in (it["digest"] for it in failures):
        may_lack_blobs = restores.is_damaged(world, site) and digest not in kept
        allow = [1] * may_lack_blobs + [NOT_FOUND] * (digest not in kept)
        has_failed |= site.admin("vulnerabilities", "scan", f"{repository}@{digest}", "--wait", allow=allow).returncode == 1
    return not has_failed


def check(world: World, site: Site, *workers: Worker) -> None:
    """Once the queue is idle, the ledger's images have the findings of every scanner, and no others."""
    world.settle()
    wait_for_queue(site, *workers)
    listed = set().union(*(it.database.listed for it in workers))
    for repository in world.repositories(site):
        is_complete = retry_failures(world, site, repository)
        wait_for_queue(site, *workers)
        for digest in sorted(world.ledger.state(site.name, repository).kept):
            if LAYER.encode() in (image := world.ledger.images[digest]).body:
                check_image(site, repository, image, listed)
        if is_complete:
            until(
                f"{site.name} {repository} stops changing",
                lambda repository=repository: check_answers(world, site, repository, workers),
            )


def check_image(site: Site, repository: str, image: Image, listed: set[bytes]) -> None:
    scan, name = scan_of(site, repository, image), f"{site.name} {repository}@{short(image.digest)}"
    require(scan["status"] == "scanned" and not scan.get("is_outdated"), f"{name} has no current verdict: {scan}")
    require(scan["counts"]["high"] == (base(image) in listed), f"{name} has a wrong verdict: {scan}")
    files = own_referrers(site, repository, image.digest)
    types = [it["artifactType"] for it in files]
    # Each of the two scanners can have an SBOM.
    require(all(types.count(it) <= 1 + (it == SBOM) for it in types), f"{name} keeps earlier reports: {files}")
    for file in files:
        site.client.pull(repository, file["digest"], set())


def check_answers(world: World, site: Site, repository: str, workers: tuple[Worker, ...]) -> bool:
    """Checks the searches and the overview of a repository. Returns false if it changed meanwhile."""
    images = stored_images(world, site, repository)
    before = wait_for_queue(site, *workers)
    # Part of the name, in another letter case, finds a package.
    texts = {it: (vulnerability(it), advisory(it), package(it)[3:-3].upper()) for it in BASE_LAYERS}
    answers = {text: search(site, text, repository=repository) for layer in BASE_LAYERS for text in texts[layer]}
    summary = overview(site, repository=repository)
    after = site.json("vulnerabilities", "status")
    is_same = all(before[it] == after[it] for it in ("waiting", "running", "scanned"))
    if not is_same or images != stored_images(world, site, repository):
        return False

    databases = [it.database for it in workers]
    name, listed = f"{site.name} {repository}", set().union(*(it.listed for it in databases))
    unsupported = set().union(*(it.unsupported for it in databases))
    covered = coverage(len(images), unsupported=sum(base(it) in unsupported for it in images))
    affected = {layer: {it.digest for it in images if base(it) == layer and layer in listed} for layer in BASE_LAYERS}
    for layer, queries in texts.items():
        for text in queries:
            answer = answers[text]
            found = {it["digest"] for it in answer["images"]["items"]}
            require(found == affected[layer], f"{name}: wrong search for {text}: {answer}")
            require(counted(answer["coverage"]) == covered, f"{name}: {text} must cover {covered}: {answer}")
    counts = {vulnerability(it): (len(found), len(found) * is_fixable(it)) for it, found in affected.items() if found}
    shown = {it["id"]: (it["images"], it["images_fixable"]) for it in summary["findings"]}
    # The ledger does not record which images are past their end of life.
    expired, _ = shown.pop("END-OF-LIFE", (0, 0))
    is_right = expired <= covered["unsupported"] and shown == counts and counted(summary["coverage"]) == covered
    require(is_right, f"{name} must show {counts}, {covered}: {summary}")
    oldest = min(it.built_unix_ms for it in databases)
    require(summary["database_unix_ms"] == oldest, f"{name} must show the database of {oldest}: {summary}")
    return True
