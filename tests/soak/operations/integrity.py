"""Objects that the store loses or changes, the scrub that finds them, and `doctor`."""

import json
import random

import credentials
import writes
from doctor import require_ended, require_named
from failure import require, until
from images import Image, sha256, short
from operations import SKIPPED, operation
from operations.backups import back_up, return_to
from operations.collection import sweep
from operations.content import new_version
from operations.replication import active
from servers import PROBLEMS_FOUND, Site
from world import World

REPOSITORY = "local/app"
CRANE = {"User-Agent": "crane/0.21.6 go-containerregistry/0.21.6"}


def damage(world: World, rng: random.Random, site: Site, layer: bytes, loss_share: float = 0.5) -> str:
    """Makes the object of a layer missing, unreadable or corrupt, and returns its key."""
    key: str = site.json("gc", "explain", sha256(layer))["blob"]["object_key"]
    if rng.random() < loss_share:
        world.log(f"  the store of {site.name} loses {short(sha256(layer))}")
        world.bucket.request("DELETE", f"{site.next_root or site.root}/{key}")
    elif rng.random() < 0.5:
        world.log(f"  the store of {site.name} cannot read {short(sha256(layer))}")
        world.bucket.rot(f"{site.next_root or site.root}/{key}")
    else:
        world.log(f"  the store of {site.name} corrupts {short(sha256(layer))}")
        world.bucket.request("PUT", f"{site.next_root or site.root}/{key}", body=layer[::-1])
    return key


def is_replaced(site: Site, layer: bytes, key: str) -> bool:
    return bool(site.json("gc", "explain", sha256(layer))["blob"]["object_key"] != key)


def repair_by_push(world: World, site: Site, image: Image, tag: str, key: str) -> None:
    """Like crane, the client pushes again only if the registry denies having the manifest."""
    layer, path = image.blobs[-1], f"/v2/{REPOSITORY}/manifests/{tag}"
    until(
        f"{site.name} finds the damage",
        lambda: site.client.request("HEAD", path, headers=CRANE).status == 404 or is_replaced(site, layer, key),
    )
    require_named(world, site, "blob_damaged", sha256(layer), unless=lambda: is_replaced(site, layer, key))
    writes.push(world, site, REPOSITORY, image, tag)
    require(is_replaced(site, layer, key), f"a push did not repair {REPOSITORY}:{tag} at {site.name}")
    require_ended(world, site, "blob_damaged", sha256(layer))
    world.distrust(site)


@operation("integrity", weight=2)
def push_over_damage(world: World, rng: random.Random) -> str | None:
    site, image, tag = rng.choice(world.sites), world.ledger.images.image(rng), new_version(world)
    if not writes.push(world, site, REPOSITORY, image, tag):
        return SKIPPED
    repair_by_push(world, site, image, tag, damage(world, rng, site, image.blobs[-1]))
    return None


@operation("integrity")
def lose_part_of_store_for_a_while(world: World, rng: random.Random) -> str | None:
    """The damage must end by itself when the store recovers."""
    site, image, tag = rng.choice(world.sites), world.ledger.images.image(rng), new_version(world)
    if not writes.push(world, site, REPOSITORY, image, tag):
        return SKIPPED
    layer = image.blobs[-1]
    key = site.json("gc", "explain", sha256(layer))["blob"]["object_key"]
    path = f"{site.next_root or site.root}/{key}"
    world.bucket.rot(path)
    require_named(world, site, "blob_damaged", sha256(layer), unless=lambda: is_replaced(site, layer, key))
    if not is_replaced(site, layer, key):
        world.bucket.recover(path)
    require_ended(world, site, "blob_damaged", sha256(layer))
    world.distrust(site)
    return None


@operation("integrity")
def restore_to_before_repair(world: World, rng: random.Random) -> str | None:
    """The restored state names the damaged object, but the image must pull."""
    site, image, tag = rng.choice(world.sites), world.ledger.images.image(rng), new_version(world)
    if not writes.push(world, site, REPOSITORY, image, tag):
        return SKIPPED
    point = back_up(world, rng, site)
    repair_by_push(world, site, image, tag, damage(world, rng, site, image.blobs[-1]))
    return_to(world, site, point)
    sweep(world, rng, site)
    return None


@operation("integrity", weight=2)
def repair_from_replica(world: World, rng: random.Random) -> str | None:
    """One end of a rule loses a layer that the other has."""
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    site, repository, image = world.registries[flow.owner], f"{flow.prefix}/app", world.ledger.images.image(rng)
    tag, layer = new_version(world), image.blobs[-1]
    ends = [world.registries[flow.source], world.registries[flow.target]]
    if not writes.push(world, ends[0], repository, image, tag):
        return SKIPPED
    world.settle()
    if not all(end.client.manifest(repository, tag).ok for end in ends):
        return SKIPPED
    key = damage(world, rng, site, layer)
    until(f"{site.name} repairs {repository}:{tag}", lambda: is_replaced(site, layer, key))
    require_ended(world, site, "blob_damaged", sha256(layer))
    world.distrust(site)
    return None


@operation("integrity")
def doctor(world: World, rng: random.Random) -> None:
    site, path = rng.choice(world.sites), world.directory / "bundle.json"
    site.admin("doctor", "--bundle", path, allow=(PROBLEMS_FOUND,))
    text = path.read_text()
    for secret in (credentials.PASSWORD, credentials.HASH, world.bucket.secret_key):
        require(secret not in text, f"the bundle of {site.name} has a secret")
    (blobs,) = (check for check in json.loads(text)["doctor"]["checks"] if check["name"] == "blobs")
    require(blobs["result"] != "error", f"{site.name} reports damage: {blobs['findings']}")
