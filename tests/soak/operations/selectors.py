"""Rules that select tags by expression and version, and keep the highest versions."""

import random

from failure import require
from operations import SKIPPED, operation
from operations.content import push_releases
from operations.policies import apply, preview, run_retention
from world import World

SELECTORS = ({}, {"tags": [r"/^v\d+\.\d+$/"]}, {"except": [r"/^v\d\..*$/", "main"]}, {"versions": ">=50"})


@operation("policies", weight=2)
def retain_by_version(world: World, rng: random.Random) -> str | None:
    site = rng.choice(world.sites)
    registry, repository = rng.choice(world.targets)
    if repository not in world.repositories(site):
        return SKIPPED
    push_releases(world, rng, (registry, repository))
    keep = {"last": rng.randint(1, 2), "order": "version", **rng.choice([{}, {"per": "major", "groups": 2}])}
    policy = {
        "retention": [{"repositories": [repository], "keep": keep, **rng.choice(SELECTORS)}],
        "immutability": [{"repositories": [repository], "tags": [r"/^v\d*7\.\d+$/"], "versions": ">=20"}],
    }
    earlier = world.ledger.books[site.name].policy or {"retention": []}
    preview(world, site, policy)
    apply(world, site, policy)
    listed = site.json("retention", "preview", "--repository", repository)
    kept, expired = ({it["tag"] for it in listed[key]} for key in ("kept", "tags"))
    require(not kept & expired, f"{site.name}: the preview both keeps and removes {kept & expired}")
    run_retention(world, rng, site)
    apply(world, site, earlier)
    return None
