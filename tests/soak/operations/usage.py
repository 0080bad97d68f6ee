"""Usage over time: whatever the cluster has been through, each pull counts exactly once."""

import random

import writes
from failure import require, until
from operations import SKIPPED, operation
from operations.content import new_version
from world import World

REPOSITORY = "local/app"


@operation("usage")
def count_pulls(world: World, rng: random.Random) -> str | None:
    """Pulls a new index with its platforms through each node."""
    site, index, tag = rng.choice(world.sites), world.ledger.images.index(rng), new_version(world)
    if not writes.push(world, site, REPOSITORY, index, tag):
        return SKIPPED

    def recorded() -> tuple[int, int]:
        """Returns the pulls of the index, and those of its repository."""
        tags = site.json("tag", "list", REPOSITORY, "--limit=0")["tags"]
        total = site.json("usage", REPOSITORY, "--since=2d")["total"]["pulls"]
        return sum(it["pulls"] for it in tags if it["tag"] == tag), total

    _, before = recorded()
    headers = {"Authorization": site.client.authorization} if site.client.authorization else {}
    addresses = site.addresses() * rng.randint(1, 3)
    for address in addresses:
        for reference in (tag, *(child.digest for child in index.children)):
            if not site.client.send(address, "GET", f"/v2/{REPOSITORY}/manifests/{reference}", None, headers).ok:
                return SKIPPED
    until(f"{site.name} counts {len(addresses)} pulls", lambda: recorded()[0] >= len(addresses))
    pulls, after = recorded()
    require(pulls == len(addresses), f"{site.name} counts {pulls} pulls of {tag} instead of {len(addresses)}")
    require(after - before >= pulls, f"{site.name} counts {pulls} pulls of {tag}, but {after - before} of its repository")
    return None
