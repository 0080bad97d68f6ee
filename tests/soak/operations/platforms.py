"""Copies of some platforms to a plant, by a rule or a bundle. The plant never loses one that it has."""

import json
import random
import shutil

import credentials
import writes
from failure import require
from images import ARCHITECTURES, Image, short
from operations import SKIPPED, operation
from operations.bundles import REPOSITORY, Operator
from operations.content import new_version
from servers import Site
from world import World


class Plant:
    """A third site, because the ledger expects every image at A and B to be whole."""

    def __init__(self, world: World) -> None:
        self.site = Site(world, "plant", 1)
        self.site.start()
        self.indexes: dict[str, Image] = {}
        self.platforms: set[str] = set()

    def accept_completion(self, source: Site, platforms: list[str]) -> None:
        """A pull rule also adds its platforms to the indexes that have lost their tag at the source."""
        for tag, index in self.indexes.items():
            if source.client.manifest(REPOSITORY, tag).body == index.body:
                continue
            for architecture, child in zip(ARCHITECTURES, index.children, strict=False):
                if f"linux/{architecture}" in platforms and self.site.client.manifest(REPOSITORY, child.digest).ok:
                    self.platforms.add(child.digest)

    def check(self) -> None:
        client = self.site.client
        for tag, index in self.indexes.items():
            require(client.manifest(REPOSITORY, tag).body == index.body, f"the plant has another image as {tag}")
            for child in index.children:
                if child.digest in self.platforms:
                    client.pull(REPOSITORY, child.digest)
                    continue
                response = client.manifest(REPOSITORY, child.digest)
                is_explained = response.status == 404 and b"does not copy" in response.body
                require(is_explained, f"the plant answers for the omitted {short(child.digest)} with {response}")


def by_bundle(world: World, rng: random.Random, source: Site, tag: str, platforms: list[str]) -> None:
    path = world.directory / "plant-bundle"
    shutil.rmtree(path, ignore_errors=True)
    Operator(world, rng, source).run("create", f"{REPOSITORY}:{tag}", "-o", path, "--platform", ",".join(platforms))
    Operator(world, rng, world.notes["plant"].site).run("import", path)


def by_rule(world: World, _rng: random.Random, source: Site, tag: str, platforms: list[str]) -> None:
    site = world.notes["plant"].site
    rule = {"kind": "ReplicationRule", "name": "plant", "direction": "pull", "url": source.front.url, "manual": True}
    login = {"username": credentials.USER, "password": credentials.PASSWORD} if world.authorization else {}
    world.apply_settings(site, [{**rule, **login, "repositories": [REPOSITORY], "tags": [tag], "platforms": platforms}])
    site.admin("replication", "run", "plant")
    site.admin("replication", "run", "plant", "--check")
    world.notes["plant"].accept_completion(source, platforms)


@operation("platforms", weight=2)
def copy_platforms(world: World, rng: random.Random) -> str | None:
    """Copies one platform of a new index, and sometimes the other one or both afterwards."""
    source, index, tag = rng.choice(world.sites), world.ledger.images.index(rng), new_version(world)
    if not writes.push(world, source, REPOSITORY, index, tag):
        return SKIPPED
    world.settle()
    if not source.client.manifest(REPOSITORY, tag, "HEAD").ok:
        return SKIPPED
    if "plant" not in world.notes:
        world.notes["plant"] = Plant(world)
    plant, children = world.notes["plant"], dict(zip(ARCHITECTURES, index.children, strict=False))
    plant.indexes[tag] = index
    # A rule's password needs the key file.
    ways = [by_bundle, by_rule] if "settings" in world.features or not world.authorization else [by_bundle]
    for count in [1, rng.randint(1, 2)][: rng.randint(1, 2)]:
        copy, architectures = rng.choice(ways), rng.sample(ARCHITECTURES, count)
        world.log(f"  {source.name} {tag} to the plant {copy.__name__}: {json.dumps(architectures)}")
        copy(world, rng, source, tag, [f"linux/{it}" for it in architectures])
        plant.platforms.update(children[it].digest for it in architectures)
        plant.check()
    return None
