"""Nodes that run but cannot do their work, and the conditions that report them."""

import contextlib
import signal

import conditions
from failure import require, until
from operations import SKIPPED, operation, traffic
from operations.faults import victim
from operations.maintenance import ok_to_stop

# Detection and recovery are damped, so each fault takes many seconds.
FAULTS_PER_SEED = 3


def take_turn(world):
    world.notes["sickness"] = turn = world.notes.get("sickness", 0) + 1
    return turn <= FAULTS_PER_SEED


def node_ids(site):
    ids = {it["address"]: it["node"] for it in site.status()["members"]}
    return {node: ids[node.peer] for node in site.nodes}


def check_recovery(world, site):
    site.start()
    conditions.require_cleared(world, site)
    world.ledger.changed.update(world.repositories(site))


def sicken(world, rng, condition, fault):
    """One node has a fault. Every node reports it, and the other two accept writes."""
    if not take_turn(world):
        return SKIPPED
    site = world.cluster
    node = victim(rng, site)
    node_id = node_ids(site)[node]
    world.log(f"  {node.name} (node {node_id}): {condition}")
    with fault(site, node):
        with world.impatient(site):
            traffic(world, rng, 1)
        conditions.require_raised(site, condition, node_id)
        until(f"{node.name} is not ready", lambda: node.is_paused or not node.is_ready())
        until(f"{node.name} is not the leader", lambda: site.leader() is not node)
        with site.avoiding(node):
            traffic(world, rng)
    world.log(f"  {node.name} is repaired")
    check_recovery(world, site)


@contextlib.contextmanager
def slow_fsyncs(site, node):
    node.slow_fsync_file.touch()
    yield
    node.slow_fsync_file.unlink()


@contextlib.contextmanager
def frozen(site, node):
    node.pause(True)
    yield
    node.pause(False)


@contextlib.contextmanager
def huge_reserve(site, node):
    """All nodes share a file system, so only a setting can put one of them below its reserve."""
    node.end(signal.SIGTERM)
    node.serve(REGISTRY_STORAGE_RESERVE="1000TiB")
    yield
    node.end(signal.SIGTERM)


@contextlib.contextmanager
def slow_link(site, node, round_trip):
    """Delays the connections that peers open to the node, and those that it opens to them."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(node.peer_relay.delaying(round_trip / 2))
        for peer in site.nodes:
            if peer is not node:
                stack.enter_context(peer.peer_relay.delaying(round_trip / 2, node.has_connection))
        yield


@operation("sickness", weight=2)
def cut_node_from_store(world, rng):
    return sicken(world, rng, "store_unavailable", lambda site, node: site.store.down(node.has_connection))


@operation("sickness")
def slow_disk(world, rng):
    return sicken(world, rng, "disk_slow", slow_fsyncs)


@operation("sickness")
def exhaust_disk(world, rng):
    return sicken(world, rng, "disk_full", huge_reserve)


@operation("sickness")
def freeze(world, rng):
    return sicken(world, rng, "node_unreachable", frozen)


@operation("sickness")
def delay_peers(world, rng):
    """The round trip is longer than a heartbeat, but well within the election timeout."""
    if not take_turn(world):
        return SKIPPED
    site = world.cluster
    node = victim(rng, site)
    world.log(f"  {node.name} has a slow link")
    with slow_link(site, node, 0.4):
        traffic(world, rng)
    check_recovery(world, site)


@operation("sickness")
def delay_peers_beyond_timers(world, rng):
    return sicken(world, rng, "peer_link_slow|node_isolated", lambda site, node: slow_link(site, node, 1.5))


@contextlib.contextmanager
def hung_fsyncs(site, node):
    node.slow_fsync_file.write_text("hang")
    yield
    node.slow_fsync_file.unlink()


@operation("sickness")
def ask_to_stop_with_sick_voter(world, rng):
    """A voter that cannot persist entries is no part of a majority, so only it may stop."""
    if not take_turn(world):
        return SKIPPED
    site = world.cluster
    leader = site.leader()
    sick = rng.choice([node for node in site.nodes if node is not leader])
    sick_id = node_ids(site)[sick]
    world.log(f"  the fsyncs of {sick.name} (node {sick_id}) hang")
    with hung_fsyncs(site, sick), site.avoiding(sick):
        traffic(world, rng, 1)
        conditions.require_raised(site, "disk_slow", sick_id)
        for node in site.nodes:
            if node is not sick:
                require(not ok_to_stop(site, node), f"{node.name} may stop while the fsyncs of {sick.name} hang")
        require(ok_to_stop(site, sick, "--wait=30s"), f"{sick.name} may not stop, although only it is sick")
    check_recovery(world, site)


@operation("sickness")
def cut_all_nodes_from_store(world, rng):
    """No node may defer to another that is just as sick."""
    if not take_turn(world):
        return SKIPPED
    site = world.cluster
    ids = node_ids(site)
    world.log(f"  the store of {site.name} goes down")
    with site.store.down(), world.impatient(site):
        traffic(world, rng, 1)
        for node_id in ids.values():
            conditions.require_raised(site, "store_unavailable", node_id)
        until(f"all nodes of {site.name} are ready", lambda: all(it.is_ready() for it in site.nodes))
    check_recovery(world, site)
