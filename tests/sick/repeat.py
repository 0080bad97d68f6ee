"""Repeats actions in the background while a case does something else."""

import contextlib
import threading
import time
from dataclasses import dataclass, field

# Seconds after which the repetitions end, even if the case hangs.
LIMIT = 600


@dataclass
class Outcomes:
    results: list = field(default_factory=list)
    errors: list = field(default_factory=list)

    def __len__(self):
        return len(self.results) + len(self.errors)


@contextlib.contextmanager
def repeating(actions, pause=0):
    """Runs each action in its own thread, at least once. Yields what they return and raise."""
    outcomes, ended, deadline = Outcomes(), threading.Event(), time.monotonic() + LIMIT

    def repeat(action):
        while time.monotonic() < deadline:
            try:
                outcomes.results.append(action())
            except Exception as error:
                outcomes.errors.append(f"{time.strftime('%H:%M:%S', time.gmtime())} {type(error).__name__}: {error}")
            if ended.wait(pause):
                return

    threads = [threading.Thread(target=repeat, args=(action,), daemon=True) for action in actions]
    for thread in threads:
        thread.start()
    try:
        yield outcomes
    finally:
        ended.set()
        for thread in threads:
            thread.join()
