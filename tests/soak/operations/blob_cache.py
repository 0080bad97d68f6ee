"""The blob cache of the cluster's nodes: warming, store outages and damaged files."""

import contextlib
import os
import random

import writes
from failure import require
from images import sha256
from operations import SKIPPED, operation
from operations.content import any_tag, new_version
from operations.integrity import REPOSITORY, damage, repair_by_push
from world import World


@operation("blobcache", weight=2)
def warm(world: World, rng: random.Random) -> str | None:
    """Every node serves a warmed image while the store is down."""
    site, image = world.cluster, world.ledger.images.image(rng, size=200_000)
    writes.push(world, site, REPOSITORY, image, any_tag(world, rng))
    # A quota or a retention rule may have refused or removed the image.
    if site.admin("cache", "warm", f"{REPOSITORY}@{image.digest}", allow=(5,)).returncode:
        return SKIPPED
    headers = {"Authorization": world.authorization} if world.authorization else {}
    with site.store.down():
        for node in site.running():
            for content in image.blobs:
                digest = sha256(content)
                response = site.client.send(node.address, "GET", f"/v2/{REPOSITORY}/blobs/{digest}", headers=headers)
                require(response.body == content, f"{node.name} does not serve the warmed {digest}: {response}")
    site.start()
    return None


@operation("blobcache", weight=2)
def damage_cache(world: World, rng: random.Random) -> None:
    """Deletes, truncates or overwrites cached files. The next check pulls everything again."""
    node = rng.choice(world.cluster.nodes)
    spoil = rng.choice([os.unlink, lambda path: os.truncate(path, 1), lambda path: path.write_bytes(b"wrong")])
    files = node.cached_files()
    world.log(f"  damage {len(files)} cached files of {node.name}")
    for path in files:
        with contextlib.suppress(FileNotFoundError):
            spoil(path)
    world.distrust(world.cluster)


@operation("blobcache")
def pull_corrupt_layer(world: World, rng: random.Random) -> str | None:
    """The pull must mark the blob damaged, even in a seed whose scrub would take weeks to reach it."""
    site, image, tag = world.cluster, world.ledger.images.image(rng, size=200_000), new_version(world)
    if not writes.push(world, site, REPOSITORY, image, tag):
        return SKIPPED
    layer = image.blobs[-1]
    key = damage(world, rng, site, layer, loss_share=0)
    response = site.client.request("GET", f"/v2/{REPOSITORY}/blobs/{sha256(layer)}")
    require(not response.ok, f"{site.name} serves a corrupt layer")
    repair_by_push(world, site, image, tag, key)
    return None
