"""Replication: new rules, reconciliation and broken links. The ledger follows the copies."""

import contextlib

import doctor
import writes
from operations import SKIPPED, operation, traffic
from operations.content import any_tag, new_version


def active(world):
    return [flow for flow in world.ledger.flows if flow.is_active]


def remote(world, flow):
    return world.registries[flow.target if flow.direction == "push" else flow.source]


@operation("replication", weight=4)
def add_rules(world, rng):
    """Adds the rules to sites that already have images."""
    if active(world) or world.counts["acknowledged"] < 8:
        return SKIPPED
    world.settle()
    for flow in world.ledger.flows:
        flow.is_active = True
    for site in world.sites:
        if any(flow.owner == site.name for flow in world.ledger.flows):
            site.restart()
        world.ledger.changed.update(world.repositories(site))


@operation("replication", weight=2)
def reconcile(world, rng):
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    options = ["--dry-run"] if rng.random() < 0.2 else []
    result = world.registries[flow.owner].admin("replication", "run", flow.name, *options, allow=(1,))
    world.log(f"  {flow.owner} replication run {flow.name} {' '.join(options)}: exit {result.returncode}")
    world.ledger.changed.add(f"{flow.prefix}/app")


@operation("replication", weight=1.5)
def partition(world, rng):
    """Clients write at all sites while no rule reaches its remote."""
    if not active(world):
        return SKIPPED
    with contextlib.ExitStack() as stack:
        for registry in {remote(world, flow) for flow in active(world)}:
            stack.enter_context(registry.front.down())
        traffic(world, rng, 4)
        flow, image = rng.choice(active(world)), world.ledger.images.image(rng)
        source = world.registries[flow.source]
        if flow.direction == "push" and writes.push(world, source, f"{flow.prefix}/app", image, new_version(world)):
            doctor.require_named(world, source, "replication_failing", f"`{flow.name}`")


@operation("replication")
def cut_transfers(world, rng):
    """Connections end in the middle of a layer."""
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    image = world.ledger.images.image(rng, size=200_000)
    with remote(world, flow).front.cutting(rng.randint(70_000, 150_000)):
        writes.push(world, world.registries[flow.source], f"{flow.prefix}/app", image, any_tag(world, rng))
        result = world.registries[flow.owner].admin("replication", "run", flow.name, allow=(1,))
        world.log(f"  {flow.owner} replication run {flow.name}: exit {result.returncode}")
