"""The failure of a seed, and waits that fail it."""

from kit.waiting import DEADLINE, Failure, until

__all__ = ["DEADLINE", "Failure", "require", "until"]


def require(condition, message):
    if not condition:
        raise Failure(message)
