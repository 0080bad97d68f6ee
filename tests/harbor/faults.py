"""Faults that a test injects into the mock. Each pattern is a regular expression, searched in path and query."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from messages import Request, Response

# As a status, closes the connection without a response.
DROP = 0
FOREVER = 1 << 62
TIMEOUT = 60


@dataclass
class Trigger:
    pattern: str
    skip: int
    remaining: int
    action: Callable[[], object]
    fired: int = 0

    def end(self) -> None:
        self.remaining = 0


@dataclass
class Stall:
    """A response that stops after half of its body."""

    reached: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)
    is_cut: bool = False

    def wait(self) -> None:
        assert self.reached.wait(TIMEOUT), "no request reached the stall"

    def release(self) -> None:
        """Sends the rest. Later responses do not stall."""
        self.released.set()

    def cut(self) -> None:
        """Closes the connection instead of sending the rest."""
        self.is_cut = True
        self.released.set()


@dataclass
class Throttle:
    bytes_per_second: int


class Faults:
    """`skip` lets that many matching requests pass first."""

    def __init__(self) -> None:
        self._triggers: list[Trigger] = []
        self._stalls: list[Stall] = []

    def outage(self, requests: int = FOREVER, pattern: str = "", status: int = 503, skip: int = 0) -> Trigger:
        """Fails requests as a proxy in front of Harbor does, with an HTML body."""
        response = Response(status, f"<html><body>{status}</body></html>".encode(), {"Content-Type": "text/html"})
        return self._add(Trigger(pattern, skip, requests, lambda: response))

    def replace(self, pattern: str, response: Response, skip: int = 0, times: int = FOREVER) -> Trigger:
        return self._add(Trigger(pattern, skip, times, lambda: response))

    def before(self, pattern: str, action: Callable[[], object], skip: int = 0, times: int = 1) -> Trigger:
        """Calls `action` before the response is built, for example to push between two pages."""

        def call() -> None:
            action()

        return self._add(Trigger(pattern, skip, times, call))

    def stall(self, pattern: str, skip: int = 0, times: int = FOREVER) -> Stall:
        stall = Stall()
        self._stalls.append(stall)
        self._add(Trigger(pattern, skip, times, lambda: None if stall.released.is_set() else stall))
        return stall

    def throttle(self, pattern: str, bytes_per_second: int) -> Trigger:
        return self._add(Trigger(pattern, 0, FOREVER, lambda: Throttle(bytes_per_second)))

    def clear(self) -> None:
        self._triggers = []
        for stall in self._stalls:
            stall.release()

    def fire(self, request: Request) -> object:
        """Runs the matching triggers until one returns a Response, Stall or Throttle."""
        for trigger in self._triggers:
            if trigger.remaining and re.search(trigger.pattern, request.target):
                if trigger.skip:
                    trigger.skip -= 1
                    continue
                trigger.remaining -= 1
                trigger.fired += 1
                if effect := trigger.action():
                    return effect
        return None

    def _add(self, trigger: Trigger) -> Trigger:
        self._triggers.append(trigger)
        return trigger
