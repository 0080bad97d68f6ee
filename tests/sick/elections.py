"""Cases in which the cluster needs a new leader."""

import contextlib
import statistics
import time

from checks import FAILOVER, check_commands, check_content, check_exits, check_return
from clients import Image, KeepAlive
from faults import dropped_packets, two_way_cut
from kit.images import MANIFEST
from kit.waiting import wait_for
from links import between_all
from load import Load

ROUNDS = 5


@contextlib.contextmanager
def killed(cluster, node, peer):
    node.unit.kill()
    yield
    node.start()


def time_until_write(node, image, began):
    """Polls faster than `wait_for`, because the result is a measurement."""
    while True:
        try:
            node.client.request("PUT", f"/v2/app/manifests/{Image().tag}", 201, image.manifest, {"Content-Type": MANIFEST})
            return time.monotonic() - began
        except AssertionError as error:
            assert time.monotonic() < began + 3 * FAILOVER, f"{node.name} accepts no write: {error}"
            time.sleep(0.02)


def failover(lose, link, cluster, report):
    """Measures the time from the loss of the leader until a follower has acknowledged a write."""
    times = []
    KeepAlive(cluster).push(image := Image())
    with between_all(link, cluster) if link else contextlib.nullcontext():
        for _ in range(ROUNDS):
            leader, follower, _ = cluster.by_role()
            time_until_write(follower, image, time.monotonic())
            with lose(cluster, leader, follower):
                times.append(time_until_write(follower, image, report.log(f"lost {leader.name}")))
            cluster.wait_until_healthy()
    rounds = " ".join(f"{it:.2f}" for it in times)
    report.figures.append(f"median failover {statistics.median(times):.2f} s ({rounds})")
    assert max(times) < FAILOVER, "a failover took too long"
    check_exits(cluster, [])


def killed_leader(link, cluster, report):
    failover(killed, link, cluster, report)


def silent_leader(cluster, report):
    failover(dropped_packets, None, cluster, report)


def leader_without_quorum(cluster, report):
    """Of five nodes, the leader still reaches one. That one must help the other two to elect a leader."""
    with Load(cluster) as load:
        leader, lost, *connected = cluster.by_role()
        with contextlib.ExitStack() as faults:
            faults.enter_context(killed(cluster, lost, leader))
            for node in connected[:2]:
                faults.enter_context(two_way_cut(cluster, leader, node))
            began = report.log(f"lost {lost.name}; the leader {leader.name} reaches only {connected[2].name}")
            wait_for("a leader among the connected voters", lambda: any(it.is_leader() for it in connected), 3 * FAILOVER)
            elected = report.log("elected")
            report.figures.append(f"elected after {elected - began:.1f} s")
            with report.check():
                assert elected - began < FAILOVER, "the election took too long"
            # The old leader can step aside only once it knows of the new one.
            load.observe(load.kinds, elected + FAILOVER, 3)
        with report.check():
            check_return(cluster, report)
    check_commands(report, load, load.kinds, began, grace=elected - began + FAILOVER)
    check_content(cluster, load)
    check_exits(cluster, [])
