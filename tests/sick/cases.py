"""The cases. Each takes a healthy cluster and a report, and all but the last leave the cluster healthy."""

import contextlib
import re
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import alerts
from clients import Image, KeepAlive
from cluster import PEER_PORT
from faults import FAULTS, firewall, one_way_cut
from harness import wait_for
from load import Load

# Seconds after a fault from which no new command may fail.
FAILOVER = 10
# Seconds within which `doctor` must name a fault, once clients have failed over.
DIAGNOSIS = 30
ROLES = ("leader", "follower")


def check_commands(report, load, kinds, began):
    commands = [it for it in load.commands if it.kind in kinds]
    failed = [it for it in commands if it.error]
    last = f"{max(failed[-1].started - began, 0):.1f} s" if failed else "none"
    report.figures.insert(0, f"last failure {last} ({len(failed)} of {len(commands)} commands)")
    for it in commands:
        report.log(f"{it.kind} from {it.started - began:.1f} s to {it.ended - began:.1f} s: {it.error or 'ok'}")
    for it in [it for it in failed if it.started >= began + FAILOVER][:3]:
        report.problems.append(f"{it.kind}, started {it.started - began:.1f} s after the fault: {it.error[-500:]}")


def check_content(cluster, load):
    for node in cluster.nodes:
        client = KeepAlive(cluster, node.client.address)
        for image in load.acknowledged:
            client.pull(image, "tag")
    # A blob cache could hide an object that the store has lost.
    cluster.nodes[0].admin("verify")


def check_diagnosis(cluster, report, witnesses, node, pattern):
    def diagnosis(witness):
        conditions = witness.conditions()
        found = [it for it in conditions if it["node"] == node.id and re.match(pattern, "{name}: {cause}".format(**it))]
        assert found, [(it["name"], it["node"], it["cause"]) for it in conditions]
        report.log(f"doctor on {witness.name}: {conditions}")
        return found[0]["name"]

    for witness in witnesses:
        wait_for(f"doctor on {witness.name} to report `{pattern}` for node {node.id}", partial(diagnosis, witness), DIAGNOSIS)
    wait_for("an alert", lambda: alerts.require_firing(cluster, node, diagnosis(witnesses[0])) or True, DIAGNOSIS)


def check_stepped_aside(cluster, node):
    node.client.request("GET", "/readyz", 503)
    node.client.request("GET", "/livez")
    wait_for(f"{node.name} to hand over leadership", lambda: cluster.by_role()[0] is not node, DIAGNOSIS)


def check_return(cluster, report):
    repaired = report.log("repaired")
    cluster.wait_until_healthy()
    report.figures.append(f"healthy {time.monotonic() - repaired:.0f} s after the repair")


def check_exits(cluster, may_exit):
    for node in cluster.nodes:
        assert node in may_exit or not node.unit.exits, f"{node.name} exited with {node.unit.exits}"
        node.unit.exits.clear()


def assign(cluster, role):
    """Returns a node with the role, a peer with the other role, and the third node."""
    leader, follower, third = cluster.by_role()
    return (leader, follower, third) if role == "leader" else (follower, leader, third)


def on_one_node(fault, role, cluster, report):
    with Load(cluster) as load:
        node, peer, third = assign(cluster, role)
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


def on_all_nodes(fault, cluster, report):
    def leader_changes():
        return [node.metrics()["roadstead_raft_leader_changes_total"] for node in cluster.nodes]

    with Load(cluster, fault.pulls_by) as load:
        with contextlib.ExitStack() as faults:
            for index, node in enumerate(cluster.nodes):
                faults.enter_context(fault.inject(cluster, node, cluster.nodes[index - 1]))
            began = report.log("fault on all nodes")
            time.sleep(FAILOVER)
            if fault.pulls_by:
                before = leader_changes()
                load.observe(load.pulls, began + FAILOVER, 12)
                changes = max(new - old for old, new in zip(before, leader_changes()))
                report.figures.append(f"{changes:.0f} leader changes")
                with report.check():
                    assert changes <= 1, "leadership keeps moving"
        with report.check():
            check_return(cluster, report)
    if fault.pulls_by:
        check_commands(report, load, load.pulls, began)
    load.run_each()
    check_content(cluster, load)
    check_exits(cluster, cluster.nodes if fault.may_exit else [])


def keep_alive(fault, role, cluster, report):
    """HAProxy sends requests over its open connections to a silent node. They must not hang."""
    clients, image = [KeepAlive(cluster) for _ in range(6)], Image()
    clients[0].push(image)
    for client in clients * 2:
        client.pull(image, "tag")

    def fail_over(client):
        wait_for("a keep-alive client to pull", lambda: client.pull(image, "tag") or True, FAILOVER)

    node, peer, _ = assign(cluster, role)
    with fault.inject(cluster, node, peer), ThreadPoolExecutor(len(clients)) as pool:
        began = report.log(f"fault on {node.name}")
        list(pool.map(fail_over, clients))
        waited = time.monotonic() - began
    report.figures.append(f"all clients pulled after {waited:.1f} s")
    check_return(cluster, report)
    assert waited < FAILOVER, "a keep-alive client did not fail over in time"


@contextlib.contextmanager
def two_way_cut(cluster, node, peer):
    with one_way_cut(cluster, node, peer), one_way_cut(cluster, peer, node):
        yield


def no_new_connections(cluster, node, peer):
    return firewall(peer, f"INPUT -s {node.host} -p tcp --dport {PEER_PORT} --syn -j DROP")


def ok_to_stop(cut, cluster, report):
    """The third node must not stop while the link between the other two is broken."""
    leader, follower, third = cluster.by_role()
    with cut(cluster, leader, follower):
        for node in (third, leader, follower):
            result = node.admin("cluster", "ok-to-stop", third.peer, allow=(1,))
            report.log(verdict := f"ok-to-stop through {node.name}: {result.output}")
            links = re.findall(r"node (\d+) cannot connect to node (\d+)", result.output)
            with report.check():
                assert result.returncode == 1, verdict
                assert {frozenset(map(int, it)) for it in links} == {frozenset((leader.id, follower.id))}, verdict
    check_return(cluster, report)
    for node in cluster.nodes:
        node.admin("cluster", "ok-to-stop", third.peer, "--wait=30s")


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


CASES = {
    **{f"{it.name}:{role}": partial(on_one_node, it, role) for it in FAULTS for role in ROLES},
    **{f"{it.name}:all": partial(on_all_nodes, it) for it in FAULTS},
    **{f"keep_alive_{it.name}:{role}": partial(keep_alive, it, role) for it in FAULTS if it.is_silent for role in ROLES},
    "ok_to_stop:cut": partial(ok_to_stop, two_way_cut),
    "ok_to_stop:new_connections": partial(ok_to_stop, no_new_connections),
    "empty_replacement": empty_replacement,
}
