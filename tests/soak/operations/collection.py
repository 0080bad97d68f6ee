"""Garbage collection and the deletion of repositories."""

import json

import doctor
import restores
import writes
from failure import require
from images import short
from operations import SKIPPED, operation
from operations.content import any_tag, target_at
from servers import NOT_FOUND, REFUSED


def is_paused(world, site):
    return world.notes.get(("paused", site.name), False)


def refusals(world, site):
    """The exit codes that a pause explains."""
    return (REFUSED,) if is_paused(world, site) else ()


def force(world, site, *options):
    """Deletes all unreferenced blobs and the trash now, which earlier restore points may need."""
    world.log(f"  {site.name} gc run --older-than 0s {' '.join(options)}")
    site.admin("gc", "run", "--older-than", "0s", "--yes", *options, allow=refusals(world, site))
    note_forced(world, site)


def note_forced(world, site):
    """Tells the ledger what a forced collection may have destroyed."""
    for point in restores.points(world, site):
        point.may_lack_blobs = True
    for state in world.ledger.books[site.name].repositories.values():
        state.destroy_trash()
    world.distrust(site)


@operation("collection", weight=2)
def collect_by_force(world, rng, site=None, untagged_share=0.4):
    site = site or rng.choice(world.sites)
    options = []
    if rng.random() < untagged_share:
        world.settle()
        options.append("--delete-untagged")
        for repository in world.repositories(site):
            state = world.ledger.state(site.name, repository)
            certain = {digest for tag in state.named() if len(state.digests(tag)) == 1 for digest in state.digests(tag)}
            untagged = state.kept - world.ledger.images.units(certain)
            world.ledger.removed(site.name, repository, digests=untagged, is_expiry=True)
    force(world, site, *options)
    world.settle()


@operation("collection", weight=0.5)
def sweep(world, rng, site=None):
    site = site or rng.choice(world.sites)
    world.log(f"  {site.name} gc run --sweep")
    site.admin("gc", "run", "--sweep", allow=refusals(world, site))
    world.distrust(site)


@operation("collection")
def collect_during_push(world, rng):
    """The push may fail, but an acknowledged image must be whole."""
    site = rng.choice(world.sites)
    repository, image, tag = target_at(world, rng, site), world.ledger.images.image(rng), any_tag(world, rng)
    if not writes.push(world, site, repository, image, tag, interruption=lambda: force(world, site)):
        writes.push(world, site, repository, image, tag)


@operation("collection")
def garbage_collect(world, rng):
    """Runs Distribution's command as a cron job does. It must respect `gc.backupretention`."""
    site = rng.choice(world.sites)
    node = rng.choice(site.nodes)
    settings = json.loads(node.config.read_text())
    if is_bare := rng.random() < 0.3:
        del settings["gc"]
    config = world.directory / "job.yml"
    config.write_text(json.dumps(settings))
    options = ["--dry-run"] if rng.random() < 0.2 else []
    if is_stopped := not site.is_cluster and not is_bare and rng.random() < 0.4:
        site.stop()
    world.log(
        f"  {site.name} garbage-collect {' '.join(options)}, stopped: {is_stopped}, without gc settings: {is_bare}"
    )
    result = site.run("garbage-collect", *options, config, allow=(1, 6, REFUSED))
    require(
        result.returncode == 0 or is_paused(world, site) or "leader" in result.stderr,
        f"{site.name}: garbage-collect failed: {result.output}",
    )
    site.start()
    world.distrust(site)


@operation("collection", weight=0.5)
def pause_or_resume(world, rng):
    paused = [site for site in world.sites if is_paused(world, site)]
    site = rng.choice(paused or world.sites)
    world.log(f"  {site.name} gc {'resume' if paused else 'pause'}")
    site.admin("gc", "resume" if paused else "pause")
    world.notes["paused", site.name] = not paused
    (doctor.require_ended if paused else doctor.require_named)(world, site, "gc_stalled", "paused")


@operation("collection")
def delete_repository(world, rng, target=None):
    site, ledger = target[0] if target else rng.choice(world.sites), world.ledger
    repository = target[1] if target else target_at(world, rng, site)
    world.settle()
    state = ledger.state(site.name, repository)
    if not state.kept:
        return SKIPPED
    is_protected = ledger.books[site.name].rules("immutability", repository)
    tagged = {digest for tag in state.named() if len(state.digests(tag)) == 1 for digest in state.digests(tag)}
    options = ["--purge"] if rng.random() < 0.2 else []
    allow = (NOT_FOUND, REFUSED) if is_protected else (NOT_FOUND,)
    result = site.admin("repository", "delete", repository, "--yes", *options, allow=allow)
    world.log(f"  {site.name} repository delete {' '.join([repository, *options])}: exit {result.returncode}")
    if result.returncode == REFUSED:
        ledger.changed.add(repository)
        return None
    mirrors = [flow for flow in ledger.flows_from(site.name, repository) if flow.name == "mirror" and flow.is_active]
    ledger.removed(site.name, repository, state.named(), set(state.kept), is_certain=True)
    site.verified.pop(repository, None)
    if options:
        state.destroy_trash()
    world.settle()
    for flow in mirrors:
        mirror = world.registries[flow.target]
        theirs = ledger.state(mirror.name, repository)
        for digest in sorted(it for it in tagged - theirs.kept if not ledger.images.units({it}) & theirs.spared):
            response = mirror.client.manifest(repository, digest)
            require(
                response.status == 404, f"{mirror.name} keeps {short(digest)} of the deleted repository {repository}"
            )
