"""Loopback ports."""

from __future__ import annotations

import contextlib
import random
import socket

from gotools import Problem

# Below the ports of outgoing connections, so that none takes a port before its server binds it.
UNASSIGNED = range(20000, 32000)


def free_ports(count: int, ports: range | None = None) -> list[int]:
    """Returns the first free ones of `ports`, or random free ports."""
    found = []
    for port in ports or random.sample(UNASSIGNED, 100 * count):
        with socket.socket() as probe, contextlib.suppress(OSError):
            # A small range would run out if ports that only wait for late packets counted as used.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, bool(ports))
            probe.bind(("127.0.0.1", port))
            found.append(port)
        if len(found) == count:
            return found
    raise Problem(f"fewer than {count} free ports on 127.0.0.1 in {ports or UNASSIGNED}")


def free_port(ports: range | None = None) -> int:
    return free_ports(1, ports)[0]


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
