"""Reloads, guarded restarts, removals and automatic replacement."""

import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import doctor
from failure import require, until
from servers import Node, Site
from world import World

from operations import operation, traffic
from operations.faults import victim

RELOADED, REJECTED = "configuration reloaded", "keeping the previous configuration"
# A node needs two seconds to detect a changed file. The rest is for a busy machine.
DETECTION_SECONDS = 30


def reload(node: Node, config: dict[str, object], expected: str = RELOADED) -> None:
    before = node.output().count(expected)
    node.configure(config)
    node.send_signal(signal.SIGHUP)
    until(f"{node.name} logs `{expected}`", lambda: node.must_run() or node.output().count(expected) > before)


def ok_to_stop(site: Site, node: Node, *options: str) -> bool:
    return bool(site.admin("cluster", "ok-to-stop", node.peer, *options, allow=(1,)).returncode == 0)


@operation("maintenance")
def reload_configuration(world: World, rng: random.Random) -> None:
    """A node keeps serving after SIGHUP, whether or not its file is valid."""
    site = rng.choice(world.sites)
    node = rng.choice(site.nodes)
    world.log(f"  {node.name} reloads an invalid file, then a valid one")
    reload(node, {**site.settings(node), "catalog": {"maxentries": "many"}}, REJECTED)
    traffic(world, rng, 1)
    reload(node, site.settings(node))


@operation("maintenance")
def edit_without_signal(world: World, rng: random.Random) -> None:
    """Conditions name the changed keys of a running node's file until the file is restored."""
    site = rng.choice(world.sites)
    node = rng.choice(site.nodes)
    original = site.settings(node)
    keys = {"restart_required": "catalog.maxentries", "reload_required": "gc.grace"}
    world.log(f"  {node.name} gets a changed file without a signal")
    node.configure({**original, "catalog": {"maxentries": 77}, "gc": {**original["gc"], "grace": "7h"}})
    edited = time.monotonic()
    for condition, key in keys.items():
        doctor.require_named(world, site, condition, key)
    seconds = time.monotonic() - edited
    require(seconds < DETECTION_SECONDS, f"{site.name} reported the changed file only after {seconds:.0f} s")
    traffic(world, rng, 1)
    node.configure(original)
    for condition in keys:
        doctor.require_ended(world, site, condition)


@operation("maintenance")
def guarded_restart(world: World, rng: random.Random) -> None:
    """`ok-to-stop` lets one node stop, but not a second."""
    site = world.cluster
    first, second = rng.sample(site.nodes, 2)
    require(ok_to_stop(site, first, "--wait=30s"), f"{first.name} may not stop in a healthy cluster")
    world.log(f"  stop {first.name}")
    first.end(signal.SIGTERM)
    require(not ok_to_stop(site, second), f"{second.name} may stop while {first.name} is down")
    with world.impatient(site):
        traffic(world, rng, 1)
    site.start()
    world.ledger.changed.update(world.repositories(site))


@operation("maintenance")
def remove_running_node(world: World, rng: random.Random) -> None:
    """A node is removed while clients write. It exits, and joins again with an empty data directory."""
    site = world.cluster
    node = victim(rng, site)
    # The removal is refused while the other nodes recover from an earlier fault.
    require(ok_to_stop(site, node, "--wait=30s"), f"{node.name} may not stop in a healthy cluster")
    world.log(f"  remove {node.name}")
    with node.exiting(), ThreadPoolExecutor(1) as pool:
        address = rng.choice(site.nodes).admin
        removal = pool.submit(site.run, "cluster", "remove", node.peer, "--address", address)
        with world.impatient(site):
            traffic(world, rng)
        removal.result()
        until(f"{node.name} exits", lambda: node.has_exited)
    node.erase()
    site.form()
    world.ledger.changed.update(world.repositories(site))


@operation("maintenance")
def replace_automatically(world: World, rng: random.Random) -> None:
    site = world.cluster
    lost = rng.choice(site.nodes)
    others = [node for node in site.nodes if node is not lost]
    for node in others:
        config = site.settings(node)
        config["cluster"]["autoreplace"] = "1s"
        reload(node, config)
    world.log(f"  {lost.name} loses its data directory and replaces itself")
    lost.end()
    lost.erase()
    lost.serve()
    with world.impatient(site):
        traffic(world, rng, 1)
    site.form()
    for node in others:
        reload(node, site.settings(node))
    world.ledger.changed.update(world.repositories(site))
