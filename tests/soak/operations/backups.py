"""Backups, restores to an earlier state, and rehearsals."""

import signal

import restores
from failure import require
from operations import SKIPPED, operation
from operations.collection import is_paused
from operations.content import MOVING_TAGS
from servers import PROBLEMS_FOUND, Site


def any_point(world, rng):
    found = [(site, point) for site in world.sites for point in restores.points(world, site)]
    return rng.choice(found) if found else (None, None)


@operation("backups", weight=2)
def back_up(world, rng, site=None):
    site = site or rng.choice(world.sites)
    file = world.directory / f"{site.name}-{len(world.history)}.backup"
    return restores.add_point(world, site, file if rng.random() < 0.5 else None)


@operation("backups", weight=2)
def restore(world, rng):
    site, point = any_point(world, rng)
    return return_to(world, site, point) if point else SKIPPED


def return_to(world, site, point, before_review=None):
    # The state that the restore replaces stays restorable.
    replaced = restores.add_point(world, site).book
    restores.restore(world, site, *point.arguments, allow=point.exit_codes)
    world.ledger.restored(site.name, point.book)
    restores.rejoin(world, site, point.may_lack_blobs, replaced, before_review)
    if is_paused(world, site):
        require(site.json("gc", "status")["is_paused"], f"{site.name}: the restore dropped `gc pause`")
    site.admin("gc", "resume")
    world.notes["paused", site.name] = False


@operation("backups")
def preview_restore(world, rng):
    """These commands run beside the registry and must not change it."""
    site, point = any_point(world, rng)
    if not point:
        return SKIPPED
    config = site.nodes[0].config
    site.run("cluster", "restore", "--list", "--config", config)
    site.run("cluster", "restore", *point.arguments, "--dry-run", "--config", config, allow=point.exit_codes)
    world.ledger.changed.update(world.repositories(site))


class Rehearsal(Site):
    """One node with the configuration of a site, including its rules, on a copy of its store."""

    def __init__(self, world, original):
        super().__init__(world, f"rehearsal{len(world.history)}-", 1)
        self.environment, self._original = original.environment, original

    def settings(self, node):
        config, shared = super().settings(node), self._world.settings(self._original)
        config["cluster"]["datadir"] = str(node.datadir)
        return {**config, **shared, "storage": config["storage"]}


@operation("backups", weight=0.7)
def rehearse(world, rng):
    """A restored copy serves the earlier state and has no effect on other registries."""
    site, point = any_point(world, rng)
    if not point or not point.file or point.may_lack_blobs or site.next_root:
        return SKIPPED
    world.settle()
    copy = Rehearsal(world, site)
    world.log(f"  rehearse {point.file.name} on a copy of the store")
    world.bucket.copy(f"{site.root}/", f"{copy.name}/")
    (node,) = copy.nodes
    node.configure()
    copy.run("cluster", "restore", point.file, "--rehearsal", "--take-over", "--config", node.config)
    copy.start()
    copy.admin("cluster", "review-restore", "--accept")
    copy.admin("verify", allow=(PROBLEMS_FOUND,))
    for repository in world.repositories(site):
        state = point.book.repositories[repository]
        for tag in state.named():
            if None not in state.digests(tag):
                require(copy.client.pull(repository, tag) in state.digests(tag), f"the rehearsal has another {tag}")
        # The ledger does not know this image, so any registry that receives it fails the check.
        image = world.ledger.images.image(rng)
        if all(copy.client.upload(repository, blob).ok for blob in image.blobs):
            copy.client.put(repository, MOVING_TAGS[0], image)
    copy.admin("replication", "run", allow=range(1, 9))
    copy.stop(signal.SIGKILL)
    world.ledger.changed.update(world.repositories(site))
    world.settle()
