"""Slow, lossy and narrow links. Many kernels lack netem, so link.c carries a node's frames instead."""

import contextlib
import subprocess
import sys
from dataclasses import dataclass, replace

from cluster import PEER_PORT
from harness import run

CONNECT = """
import socket, sys, time
began = time.monotonic()
socket.socket().connect((sys.argv[1], int(sys.argv[2])))
print(time.monotonic() - began)
"""


@dataclass(frozen=True)
class Link:
    # Seconds that are added to the round trip.
    round_trip: float = 0
    # The share of the packets that is lost in each direction.
    loss: float = 0
    # Bits per second in each direction, and the seconds of traffic that the queue holds.
    rate: float = 0
    queue: float = 0
    # The TCP port that is affected, or 0 for all traffic.
    port: int = PEER_PORT


@contextlib.contextmanager
def degraded(link, cluster, node, peer=None):
    """Puts the link between the node and the switch. Open connections stay open."""
    inner, outer, bridge = (f"{node.name}-{end}" for end in ("inner", "outer", "link"))
    settings = (link.port, link.round_trip / 2, link.loss, link.rate, link.queue)
    # A real link does not get slower when the machine is busy.
    command = ["nice", "-n", "-20", cluster.home / "link", inner, outer, *map(str, settings)]
    with contextlib.ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        stack.callback(process.kill)
        assert process.stdout.readline(), "the link did not start; it requires /dev/net/tun"
        # If this bridge answered ARP requests, traffic to the proxy and the store would bypass the link.
        run("ip", "link", "add", bridge, "arp", "off", "up", "type", "bridge")
        stack.callback(run, "ip", "link", "delete", bridge)
        for device, master in ((inner, bridge), (outer, "lan"), (node.name, bridge)):
            run("ip", "link", "set", device, "up", "master", master)
        stack.callback(run, "ip", "link", "set", node.name, "master", "lan")
        yield


@contextlib.contextmanager
def between_all(link, cluster):
    """A packet between two nodes passes two links, so each has half of the delay and the loss."""
    half = replace(link, round_trip=link.round_trip / 2, loss=link.loss / 2)
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes:
            stack.enter_context(degraded(half, cluster, node))
        yield


def round_trip(node, peer):
    """Returns the seconds that a TCP handshake from the node to the peer port of its peer takes."""
    return float(node.run(sys.executable, "-ISc", CONNECT, peer.host, PEER_PORT))
