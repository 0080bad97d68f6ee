"""Loopback ports."""

import contextlib
import itertools
import random
import socket

from gotools import Problem

# Below the ports of outgoing connections, so that none takes a port before its server binds it.
UNASSIGNED = range(20000, 32000)
# A port repeats only after all others, so two servers that have not started yet never get the same one.
CANDIDATES = itertools.cycle(random.sample(UNASSIGNED, len(UNASSIGNED)))


def free_port() -> int:
    for port in itertools.islice(CANDIDATES, len(UNASSIGNED)):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise Problem(f"no free port on 127.0.0.1 in {UNASSIGNED}")


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
