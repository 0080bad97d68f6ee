"""Cases in which `ok-to-stop` must tell what would remain without a node."""

import os
import re

from checks import DIAGNOSIS, check_diagnosis, check_exits, check_return
from clients import Image, KeepAlive
from cluster import PEER_PORT
from faults import below_reserve, firewall
from kit.waiting import wait_for


def no_new_connections(cluster, node, peer):
    return firewall(peer, f"INPUT -s {node.host} -p tcp --dport {PEER_PORT} --syn -j DROP")


def with_broken_link(cut, cluster, report):
    """The third node must not stop while the link between the other two is broken."""
    leader, follower, third = cluster.by_role()
    with cut(cluster, leader, follower):
        for node in (third, leader, follower):
            result = node.admin("cluster", "ok-to-stop", third.peer, allow=(1,))
            report.log(verdict := f"ok-to-stop through {node.name}: {result.output}")
            links = re.findall(r"node (\d+) at \S+ cannot connect to node (\d+)", result.output)
            with report.check():
                assert result.returncode == 1, verdict
                assert {frozenset(map(int, it)) for it in links} == {frozenset((leader.id, follower.id))}, verdict
    check_return(cluster, report)
    for node in cluster.nodes:
        node.admin("cluster", "ok-to-stop", third.peer, "--wait=30s")


def check_verdict(cluster, report, subject, status, reason=""):
    for node in cluster.nodes:
        result = node.admin("cluster", "ok-to-stop", subject.peer, allow=(1,))
        report.log(verdict := f"ok-to-stop about {subject.name} through {node.name}: {result.output}")
        with report.check():
            assert result.returncode == status and reason in result.output, verdict


def check_tolerance(nodes, report, tolerance):
    for node in nodes:
        status = node.admin("cluster", "status").stdout
        with report.check():
            found = re.findall(r"failure tolerance (\d+)", status)
            assert found == [str(tolerance)], f"status through {node.name} has failure tolerance {found}, not {tolerance}"


def check_repair(cluster, report):
    check_return(cluster, report)
    for node in cluster.nodes:
        node.admin("cluster", "ok-to-stop", node.peer, "--wait=30s")
    check_tolerance(cluster.nodes, report, 1)
    check_exits(cluster, [])


def with_stuck_follower(inject, pattern, cluster, report):
    """A follower that cannot persist entries is no part of a majority, so only it may stop."""
    leader, stuck, healthy = cluster.by_role()
    with inject(cluster, stuck, leader):
        report.log(f"fault on {stuck.name}")
        # This log entry takes several packets.
        KeepAlive(cluster, leader.client.address).push(Image({"padding": os.urandom(3000).hex()}))
        check_diagnosis(cluster, report, cluster.nodes, stuck, pattern)
        check_verdict(cluster, report, healthy, 1)
        check_verdict(cluster, report, leader, 1)
        check_verdict(cluster, report, stuck, 0)
        # The stuck node may have no quorum itself.
        check_tolerance([leader, healthy], report, 0)
    check_repair(cluster, report)


def with_full_disks(cluster, report):
    """The only node that accepts pushes must not stop. A full one may, so that it can be repaired."""
    *full, healthy = cluster.by_role()
    with below_reserve(cluster, full[0], healthy), below_reserve(cluster, full[1], healthy):
        report.log(f"fault on all but {healthy.name}")
        for node in full:
            check_diagnosis(cluster, report, cluster.nodes, node, "disk_full:")
        wait_for(f"{healthy.name} to lead", healthy.is_leader, DIAGNOSIS)
        KeepAlive(cluster, healthy.client.address).push(Image())
        check_verdict(cluster, report, healthy, 1, "push")
        for node in full:
            check_verdict(cluster, report, node, 0)
    check_repair(cluster, report)
