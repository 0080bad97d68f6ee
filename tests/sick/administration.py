"""Cases in which an operator works on a cluster that has clients."""

import math
from functools import partial

from checks import DIAGNOSIS, check_commands, check_content, check_diagnosis, check_exits, check_return
from clients import TIMEOUT, Image, KeepAlive
from cluster import PROXY
from faults import below_reserve
from harness import directory
from kit.images import sha256
from kit.waiting import wait_for
from load import Load
from repeat import repeating

# HAProxy chooses one of three nodes at random, so a command misses the sick node in 4% of the runs.
ROUNDS = 8


def through_proxy(cluster, *arguments):
    return cluster.remote(*arguments, f"--context={PROXY}:5056", timeout=TIMEOUT)


def admin_commands(image):
    return [
        "cluster status",
        "repository list",
        "tag list app",
        f"image show {image.name()}",
        f"image copy {image.name()} copies/app:{Image().tag}",
        "usage",
        "audit list",
        "gc pause",
        "gc resume",
        "gc run",
        "retention run",
        f"cluster backup {directory()}/backup",
    ]


def forwarded_commands(role, cluster, report):
    """With `cluster.forward`, a full node stays ready, so the proxy also sends it admin connections."""
    KeepAlive(cluster).push(image := Image())
    node, peer, _ = cluster.assign(role)
    # A forwarded connection gets the certificate of another node.
    node.client.tls.check_hostname = False
    failures, count = [], 0
    with below_reserve(cluster, node, peer):
        report.log(f"fault on {node.name}")
        check_diagnosis(cluster, report, cluster.nodes, node, "disk_full:")
        url = f"/v2/app/blobs/uploads/?digest={sha256(image.layer)}"
        upload = partial(node.client.request, "POST", url, 201, image.layer)
        wait_for(f"{node.name} to forward a push", upload, DIAGNOSIS)
        wait_for(f"{node.name} to follow", lambda: cluster.by_role()[0] is not node, DIAGNOSIS)
        node.client.ready()
        for _ in range(ROUNDS):
            for command in admin_commands(image):
                count += 1
                try:
                    through_proxy(cluster, *command.split())
                except AssertionError as error:
                    failures.append(" ".join(str(error).split()))
                    report.log(failures[-1])
    report.figures.append(f"{len(failures)} of {count} commands failed")
    report.problems += failures[:3]
    check_return(cluster, report)
    check_exits(cluster, [])


def push_and_pull(client):
    client.push(image := Image())
    client.pull(image, "tag")


def remove_running(role, cluster, report):
    """No request fails, even for clients that never retry."""
    node, peer, _ = cluster.assign(role)
    clients = [partial(push_and_pull, KeepAlive(cluster)) for _ in range(4)]
    with Load(cluster) as load, repeating(clients, pause=0.05) as outcomes:
        wait_for("requests", lambda: len(outcomes) >= 20)
        began = report.log(f"removing {node.name}")
        with report.check():
            report.log(through_proxy(cluster, "cluster", "remove", node.peer))
        report.figures.append(f"removed in {report.log('removed') - began:.1f} s")
        wait_for(f"{node.name} to exit", lambda: node.unit.exits)
        load.observe(load.kinds, report.log(f"exited with {node.unit.exits}"), 2)
    report.figures.append(f"{len(outcomes.errors)} of {len(outcomes)} images failed without retries")
    report.problems += outcomes.errors[:3]
    check_commands(report, load, load.kinds, began, grace=-math.inf)
    cluster.nodes.remove(node)
    assert {it["node"] for it in peer.status()["members"]} == {it.id for it in cluster.nodes}, "the node is still a member"
    check_content(cluster, load)
    check_exits(cluster, [])
