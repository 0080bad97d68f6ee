"""The failure of a seed, and waits that fail it."""

import time

# Far above what is normal, even on an overloaded machine: reaching it means that something hangs.
DEADLINE = 120


class Failure(Exception):
    """The registry broke a promise."""


def require(condition, message):
    if not condition:
        raise Failure(message)


def until(what, probe, seconds=DEADLINE):
    """Returns the first true result of `probe`."""
    deadline, delay = time.monotonic() + seconds, 0.05
    while not (result := probe()):
        require(time.monotonic() < deadline, f"timed out after {seconds} s waiting until {what}")
        time.sleep(delay)
        delay = min(delay * 1.5, 1)
    return result
