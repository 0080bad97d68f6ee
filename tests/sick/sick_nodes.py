"""Cases in which nodes have the faults of the table in faults.py, alone or in pairs."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

from checks import FAILOVER, check_commands, check_content, check_diagnosis, check_exits, check_return, check_stepped_aside
from clients import Image, KeepAlive
from faults import closed_peer_port
from kit.waiting import wait_for
from load import Load


def on_one_node(fault, role, cluster, report):
    with Load(cluster) as load:
        node, peer, third = cluster.assign(role)
        witnesses = [peer, third] if fault.is_silent or fault.may_exit else cluster.nodes
        with fault.inject(cluster, node, peer):
            began = report.log(f"fault on {node.name} (node {node.id}); its peer is {peer.name}")
            load.observe(load.kinds, began + FAILOVER, 3)
            with report.check():
                check_diagnosis(cluster, report, witnesses, node, fault.condition.format(peer=peer.id))
                if fault.steps_aside:
                    check_stepped_aside(cluster, node)
        with report.check():
            check_return(cluster, report)
    check_commands(report, load, load.kinds, began)
    check_content(cluster, load)
    check_exits(cluster, [node] if fault.may_exit else [])


def unreachable_leader(cluster, report):
    """The leader still reaches its followers, but they cannot send it their clients' requests."""
    with Load(cluster) as load:
        leader, follower, _ = cluster.by_role()
        with closed_peer_port(cluster, leader, follower):
            began = report.log(f"fault on {leader.name} (node {leader.id})")
            load.observe(load.kinds, began + FAILOVER, 3)
            with report.check():
                check_diagnosis(cluster, report, [leader], leader, "node_isolated:")
                check_stepped_aside(cluster, leader)
        with report.check():
            check_return(cluster, report)
    check_commands(report, load, load.kinds, began)
    check_content(cluster, load)
    check_exits(cluster, [])


def on_all_nodes(fault, cluster, report):
    with Load(cluster, fault.pulls_by) as load:
        with contextlib.ExitStack() as faults:
            for index, node in enumerate(cluster.nodes):
                faults.enter_context(fault.inject(cluster, node, cluster.nodes[index - 1]))
            began = report.log("fault on all nodes")
            time.sleep(FAILOVER)
            if fault.pulls_by:
                count_changes = cluster.leader_changes()
                load.observe(load.pulls, began + FAILOVER, 12)
                changes = count_changes()
                report.figures.append(f"{changes} leader changes")
                with report.check():
                    assert changes <= 1, "leadership keeps moving"
        with report.check():
            check_return(cluster, report)
    if fault.pulls_by:
        check_commands(report, load, load.pulls, began)
    load.run_each()
    check_content(cluster, load)
    check_exits(cluster, cluster.nodes if fault.may_exit else [])


def at_once(injections, serves, cluster, report):
    """The leader and the followers, in this order, get different faults. Clients still get what one node can serve."""
    with Load(cluster) as load:
        kinds = {"everything": load.kinds, "pulls": load.pulls}[serves]
        nodes = cluster.by_role()
        with contextlib.ExitStack() as faults:
            for index, inject in enumerate(injections):
                if inject:
                    faults.enter_context(inject(cluster, nodes[index], nodes[index - 1]))
            began = report.log(f"faults on {[node.name for node in nodes]}")
            wait_for("the time for failover to pass", lambda: time.monotonic() > began + FAILOVER)
            count_changes = cluster.leader_changes()
            load.observe(kinds, began + FAILOVER, 8)
            report.figures.append(f"{(changes := count_changes())} leader changes after failover")
            with report.check():
                assert changes <= 1, "leadership keeps moving"
        with report.check():
            check_return(cluster, report)
    check_commands(report, load, kinds, began)
    load.run_each()
    check_content(cluster, load)
    check_exits(cluster, [])


def keep_alive(fault, role, cluster, report):
    """HAProxy sends requests over its open connections to a silent node. They must not hang."""
    clients, image = [KeepAlive(cluster) for _ in range(6)], Image()
    clients[0].push(image)
    for client in clients * 2:
        client.pull(image, "tag")

    def fail_over(client):
        wait_for("a keep-alive client to pull", lambda: client.pull(image, "tag") or True, FAILOVER)

    node, peer, _ = cluster.assign(role)
    with fault.inject(cluster, node, peer), ThreadPoolExecutor(len(clients)) as pool:
        began = report.log(f"fault on {node.name}")
        list(pool.map(fail_over, clients))
        waited = time.monotonic() - began
    report.figures.append(f"all clients pulled after {waited:.1f} s")
    check_return(cluster, report)
    assert waited < FAILOVER, "a keep-alive client did not fail over in time"


def empty_replacement(cluster, report):
    """The survivor serves pulls by digest, although an empty node has the address of a lost one."""
    with Load(cluster, "digest") as load:
        leader, follower, _ = cluster.by_role()
        leader.unit.kill()
        follower.unit.kill()
        began = report.log(f"lost {leader.name} and {follower.name}")
        follower.erase()
        follower.start()
        wait_for("the replacement to listen", lambda: follower.client.request("GET", "/livez"))
        load.observe(load.pulls, time.monotonic() + FAILOVER, 4)
    check_commands(report, load, load.pulls, began)
    check_exits(cluster, [leader])
