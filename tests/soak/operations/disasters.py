"""Data directories that are lost or out of date, and damage to the marker or the archive."""

import json
import shutil
import signal
from pathlib import Path

import restores
import writes
from failure import require, until
from operations import SKIPPED, operation, traffic
from operations.content import new_version
from servers import PROBLEMS_FOUND

REPOSITORY = "local/app"
# The documentation promises five seconds.
FENCED_WITHIN = 45


def push_and_archive(world, rng, site):
    """Pushes a new tag, which a quota may refuse. Only what is not archived yet may be lost, so it waits."""
    tag = new_version(world)
    is_pushed = writes.push(world, site, REPOSITORY, world.ledger.images.image(rng), tag)
    world.settle()
    site.wait_for_archive()
    return is_pushed and tag


@operation("disasters")
def lose_all_data_directories(world, rng):
    push_and_archive(world, rng, world.cluster)
    restores.restore(world, world.cluster, "--from-store")
    restores.rejoin(world, world.cluster)


@operation("disasters", weight=1.5)
def lose_data_directory(world, rng):
    """Replaces a member as docs/guides/operations.md describes."""
    site = world.cluster
    node = rng.choice(site.nodes)
    world.log(f"  {node.name} loses its data directory")
    node.end()
    node.erase()
    with world.impatient(site):
        traffic(world, rng, 1)
    site.admin("cluster", "remove", node.peer, allow=(5,))
    site.form()
    world.ledger.changed.update(world.repositories(site))


@operation("disasters")
def start_with_old_data_directories(world, rng):
    """All members return to a disk snapshot. They must refuse to serve it, and the archive has the rest."""
    site = world.cluster
    world.settle()
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        shutil.copytree(node.datadir, f"{node.datadir}.old")
    site.start()
    tag = push_and_archive(world, rng, site)
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        node.erase()
        Path(f"{node.datadir}.old").rename(node.datadir)
    if tag:
        world.log(f"  {site.name} starts with data directories from before that push")
        for node in site.nodes:
            node.serve()

        def has_refused():
            status = site.client.manifest(REPOSITORY, tag).status
            require(status != 404, f"lost tag: {site.name} serves old data directories, without {REPOSITORY}:{tag}")
            return any(node.has_exited for node in site.nodes)

        with world.impatient(site):
            until(f"{site.name} refuses its old data directories", has_refused)
    restores.restore(world, site, "--from-store")
    restores.rejoin(world, site)


@operation("disasters", weight=0.5)
def take_over(world, rng):
    """Restores the archive while the old nodes run. They must stop serving."""
    site = world.cluster
    push_and_archive(world, rng, site)
    settings, config = site.settings(site.nodes[0]), world.directory / "job.yml"
    datadir = settings["cluster"]["datadir"] = str(world.directory / "restored")
    config.write_text(json.dumps(settings))
    world.log(f"  {site.name} cluster restore --from-store --take-over")
    allow = (PROBLEMS_FOUND,) if restores.is_damaged(world, site) else ()
    site.run("cluster", "restore", "--from-store", "--take-over", "--config", config, allow=allow)
    until(f"the old nodes of {site.name} are not ready", lambda: not any(it.is_ready() for it in site.nodes), FENCED_WITHIN)
    with world.impatient(site):
        for method in ("GET", "DELETE", "GET"):
            response = site.client.manifest(REPOSITORY, "latest", method)
            require(response.is_unavailable, f"an old node of {site.name} answers {method} with {response}")
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        node.erase()
    Path(datadir).rename(site.nodes[0].datadir)
    restores.rejoin(world, site)


@operation("disasters", weight=0.7)
def lose_marker(world, rng):
    site = rng.choice(world.sites)
    world.log(f"  {site.name} is killed and loses its marker")
    site.stop(signal.SIGKILL)
    world.bucket.request("DELETE", f"{site.root}/roadstead/v1/cluster")
    site.run("cluster", "repair-marker", "--config", site.nodes[0].config)
    site.start()
    restores.verify(world, site)
    world.distrust(site)


@operation("disasters", weight=0.7)
def corrupt_archive(world, rng):
    """The node without a data directory must repair its archive before it stops."""
    site = world.single
    if not push_and_archive(world, rng, site):
        return SKIPPED
    key = max(world.bucket.keys(f"{site.root}/roadstead/v1/archive/log/"))
    world.log(f"  {site.name}: corrupt {key.rpartition('/')[2]}, then restart")
    if rng.random() < 0.5:
        world.bucket.rot(key)
    else:
        world.bucket.request("PUT", key, body=bytes(byte ^ 1 for byte in world.bucket.request("GET", key)))
    # Restore points between the damage and the repair are lost, as documented.
    restores.points(world, site)[:] = [point for point in restores.points(world, site) if point.file]
    site.restart()
    world.ledger.changed.update(world.repositories(site))


@operation("disasters", weight=0.5)
def dry_run_without_data_directory(world, rng):
    """A job that lacks the service's `cluster` settings may fail, but must not take the store over."""
    site = world.cluster
    site.stop(signal.SIGKILL)
    settings, config = site.settings(site.nodes[0]), world.directory / "job.yml"
    settings["cluster"] = {"admin": settings["cluster"]["admin"]}
    config.write_text(json.dumps(settings))
    result = site.run("garbage-collect", "--dry-run", config, allow=range(1, 9))
    world.log(f"  {site.name} is stopped; garbage-collect --dry-run without cluster.datadir: exit {result.returncode}")
    site.start()
    world.ledger.changed.update(world.repositories(site))
