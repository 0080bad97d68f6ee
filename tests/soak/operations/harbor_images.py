"""Copies a project from a mock of Harbor. Its repository then takes part in all other operations."""

import json
import sys
import threading
import time
from pathlib import Path

import credentials
import writes
from failure import require
from images import signature_tag
from ledger import Push
from operations import operation, traffic
from operations.settings import kill_leader
from servers import PROBLEMS_FOUND

sys.path += [str(Path(__file__).resolve().parents[2] / it) for it in ("harbor", "clients")]
from artifacts import Manifest
from content import sha256
from mock_harbor import Harbor
from state import ADMIN, ADMIN_PASSWORD


def manifest(image):
    return Manifest(image.body, {sha256(it): it for it in image.blobs}, list(map(manifest, image.children)))


class Migration:
    def __init__(self, world, site, harbor):
        self.world, self.site, self.harbor = world, site, harbor
        self.project = f"harbor{len(world.history)}"
        self.repository = f"{self.project}/app"
        self.variables = {"ROADSTEAD_CONTEXTS": str(world.directory / f"{self.project}-contexts.json")}
        # What Harbor has and the site has yet to receive, as (tag, image, time).
        self.pending = []

    def run(self, *arguments, allow=()):
        address = self.site.leader().admin
        if self.world.authorization:
            login = ("login", f"http://{address}", "--username", credentials.USER, "--password-stdin")
            self.site.run(*login, stdin=credentials.PASSWORD, **self.variables)
        command = ["import", "harbor", self.harbor.url, "--username", ADMIN, "--password-stdin", *arguments]
        command += ["--address", address, "--registry", self.site.front.url, "--output", "json"]
        result = self.site.run(*command, stdin=ADMIN_PASSWORD, allow=allow, **self.variables)
        self.world.log(f"  {self.site.name} import harbor {arguments[0]}: exit {result.returncode}")
        return result

    def push(self, tag, image):
        self.pending.append((tag, image, time.time()))
        self.harbor.push(f"{self.repository}:{tag or ''}", manifest(image))
        return image

    def record(self, kept=()):
        """A copy that succeeds acknowledges everything in Harbor, except the tags that were pushed here."""
        for tag, image, began in self.pending:
            for name, part in [*((None, it) for it in image.children), (None if tag in kept else tag, image)]:
                self.world.ledger.pushed(self.site.name, self.repository, name, Push(part.digest, began), True, False)
        self.pending = []


@operation("harbor", weight=2)
def copy_from_harbor(world, rng):
    site, images = rng.choice(world.sites), world.ledger.images
    with Harbor() as harbor:
        migration = Migration(world, site, harbor)
        # Without sign-in, everyone can pull, and the copy would refuse a private project.
        harbor.add_project(migration.project, public=not world.authorization)
        first, index = migration.push("v1", images.image(rng)), migration.push("main", images.index(rng))
        migration.push(signature_tag(first.digest), images.signature(rng, first))
        migration.push(None, images.referrer(rng, index))
        migration.push(None, images.image(rng))
        plan = world.directory / f"{migration.project}-plan"
        migration.run("--plan", plan, allow=(PROBLEMS_FOUND,))
        site.admin("apply", "-f", plan / "access")

        harbor.faults.outage(rng.randint(0, 4), rng.choice(["/artifacts", "/manifests/", "/blobs/"]))
        if site.is_cluster and rng.random() < 0.5:
            killer = threading.Thread(target=kill_leader, args=(world, site))
            harbor.faults.before(index.children[0].digest, killer.start)
            migration.run("--images", allow=(6, PROBLEMS_FOUND))
            killer.join()
        migration.run("--images")
        migration.record()
        traffic(world, rng)

        kept = rng.choice([[], ["main"]])
        for tag in kept:
            require(writes.push(world, site, migration.repository, images.image(rng), tag), "the push was refused")
        migration.push("main", images.image(rng))
        migration.push(None, images.referrer(rng, first))
        # Harbor has deleted nothing, so everything must stay.
        migration.run("--images", "--prune")
        migration.record(kept)
        problems = json.loads(migration.run("--check", allow=(PROBLEMS_FOUND,)).stdout)["problems"]
        expected = [f"{migration.repository}:{tag}" for tag in kept]
        require([it["name"] for it in problems] == expected, f"--check must name {expected}, but found {problems}")
        require(not harbor.writes(), f"the import wrote to Harbor: {harbor.writes()}")
    world.notes.setdefault("signed", set()).add((migration.repository, first.digest))
    world.targets.append((site, migration.repository))
    world.settle()
