"""Cases in which links are slow, lossy or narrow."""

import contextlib
import itertools
import os
import re
import statistics
import time
from functools import partial

from checks import (
    DIAGNOSIS,
    FAILOVER,
    check_commands,
    check_content,
    check_diagnosis,
    check_exits,
    check_no_restore_advised,
    check_return,
    check_stepped_aside,
)
from clients import TIMEOUT
from kit.images import sha256
from kit.waiting import wait_for
from links import Link, between_all, degraded, round_trip
from load import Load
from repeat import repeating

NARROW = Link(rate=20e6, queue=0.3, port=0)
PUSHES, BLOB_SIZE = 5, 12 << 20
# The measurements of the round trip, at least a second apart, that must find a queue half full.
CONGESTED_SAMPLES_MIN = 5
# A push makes about 20 requests in a row, and each takes several round trips.
PUSH_ROUND_TRIPS = 120
# Seconds within which a node must notice lost packets. It judges by its last 24 connections.
LOSS_DIAGNOSIS = 90
TIMERS = {"cluster.heartbeat", "cluster.election.min", "cluster.election.max", "cluster.proposaltimeout"}


def on_role(link, role, cluster, node):
    return between_all(link, cluster) if role == "all" else degraded(link, cluster, node)


def load_over(cluster, peer_round_trip):
    """Returns a load whose commands have the usual time, in addition to the time that the link takes."""
    return Load(cluster, timeout=TIMEOUT + PUSH_ROUND_TRIPS * peer_round_trip)


def watching_doctor(cluster):
    return repeating([node.conditions for node in cluster.nodes], pause=2)


def reported(report, doctor):
    """Returns every condition that `watching_doctor` has seen."""
    conditions = [condition for result in doctor.results for condition in result]
    lines = ["{name} (node {node}): {cause}; {remedy}".format(**it) for it in conditions]
    # One example is enough of lines that differ only in their durations.
    for line in sorted({re.sub(r"[\d.]+m?s\b", "", it): it for it in lines}.values()):
        report.log(f"doctor: {line}")
    with report.check():
        assert not doctor.errors, f"doctor failed {len(doctor.errors)} times: {doctor.errors[0]}"
    return conditions


def check_round_trip(report, link, node, peer):
    measured = round_trip(node, peer)
    report.figures.append(f"round trip {measured * 1000:.0f} ms")
    assert measured >= link.round_trip, "the link does not delay packets"


def check_end(cluster, report, load, began):
    check_commands(report, load, load.kinds, began)
    check_content(cluster, load)
    check_exits(cluster, [])


def tolerated(link, role, cluster, report):
    """The default timers cope with the link. Without loss, nothing is reported and the leader stays."""
    with load_over(cluster, link.round_trip) as load:
        node, peer, _ = cluster.assign(role)
        count_changes = cluster.leader_changes()
        with on_role(link, role, cluster, node), watching_doctor(cluster) as doctor:
            began = report.log(f"{link} on {role}, such as {node.name}")
            check_round_trip(report, link, node, peer)
            load.observe(load.kinds, began + FAILOVER, 4)
            report.figures.append(f"{(changes := count_changes())} leader changes")
        conditions = reported(report, doctor)
        with report.check():
            check_no_restore_advised(conditions)
        with report.check():
            names = sorted({it["name"] for it in conditions})
            assert link.loss or not (changes or names), f"the leader changed {changes} times, and doctor reported {names}"
        with report.check():
            check_return(cluster, report)
    check_end(cluster, report, load, began)


def too_slow_for_one(link, role, cluster, report):
    """The node steps aside for the two that have a fast link between them."""
    with Load(cluster) as load:
        node, peer, _ = cluster.assign(role)
        with degraded(link, cluster, node), watching_doctor(cluster) as doctor:
            began = report.log(f"{link} on {node.name} (node {node.id})")
            check_round_trip(report, link, node, peer)
            load.observe(load.kinds, began + FAILOVER, 3)
            with report.check():
                check_stepped_aside(cluster, node)
            with report.check():
                check_diagnosis(cluster, report, cluster.nodes, node, "node_isolated:|peer_link_slow:")
        with report.check():
            check_no_restore_advised(reported(report, doctor))
        with report.check():
            check_return(cluster, report)
    check_end(cluster, report, load, began)


def losing_packets(link, cluster, report):
    """Raft copes with the loss, but slowly, so the leader must notice and step aside."""
    node, _, _ = cluster.by_role()
    with degraded(link, cluster, node):
        began = report.log(f"{link} on {node.name} (node {node.id})")
        wait_for("the node to report its links", lambda: any("peer_link_slow" in it for it in node.metrics()), LOSS_DIAGNOSIS)
        report.figures.append(f"reported after {time.monotonic() - began:.0f} s")
        wait_for(f"{node.name} to hand over leadership", lambda: not node.is_leader(), LOSS_DIAGNOSIS)
    check_return(cluster, report)
    check_exits(cluster, [])


def advised_settings(node):
    conditions = node.conditions()
    slow = [it for it in conditions if it["name"] == "peer_link_slow"]
    assert slow, [it["name"] for it in conditions]
    assert re.search(r"round trip from node \d+ at \S+ to node \d+ at \S+ takes \d", slow[0]["cause"]), slow[0]
    settings = dict(re.findall(r"`([\w.]+): ([^`]+)`", slow[0]["remedy"]))
    assert settings and set(settings) <= TIMERS, slow[0]
    return settings


