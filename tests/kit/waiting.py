"""Polling with a deadline."""

from __future__ import annotations

import time
from collections.abc import Callable

from gotools import Problem

# Seconds. Far above what is normal, even on an overloaded machine: reaching it means that something hangs.
DEADLINE = 120


class Failure(AssertionError, Problem):
    """Fails one test, soak seed or benchmark part."""


def until[Value](
    what: str,
    probe: Callable[[], Value | None],
    seconds: float = DEADLINE,
    ignoring: tuple[type[Exception], ...] = (),
    max_delay: float = 1,
) -> Value:
    """Returns the first true result of `probe`. An exception ends the wait unless it is in `ignoring`."""
    deadline = time.monotonic() + seconds
    delay = min(0.05, max_delay)
    while True:
        try:
            if result := probe():
                return result
            last = repr(result)
        except ignoring as error:
            last = str(error)
        if time.monotonic() >= deadline:
            raise Failure(f"timed out after {seconds} s: {what}; last result: {last}")
        time.sleep(delay)
        delay = min(delay * 1.5, max_delay)


def wait_for[Value](what: str, probe: Callable[[], Value | None], seconds: float = DEADLINE) -> Value:
    """Like `until`, but also retries after a failed assertion or connection."""
    return until(what, probe, seconds, ignoring=(AssertionError, OSError), max_delay=0.3)
