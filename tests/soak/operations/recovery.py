"""Backups, restores, and data directories that are lost or out of date."""

import datetime
import json
import shutil
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Optional

import writes
from failure import require, until
from ledger import Book
from operations import operation, traffic
from operations.collection import is_paused
from operations.content import new_version
from servers import PROBLEMS_FOUND, text


@dataclass
class Point:
    """A state that a backup file or the archive can restore."""

    book: Book
    time: str
    file: Optional[Path]
    # Set by forced garbage collection, which is documented to invalidate restore points.
    may_lack_blobs: bool = False


def points(world, site):
    return world.notes.setdefault(("points", site.name), [])


@operation("recovery", weight=2)
def back_up(world, rng, site=None):
    site = site or rng.choice(world.sites)
    world.ledger.changed.update(world.repositories(site))
    world.settle()
    file = world.directory / f"{site.name}-{len(world.history)}.backup" if rng.random() < 0.5 else None
    if file:
        site.admin("cluster", "backup", file)
    now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    world.log(f"  {site.name} restore point {file.name if file else now}")
    points(world, site).append(Point(world.ledger.snapshot(site.name), now, file))
    site.wait_for_archive()


def run_restore(world, site, *arguments, allow=()):
    """Follows docs/backup.md up to the start of the nodes."""
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        node.erase()
    world.log(f"  {site.name} cluster restore {' '.join(map(str, arguments))}")
    return site.run("cluster", "restore", *arguments, "--config", site.nodes[0].config, allow=allow)


def rejoin(world, site, may_lack_blobs=False):
    """Starts a restored site. Its push rules must send nothing until they are resumed."""
    site.form()
    held = [
        flow for flow in world.ledger.flows if flow.is_active and flow.direction == "push" and flow.source == site.name
    ]
    for flow in held:
        flow.is_active = False
        flow.offered.clear()
    if may_lack_blobs:
        repair(world, site)
    damage = site.verify()
    require(
        not damage or world.notes.get(("damaged", site.name)),
        f"{site.name}: after the restore, verify reports {damage}",
    )
    world.distrust(site)
    world.settle()
    for flow in held:
        flow.is_active = True
        if world.supports("replication", "resume"):
            world.log(f"  {site.name} replication resume {flow.name}")
            site.admin(
                "replication",
                "resume",
                flow.name,
                *(["--yes"] if world.supports("replication resume", "--yes") else []),
            )
        world.ledger.changed.add(f"{flow.prefix}/app")


def repair(world, site):
    """Pushes blobs again that forced garbage collection deleted after the restore point."""
    site.verify()
    # Blobs that no image needs stay missing.
    world.notes["damaged", site.name] = True
    ledger = world.ledger
    # The cache fetches its missing blobs when the upstream is up.
    ledger.books[site.name].notes.pop("cache", None)
    for repository in world.repositories(site):
        state = ledger.state(site.name, repository)
        digests = state.kept | ledger.images.parts({it for tag in list(state.tags) for it in state.digests(tag) if it})
        for blob in {blob for digest in digests for blob in ledger.images[digest].blobs}:
            site.client.upload(repository, blob)


@operation("recovery", weight=2)
def restore(world, rng):
    sites = [site for site in world.sites if points(world, site)]
    if not sites:
        return back_up(world, rng)
    site = rng.choice(sites)
    point = rng.choice(points(world, site))
    world.settle()
    site.wait_for_archive()
    source = [point.file] if point.file else ["--from-store", "--at", point.time]
    if point.may_lack_blobs and not point.file:
        source.append("--allow-missing")
    allow = (PROBLEMS_FOUND,) if point.may_lack_blobs else ()
    if world.supports("cluster restore", "--dry-run") and rng.random() < 0.5:
        site.run("cluster", "restore", "--list", "--config", site.nodes[0].config)
    run_restore(world, site, *source, allow=allow)
    world.ledger.restored(site.name, point.book)
    # Later points belong to the history that the restore has left.
    del points(world, site)[points(world, site).index(point) + 1 :]
    rejoin(world, site, point.may_lack_blobs)
    if is_paused(world, site) and not point.file:
        status = site.json("gc", "status")
        require(status["is_paused"], f"{site.name}: the restore dropped `gc pause`: {json.dumps(status)[:200]}")
    site.admin("gc", "resume")
    world.notes["paused", site.name] = False


@operation("recovery", weight=0.7)
def lose_all_data_directories(world, rng):
    """Only changes that the archive has not caught up with may be lost, so the test waits for it."""
    site = world.registries["A"]
    world.settle()
    site.wait_for_archive()
    run_restore(world, site, "--from-store")
    rejoin(world, site)


@operation("recovery")
def lose_data_directory(world, rng):
    """Replaces a member as docs/operations.md describes."""
    site = world.registries["A"]
    node = rng.choice(site.nodes)
    world.log(f"  {node.name} loses its data directory")
    node.end()
    node.erase()
    with world.impatient(site):
        traffic(world, rng, 1)
    site.admin("cluster", "remove", text(node.peer), allow=(5,))
    site.form()
    world.ledger.changed.update(world.repositories(site))


@operation("recovery", weight=0.7)
def start_with_old_data_directories(world, rng):
    """All members return to a disk snapshot. They must refuse to serve it, and the archive has the rest."""
    site = world.registries["A"]
    world.settle()
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        shutil.copytree(node.datadir, f"{node.datadir}.old")
    site.start()
    is_pushed = writes.push(world, site, "local/app", world.ledger.images.image(rng), new_version(world))
    world.settle()
    site.wait_for_archive()
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        node.erase()
        Path(f"{node.datadir}.old").rename(node.datadir)
        site.spawn(node)
    world.log(f"  {site.name} starts with data directories from before that push")
    until(f"{site.name} exits or is ready", lambda: any(it.has_exited or site.is_ready(it) for it in site.nodes))
    if is_pushed and not any(node.has_exited for node in site.nodes):
        world.ledger.changed.add("local/app")
        world.settle()
    run_restore(world, site, "--from-store")
    rejoin(world, site)