def too_slow_for_all(link, cluster, report):
    """An operator applies the settings in the remedy to every node, and the cluster then works."""
    load = load_over(cluster, link.round_trip)
    with between_all(link, cluster):
        with watching_doctor(cluster) as doctor, report.check():
            began = report.log(f"{link} between all nodes")
            check_round_trip(report, link, *cluster.nodes[:2])
            wait_for("the timers to expire", lambda: time.monotonic() > began + FAILOVER)
            advice = [wait_for(f"advice on {it.name}", partial(advised_settings, it), DIAGNOSIS) for it in cluster.nodes]
        check_no_restore_advised(reported(report, doctor))
        if report.problems:
            return
        report.figures.append(" ".join(f"{key}={value}" for key, value in advice[0].items()))
        for node in cluster.nodes:
            node.configure(advice[0])
            node.restart()
            wait_for(f"{node.name} to listen", partial(node.client.request, "GET", "/livez"))
        check_return(cluster, report)
        count_changes = cluster.leader_changes()
        with load, watching_doctor(cluster) as doctor:
            began = report.log("load with the new settings")
            load.observe(load.kinds, began, 3)
        with report.check():
            assert not (conditions := reported(report, doctor)), f"with the new settings, doctor reports {conditions[0]}"
        with report.check():
            assert not (changes := count_changes()), f"with the new settings, the leader changed {changes} times"
    check_commands(report, load, load.kinds, began, grace=0)
    check_content(cluster, load)
    check_exits(cluster, [])


def push_blob(node):
    blob = os.urandom(BLOB_SIZE)
    node.client.request("POST", f"/v2/app/blobs/uploads/?digest={sha256(blob)}", 201, blob)


def check_congestion(report, trips):
    """Counts the samples, because a busy machine still works on the pushes long after the queues have drained."""
    report.log(f"round trips in ms: {[round(it * 1000) for it in trips.results]}")
    congested = [it for it in trips.results if it > NARROW.queue / 2]
    assert len(congested) >= CONGESTED_SAMPLES_MIN, f"the pushes did not fill the queue: {trips}"
    report.figures.append(f"round trip {statistics.median(congested) * 1000:.0f} ms")


def readiness_failure(report, node):
    """Returns why a readiness probe has failed, or None."""
    try:
        node.client.ready()
    except (AssertionError, OSError) as error:
        report.log(f"{node.name} is not ready: {error}")
        return str(error)
    return None


def check_stayed_ready(report, node, probes, has_congested_quorum):
    """If every quorum needs a congested link, lost packets can stop reads for longer than /readyz tolerates.

    One probe may then fail for that reason. A second in a row would make HAProxy remove the node.
    """
    assert not probes.errors, f"cannot probe {node.name}: {probes.errors[0]}"
    failures = [it for it in probes.results if it]
    if failures:
        report.figures.append(f"{node.name} failed {len(failures)} of {len(probes)} readiness probes")
    for failure in failures:
        assert has_congested_quorum and "the metadata is unavailable" in failure, f"{node.name} was not ready: {failure}"
    assert not any(map(all, itertools.pairwise(probes.results))), f"{node.name} failed two readiness probes in a row"


def saturated(role, cluster, report):
    """Large pushes fill the queues of a narrow link. They succeed, and the other nodes stay ready."""
    is_everywhere = role == "all"
    # A round trip between two nodes waits in one full queue for each of them that has a narrow link.
    with load_over(cluster, NARROW.queue * (2 if is_everywhere else 1)) as load:
        node, peer, third = cluster.assign(role)
        narrow = cluster.nodes if is_everywhere else [node]
        witnesses = cluster.nodes if is_everywhere else [peer, third]
        count_changes = cluster.leader_changes()
        with contextlib.ExitStack() as stack:
            for it in narrow:
                stack.enter_context(degraded(NARROW, cluster, it))
            began = report.log(f"{NARROW} on {[it.name for it in narrow]}")
            probes = {it: stack.enter_context(repeating([partial(readiness_failure, report, it)], 0.3)) for it in witnesses}
            trips = stack.enter_context(repeating([partial(round_trip, peer, node)], pause=1))
            # Each thread pushes once, and then waits for the end.
            pushes = stack.enter_context(repeating([partial(push_blob, it) for it in narrow] * PUSHES, pause=3600))
            wait_for("the pushes to end", lambda: len(pushes) == PUSHES * len(narrow))
            report.figures.append(f"pushes took {time.monotonic() - began:.0f} s")
        report.figures.append(f"{count_changes()} leader changes")
        with report.check():
            check_congestion(report, trips)
        for witness, outcomes in probes.items():
            with report.check():
                check_stayed_ready(report, witness, outcomes, has_congested_quorum=is_everywhere)
        with report.check():
            assert not pushes.errors, f"{len(pushes.errors)} of {len(pushes)} large pushes failed: {pushes.errors[0]}"
        with report.check():
            check_return(cluster, report)
    check_end(cluster, report, load, began)
