"""Runs client commands through HAProxy in the background, and records their outcomes."""

import math
import threading
import time
from dataclasses import dataclass
from functools import partial

from clients import TIMEOUT, Crane, Image, KeepAlive, Skopeo
from cluster import PROXY
from kit.waiting import DEADLINE, wait_for

# Seconds between the starts of two commands. The kinds of command take turns.
INTERVAL = 0.3
# A command that hangs must not keep new ones from starting, but a slow machine needs a limit for each kind.
CONCURRENCY = 4


@dataclass
class Command:
    kind: str
    started: float
    ended: float = math.inf
    error: str = ""


class Load:
    def __init__(self, cluster, cached_by=None, timeout=TIMEOUT):
        """Clients pull the latest image, or with `cached_by`, one in every blob cache by "tag" or by "digest"."""
        self.commands, self.acknowledged = [], []
        self._cached_by, self._timeout = cached_by, timeout
        self._actions = {"admin": partial(cluster.remote, "repository", "list", f"--context={PROXY}:5056", timeout=timeout)}
        for client in (Crane(cluster, timeout), Skopeo(cluster, timeout), KeepAlive(cluster)):
            self._actions[f"{client.name} push"] = partial(self._push, client)
            self._actions[f"{client.name} pull"] = partial(self._pull, client)
        self.kinds = list(self._actions)
        self.pulls = [kind for kind in self.kinds if kind.endswith("pull")]
        # Every command must work before the fault. This also opens the keep-alive connection.
        self.run_each()
        if cached_by:
            cluster.nodes[0].admin("cache", "warm", self.acknowledged[0].name())
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._schedule, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stopped.set()
        self._thread.join()
        self._finish(self.commands)

    def run_each(self):
        """Runs one command of each kind, which must succeed."""
        for action in self._actions.values():
            action()

    def _push(self, client):
        client.push(image := Image())
        self.acknowledged.append(image)

    def _pull(self, client):
        client.pull(self.acknowledged[0 if self._cached_by else -1], self._cached_by or "tag")

    def _schedule(self):
        turn = 0
        while not self._stopped.wait(INTERVAL):
            kind, turn = self.kinds[turn % len(self.kinds)], turn + 1
            if sum(it.kind == kind and it.ended == math.inf for it in self.commands) < CONCURRENCY:
                self.commands.append(command := Command(kind, time.monotonic()))
                threading.Thread(target=self._run, args=(command,), daemon=True).start()

    def _run(self, command):
        try:
            self._actions[command.kind]()
        except Exception as error:
            command.error = " ".join(f"{type(error).__name__}: {error}".split())
        command.ended = time.monotonic()

    def _finish(self, commands):
        wait_for("the commands to end", lambda: all(it.ended < math.inf for it in commands), self._timeout + DEADLINE)

    def observe(self, kinds, since, count):
        """Waits until `count` commands of each kind have started after `since`, and for their outcomes."""

        def started():
            commands = [it for it in self.commands if it.started >= since and it.kind in kinds]
            return all(sum(it.kind == kind for it in commands) >= count for kind in kinds) and commands

        self._finish(wait_for("new commands", started))
