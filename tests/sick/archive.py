"""Cases in which the metadata archive pauses for a normal reason, so no condition may be raised for it."""

import time
from functools import partial

from checks import check_exits, check_return
from clients import Image, KeepAlive
from elections import killed
from kit.waiting import wait_for
from repeat import repeating

TRANSFERS, CHECKS_MIN = 8, 15
# Seconds that the archive may be behind before `archive_lag` is raised, and a margin.
LAG_LIMIT = 35


def archive_conditions(report, node):
    exported = [series for series in node.metrics() if series.startswith("roadstead_condition{")]
    reported = ["{name}: {cause}".format(**it) for it in node.conditions()]
    found = [it for it in exported if 'name="archive_' in it] + [it for it in reported if it.startswith("archive_")]
    if found:
        report.log(f"{node.name}: {found}")
    return found


def watching(cluster, report, pause):
    return repeating([partial(archive_conditions, report, node) for node in cluster.nodes], pause)


def check_quiet(report, watched):
    raised = [it for it in watched.results if it]
    report.figures.append(f"{len(raised)} of {len(watched.results)} checks found an archive condition")
    assert not raised, f"raised {sorted(set().union(*raised))}"
    # Checks of a node that is stopped fail.
    assert len(watched.results) >= CHECKS_MIN, f"too few checks succeeded: {watched.errors[:1]}"


def leader_change(cluster, report):
    client = KeepAlive(cluster)
    with watching(cluster, report, pause=0.05) as watched:
        for _ in range(TRANSFERS):
            leader, follower, _ = cluster.by_role()
            leader.admin("cluster", "transfer", follower.peer)
            report.log(f"{follower.name} leads")
            client.push(Image())
        leader, follower, third = cluster.by_role()
        with killed(cluster, leader, follower):
            wait_for("a new leader", lambda: follower.is_leader() or third.is_leader())
        check_return(cluster, report)
    check_quiet(report, watched)
    check_exits(cluster, [])


def set_read_only(cluster, value):
    for node in cluster.nodes:
        node.admin("cluster", "ok-to-stop", node.peer, "--wait=30s")
        node.configure({"storage.maintenance.readonly.enabled": value})
        node.restart()
        wait_for(f"{node.name} to be ready", node.client.ready)


def read_only(cluster, report):
    KeepAlive(cluster).push(image := Image())
    with watching(cluster, report, pause=1) as watched:
        set_read_only(cluster, "true")
        began = report.log("all nodes are read-only")
        for node in cluster.nodes:
            node.client.request("POST", "/v2/app/blobs/uploads/", 405)
            KeepAlive(cluster, node.client.address).pull(image, "tag")
        wait_for("the limit of the lag to pass", lambda: any(watched.results) or time.monotonic() > began + LAG_LIMIT)
    check_quiet(report, watched)
    check_exits(cluster, [])
