"""Rescans without layers, and running images that are deleted or rebuilt."""

import random

import verdicts
from failure import require, until
from images import BASE_LAYERS, short
from scanners import Database, source, vulnerability, working
from verdicts import wait_for_queue
from world import World

from operations import SKIPPED, operation
from operations.gate import CACHED, maybe_kill, push, set_rules
from operations.scanning import COPY, LIVE, REPOSITORY, denying, expect, new_image, report_pod


@operation("scanning", weight=2)
def rescan_from_inventory(world: World, rng: random.Random) -> None:
    """A new database and a new copy read no layer. Once the image is deleted, it is in doubt while it runs."""
    site = rng.choice(world.sites)
    layer = rng.choice(BASE_LAYERS)
    with denying(world, site):
        image = new_image(world, rng, site, "affected", layer)
        with working(world, site, Database(world, [])) as worker:
            wait_for_queue(site, worker)
        maybe_kill(world, rng, site)
        database = Database(world, [layer])
        with database.failing(image, "a layer was read"), working(world, site, database) as worker:
            wait_for_queue(site, worker)
            push(site, image, "affected", COPY)
            wait_for_queue(site, worker)
        for repository in (REPOSITORY, COPY):
            scan = verdicts.scan_of(site, repository, image)
            require(not scan["error"] and not scan["is_outdated"], f"{site.name} {repository} shows {scan}")
            expect(world, site, repository, affected="refused")
        found = verdicts.search(site, source(layer), repository="scanned/**")
        require(found["images"]["total"] == 2, f"{site.name} must find the source package twice: {found}")

        site.admin("in-use", "bind", LIVE, "--repository", REPOSITORY)
        report_pod(world, site, LIVE, image, has_started=True)
        site.admin("image", "delete", f"{REPOSITORY}:affected", "--force", "--yes")
        found = verdicts.search(site, vulnerability(layer), repository=REPOSITORY)
        require(found["coverage"]["not_stored"] >= 1, f"{site.name} gives an all-clear: {found}")
        site.admin("in-use", "delete", LIVE)


@operation("scanning", weight=1.5)
def hold_running_tag(world: World, rng: random.Random) -> str | None:
    """A cached tag serves the image that runs, until the upstream has one that passes."""
    if "cache" not in world.features:
        return SKIPPED
    site = rng.choice(world.sites)
    affected, clean = rng.sample(BASE_LAYERS, 2)
    running, rebuilt, fixed = (world.ledger.images.image(rng, base=it) for it in (affected, affected, clean))
    tag, former = f"running-{rng.getrandbits(32)}", world.ledger.books[site.name].policy.get("vulnerabilities", [])
    push(world.upstream, running, tag)
    site.client.pull(CACHED, tag)
    site.admin("in-use", "bind", LIVE, "--repository", CACHED)
    (report := world.directory / "report").write_text(f"registry.test/{CACHED}@{running.digest}")
    site.admin("in-use", "report", "--source", LIVE, report)
    set_rules(world, site, vulnerabilities=[{"repositories": [CACHED], "deny": "high", "inuse": "allow"}])

    def pull() -> str:
        served = site.client.pull(CACHED, tag)
        require(served != rebuilt.digest, f"{site.name} serves {short(served)}, which has the finding too")
        return served

    with working(world, site, Database(world, [affected])) as worker:
        push(world.upstream, rebuilt, tag)
        pull()
        wait_for_queue(site, worker)
        maybe_kill(world, rng, site)
        require(pull() == running.digest, f"{site.name} has moved {CACHED}:{tag}")
        push(world.upstream, fixed, tag)
        until(f"{site.name} moves {CACHED}:{tag}", lambda: pull() == fixed.digest)
    set_rules(world, site, vulnerabilities=former)
    site.admin("in-use", "delete", LIVE)
    return None
