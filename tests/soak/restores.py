"""Restore points, and the steps of docs/guides/backup.md that follow any restore."""

import datetime
import signal
from dataclasses import dataclass
from pathlib import Path

import doctor
from failure import require
from ledger import Book
from operations import CARRIERS
from servers import PROBLEMS_FOUND


@dataclass
class Point:
    """A state that a backup file or the archive can restore."""

    book: Book
    time: str
    file: Path | None
    # Set by forced garbage collection, which is documented to invalidate restore points.
    may_lack_blobs: bool = False

    @property
    def arguments(self):
        if self.file:
            return [self.file]
        return ["--from-store", "--at", self.time, *(["--allow-missing"] if self.may_lack_blobs else [])]

    @property
    def exit_codes(self):
        return (PROBLEMS_FOUND,) if self.may_lack_blobs else ()


def points(world, site):
    return world.notes.setdefault(("points", site.name), [])


def is_damaged(world, site):
    """Whether a restore has brought back blobs that were deleted by force and that no image needs."""
    return world.notes.get(("damaged", site.name), False)


def add_point(world, site, file=None):
    world.ledger.changed.update(world.repositories(site))
    world.settle()
    if file:
        site.admin("cluster", "backup", file)
    now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    world.log(f"  {site.name} restore point {file.name if file else now}")
    points(world, site).append(Point(world.ledger.snapshot(site.name), now, file, is_damaged(world, site)))
    site.wait_for_archive()
    return points(world, site)[-1]


def restore(world, site, *arguments, allow=()):
    """Kills the nodes, and restores into an empty data directory of the first one."""
    site.stop(signal.SIGKILL)
    for node in site.nodes:
        node.erase()
    world.log(f"  {site.name} cluster restore {' '.join(map(str, arguments))}")
    allow = (PROBLEMS_FOUND,) if is_damaged(world, site) else allow
    return site.run("cluster", "restore", *arguments, "--config", site.nodes[0].config, allow=allow)


def rejoin(world, site, may_lack_blobs=False, replaced=None, before_review=None):
    """Starts a restored site. Its push rules must send nothing until they are resumed."""
    site.form()
    if before_review:
        before_review()
    review(world, site)
    held = [it for it in world.ledger.flows if it.is_active and it.direction == "push" and it.source == site.name]
    for flow in held:
        flow.is_active = False
        flow.offered.clear()
    if replaced:
        for carry in CARRIERS:
            carry(world, site, replaced)
    if site.is_cluster:
        doctor.require_named(world, site, "verification_required")
    verify(world, site, may_lack_blobs)
    if may_lack_blobs:
        for state in world.ledger.books[site.name].repositories.values():
            state.destroy_trash()
        push_blobs_again(world, site)
    world.distrust(site)
    world.settle()
    for flow in held:
        flow.is_active = True
        doctor.require_named(world, site, "replication_failing", f"`{flow.name}`")
        world.log(f"  {site.name} replication resume {flow.name}")
        site.admin("replication", "resume", flow.name, "--yes")
        world.ledger.changed.add(f"{flow.prefix}/app")


def review(world, site):
    if site.json("cluster", "review-restore")["items"]:
        doctor.require_named(world, site, "restore_unreviewed")
        world.log(f"  {site.name} cluster review-restore --accept")
        site.admin("cluster", "review-restore", "--accept")


def verify(world, site, may_lack_blobs=False):
    damage = site.verify()
    if may_lack_blobs and damage:
        world.notes["damaged", site.name] = True
    require(not damage or is_damaged(world, site), f"{site.name}: verify reports {', '.join(damage)} blobs")


def push_blobs_again(world, site):
    ledger = world.ledger
    # The cache can fetch its missing blobs only while the upstream is up.
    ledger.books[site.name].notes.pop("cache", None)
    for repository in world.repositories(site):
        state = ledger.state(site.name, repository)
        digests = state.kept | ledger.images.parts({it for tag in list(state.tags) for it in state.digests(tag) if it})
        for blob in {blob for digest in digests for blob in ledger.images[digest].blobs}:
            site.client.upload(repository, blob)
