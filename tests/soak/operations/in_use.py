"""Reports of images in use. The ledger lets no retention run, expiry or replicated delete remove them."""

import json
import time

import credentials
from failure import require
from images import short
from operations import SKIPPED, carrier, operation
from operations.collection import collect_by_force
from operations.content import delete
from operations.policies import apply, run_retention
from servers import NOT_FOUND

SOURCE = "prod"


def reports(world, site):
    """The repositories and digests of every accepted report, by the Unix milliseconds at which it was sent."""
    return world.notes.setdefault(("reports", site.name), {})


def protect(world, site, repositories, digests):
    """Replaces the digests of the source, which covers these repositories."""
    ledger = world.ledger
    ledger.spread()
    for repository in world.repositories(site):
        state = ledger.state(site.name, repository)
        state.in_use = set(digests) if repository in repositories else set()
        state.spared |= ledger.images.around(digests)
        ledger.changed.add(repository)


def send(world, rng, site, report):
    """Reports with the CLI or over HTTP, and returns whether the report was accepted."""
    if rng.random() < 0.5:
        response = site.client.request("PUT", f"/api/v1/in-use/{SOURCE}", report.encode())
        require(response.status in (200, 400), f"{site.name} answers a report with {response}")
        return response.ok
    path = world.directory / "report"
    path.write_text(report)
    return site.admin("in-use", "report", "--source", SOURCE, path, allow=(2,)).returncode == 0


def pods(references):
    items = [{"metadata": {"name": "app"}, "spec": {"containers": [{"image": it}]}} for it in references]
    return json.dumps({"kind": "PodList", "items": items})


@operation("in-use", weight=3)
def report(world, rng, site=None):
    """Names images by digest, by a platform's digest, or by a tag under a mirror's name."""
    site, ledger = site or rng.choice(world.sites), world.ledger
    world.settle()
    ledger.spread()
    repositories = [name for name in world.repositories(site) if rng.random() < 0.85]
    references = {}
    for repository in repositories:
        state = ledger.state(site.name, repository)
        for image in ledger.stable(site.name, repository):
            tags = [tag for tag in state.named() if state.digests(tag) == {image.digest}]
            if rng.random() < 0.4:
                by_tag = tags and rng.random() < 0.5
                name = f"mirror.test/proxy/{repository}:{rng.choice(tags)}" if by_tag else f"any@{image.digest}"
                references[name] = image.digest
    if not references:
        return SKIPPED
    patterns = [f"--repository={name}" for name in repositories]
    site.admin("in-use", "bind", SOURCE, "--identity", credentials.USER, *patterns)
    if previous := ledger.books[site.name].notes["source"].get("sent"):
        # Until the new report arrives, the previous one covers the new repositories.
        protect(world, site, repositories, reports(world, site)[previous][1])
    world.log(f"  {site.name} {' '.join(repositories)} in use: {' '.join(map(short, references.values()))}")
    text = pods(references) if rng.random() < 0.5 else "\n".join(references)
    sent = ledger.books[site.name].notes["source"]["sent"] = int(time.time() * 1000)
    reports(world, site)[sent] = repositories, set(references.values())
    require(send(world, rng, site, text), f"{site.name} refuses a valid report")
    protect(world, site, *reports(world, site)[sent])
    if rng.random() < 0.3:
        bad = rng.choice(["", pods([]), pods(["other:1"])[:-2], "error: You must be logged in"])
        require(not send(world, rng, site, bad), f"{site.name} accepts the report {bad!r}")


@operation("in-use", weight=2)
def remove_around_report(world, rng):
    """Reports, and then tries one of the ways in which the registry removes images."""
    if report(world, rng, site := rng.choice(world.sites)) == SKIPPED:
        return SKIPPED
    choice = rng.random()
    if choice < 0.5:
        patterns = [f"{name.split('/')[0]}/**" for name in world.repositories(site)]
        policy = world.ledger.books[site.name].policy
        apply(world, site, {**policy, "retention": [{"repositories": patterns, "keep": {"last": 1}}]})
        run_retention(world, rng, site)
    elif choice < 0.7:
        collect_by_force(world, rng, site, untagged_share=1)
    else:
        for _ in range(3):
            delete(world, rng)


@operation("in-use", weight=0.5)
def forget_source(world, rng, site=None):
    site = site or rng.choice(world.sites)
    world.settle()
    world.log(f"  {site.name} in-use delete {SOURCE}")
    site.admin("in-use", "delete", SOURCE, allow=(NOT_FOUND,))
    protect(world, site, [], set())
    world.ledger.books[site.name].notes.pop("source", None)


@carrier
def carry_source(world, site, replaced):
    """The source keeps the newest report of the restored and the later states."""
    book = world.ledger.books[site.name]
    if not reports(world, site):
        return
    times = {it["name"]: it["reported_at_unix_ms"] for it in site.json("in-use", "list")["sources"]}
    kept = max((sent for sent in reports(world, site) if sent <= times.get(SOURCE, 0)), default=0)
    newest = max(it.notes["source"].get("sent", 0) for it in (book, replaced))
    require(kept >= newest, f"{site.name}: the restore lost the last report of {SOURCE}")
    if kept:
        book.notes["source"]["sent"] = kept
        protect(world, site, *reports(world, site)[kept])
