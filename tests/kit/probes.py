"""Asks servers on loopback whether they are ready, and which of them leads."""

from __future__ import annotations

import contextlib
import http.client
from collections.abc import Callable, Collection

from gotools import Problem

from kit.waiting import until

LEADS = "\nroadstead_raft_is_leader 1\n"
UNAVAILABLE = (OSError, http.client.HTTPException, Problem)


def fetched(port: int, path: str, body: str | None = None, timeout: float = 30) -> str:
    """Returns the response to GET, or to POST with a body. Its status must be 200."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)) as connection:
        connection.request("GET" if body is None else "POST", path, body)
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
    if response.status != 200:
        raise Problem(f"{response.status} for {path} on port {port}: {text[:300]}")
    return text


def responds(port: int, path: str) -> bool:
    with contextlib.suppress(*UNAVAILABLE):
        fetched(port, path, timeout=5)
        return True
    return False


def leader[Value](nodes: Collection[Value], leads: Callable[[Value], bool]) -> Value:
    """Waits until a node leads, and returns it. Skips nodes that do not respond."""

    def find() -> list[Value]:
        for node in nodes:
            with contextlib.suppress(*UNAVAILABLE):
                if leads(node):
                    return [node]
        return []

    return until("a node leads", find, 60, max_delay=0.02)[0]
