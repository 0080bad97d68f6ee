"""Moves to another store. A move spans steps, so that every other operation also runs during one."""

import random
import signal

import restores
from failure import require, until
from operations import FINAL_CHECKS, SKIPPED, operation, traffic
from operations.disasters import push_and_archive
from operations.migration import import_tree
from servers import PROBLEMS_FOUND, REFUSED, Site
from world import World


def phase(site: Site) -> str:
    return str(site.json("store", "move", "status")["phase"])


def maybe_kill_leader(world: World, rng: random.Random, site: Site) -> None:
    if rng.random() < 0.4:
        node = site.leader()
        world.log(f"  kill {node.name}")
        node.end(signal.SIGKILL)
        site.start()
        world.ledger.changed.update(world.repositories(site))


def start(world: World, rng: random.Random, site: Site) -> None:
    site.next_root = f"{site.name}.{len(world.history)}"
    world.log(f"  {site.name} store move start, to {site.next_root}")
    site.restart()
    site.form()
    site.admin("store", "move", "start", "--bandwidth", rng.choice(["0", "1KiB"]))
    traffic(world, rng)
    maybe_kill_leader(world, rng, site)


def end(world: World, rng: random.Random, site: Site, is_aborted: bool) -> None:
    """Ends the move, and then deletes everything that Roadstead wrote to the store that it has left."""
    assert site.next_root
    is_damaged = restores.is_damaged(world, site)
    options = ["--cancel-uploads", "--yes", *(["--allow-missing"] if is_damaged else [])]
    # Finishing imports once more, which the ledger can follow only while Distribution runs.
    if site is world.successor and site.json("import", "status")["phase"] not in ("none", "finalized"):
        is_aborted = is_aborted or bool(import_tree(world, rng))
    # Uploads of replication and the cache would be cancelled.
    world.settle()
    world.log(f"  {site.name} store move {'abort' if is_aborted else 'finish'}")
    if is_aborted:
        site.admin("store", "move", "abort", *options)
        maybe_kill_leader(world, rng, site)
        until(f"{site.name} has aborted its move", lambda: phase(site) == "aborted")
        left = site.next_root
    else:
        site.admin("store", "move", "start", "--bandwidth", "0")
        maybe_kill_leader(world, rng, site)
        until(f"{site.name} has copied everything", lambda: phase(site) == "copied")
        if site is world.successor and world.legacy.running():
            # The move ends the import.
            world.legacy.stop()
            world.targets = [target for target in world.targets if target[0] is not world.legacy]
        site.admin("store", "move", "finish", *options, allow=(PROBLEMS_FOUND,) if is_damaged else ())
        refusal = site.admin("store", "move", "abort", allow=(REFUSED,))
        require(refusal.returncode == REFUSED, f"{site.name} aborts a finished move")
        left = site.root
    for key in world.bucket.keys(f"{left}/"):
        world.bucket.request("DELETE", key)
    traffic(world, rng)
    world.distrust(site)
    world.settle()
    site.root, site.next_root = site.root if is_aborted else site.next_root, None
    site.restart()
    restores.verify(world, site)
    world.counts["aborted move" if is_aborted else "finished move"] += 1


@operation("move", weight=3)
def advance_move(world: World, rng: random.Random) -> None:
    site = rng.choice(world.sites)
    if site.next_root:
        end(world, rng, site, is_aborted=rng.random() < 0.35)
    else:
        start(world, rng, site)


@operation("move")
def pause_or_resume_move(world: World, rng: random.Random) -> str | None:
    moving = [site for site in world.sites if site.next_root]
    if not moving:
        return SKIPPED
    site, command = rng.choice(moving), rng.choice([["pause"], ["start", "--bandwidth", "0"]])
    world.log(f"  {site.name} store move {' '.join(command)}")
    site.admin("store", "move", *command)
    world.distrust(site)
    return None


@operation("move")
def lose_old_store(world: World, rng: random.Random) -> str | None:
    """The old store is lost with all nodes. The new one alone has what was pushed after the copy."""
    site = rng.choice(world.sites)
    has_tree = "migration" in world.features and site is world.successor
    if not site.next_root or has_tree or restores.is_damaged(world, site):
        return SKIPPED
    site.admin("store", "move", "start", "--bandwidth", "0")
    until(f"{site.name} has copied everything", lambda: phase(site) == "copied")
    push_and_archive(world, rng, site)

    def segments(root: str) -> set[str]:
        return {key.removeprefix(root) for key in world.bucket.keys(f"{root}/roadstead/v1/archive/log/")}

    # The copy is asynchronous, and only what it has not reached may be lost.
    written = segments(site.root)
    until(f"{site.name} has copied its archive", lambda: written & segments(site.root) <= segments(site.next_root))
    world.log(f"  {site.name} loses its nodes and its old store")
    site.stop(signal.SIGKILL)
    for key in world.bucket.keys(f"{site.root}/"):
        world.bucket.request("DELETE", key)
    # These are the steps of docs/guides/storage/moving.md.
    world.bucket.request("DELETE", f"{site.next_root}/roadstead/v1/move")
    site.root, site.next_root = site.next_root, None
    site.nodes[0].configure()
    restores.restore(world, site, "--from-store")
    restores.rejoin(world, site)
    return None


def end_moves(world: World, rng: random.Random) -> None:
    for site in world.sites:
        if site.next_root:
            end(world, rng, site, is_aborted=rng.random() < 0.35)


# The other final checks look at one store.
FINAL_CHECKS.insert(0, end_moves)
