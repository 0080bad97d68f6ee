"""The table of cases."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import administration
import archive
import elections
import ok_to_stop
import sick_nodes
import single_node
import slow_links
from faults import (
    FAULTS,
    below_reserve,
    clock_ahead,
    expired_https,
    hung_disk,
    mtu_black_hole,
    refused_store,
    silent_store,
    slow_disk,
    two_way_cut,
)
from links import Link, degraded
from unit import Unit

from cluster import Cluster, SingleNode

ROLES = ("leader", "follower")
PLACES = (*ROLES, "all")
FIVE_NODES = partial(Cluster, size=5)
FORWARDING = partial(Cluster, settings={"cluster.forward": "true"})


@dataclass
class Case:
    # Takes a healthy cluster and a report.
    run: Callable
    # Starts the cluster. Consecutive cases with the same setup share it.
    setup: Callable = Cluster
    # Whether the case leaves the cluster unfit for another.
    is_final: bool = False


def case(function, *arguments, **options):
    return Case(partial(function, *arguments), **options)


far_away = partial(degraded, Link(round_trip=1.5))
# The faults of the leader and of each follower, and what the best node can still serve.
PAIRS = {
    "disk_low+store_refused": ((below_reserve, refused_store, None), "everything"),
    "store_silent+disk_slow": ((silent_store, slow_disk, None), "everything"),
    "delay_200ms+disk_low": ((partial(degraded, Link(round_trip=0.2)), below_reserve, None), "everything"),
    "delay_1500ms+disk_low": ((far_away, below_reserve, None), "everything"),
    "certificate_expired+two_disks_low": ((expired_https, below_reserve, below_reserve), "pulls"),
    "clock_ahead+two_disks_low": ((clock_ahead, below_reserve, below_reserve), "pulls"),
    "store_refused+two_disks_low": ((refused_store, below_reserve, below_reserve), "pulls"),
}
SILENT = [it for it in FAULTS if it.is_silent]

CASES = {
    **{f"{it.name}:{role}": case(sick_nodes.on_one_node, it, role) for it in FAULTS for role in ROLES},
    **{f"{it.name}:all": case(sick_nodes.on_all_nodes, it) for it in FAULTS},
    **{f"keep_alive_{it.name}:{role}": case(sick_nodes.keep_alive, it, role) for it in SILENT for role in ROLES},
    "peer_port_closed:leader": case(sick_nodes.unreachable_leader),
    **{f"pair:{name}": case(sick_nodes.at_once, *pair) for name, pair in PAIRS.items()},
    "delay_170ms:all": case(slow_links.tolerated, Link(round_trip=0.17), "all"),
    **{f"delay_200ms:{place}": case(slow_links.tolerated, Link(round_trip=0.2), place) for place in PLACES},
    **{f"delay_1500ms:{role}": case(slow_links.too_slow_for_one, Link(round_trip=1.5), role) for role in ROLES},
    **{f"loss:{place}": case(slow_links.tolerated, Link(round_trip=0.02, loss=0.03), place) for place in PLACES},
    "heavy_loss:leader": case(slow_links.losing_packets, Link(round_trip=0.02, loss=0.2)),
    **{f"narrow:{place}": case(slow_links.saturated, place) for place in PLACES},
    "failover:killed": case(elections.killed_leader, None),
    "failover:silent": case(elections.silent_leader),
    "failover:200ms": case(elections.killed_leader, Link(round_trip=0.2)),
    "ok_to_stop:cut": case(ok_to_stop.with_broken_link, two_way_cut),
    "ok_to_stop:new_connections": case(ok_to_stop.with_broken_link, ok_to_stop.no_new_connections),
    "ok_to_stop:hung_disk": case(ok_to_stop.with_stuck_follower, hung_disk, "disk_slow:"),
    "ok_to_stop:mtu_black_hole": case(ok_to_stop.with_stuck_follower, mtu_black_hole, "log_stalled:"),
    "ok_to_stop:full_disks": case(ok_to_stop.with_full_disks),
    "archive:new_leader": case(archive.leader_change),
    "empty_replacement": case(sick_nodes.empty_replacement, is_final=True),
    "archive:read_only": case(archive.read_only, is_final=True),
    "delay_1s:all": case(slow_links.too_slow_for_all, Link(round_trip=1), is_final=True),
    **{f"remove:{role}": case(administration.remove_running, role, is_final=True) for role in ROLES},
    **{f"forward_admin:{role}": case(administration.forwarded_commands, role, setup=FORWARDING) for role in ROLES},
    "five_nodes": case(elections.leader_without_quorum, setup=FIVE_NODES),
    "single_node:stopped": case(single_node.start_on_full_disk, Unit.stop, setup=SingleNode, is_final=True),
    "single_node:killed": case(single_node.start_on_full_disk, Unit.kill, setup=SingleNode, is_final=True),
}
