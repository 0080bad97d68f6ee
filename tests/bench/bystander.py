"""A project that pulls and pushes at a fixed rate, and the latency that it sees."""

import contextlib
import gc
import hashlib
import itertools
import math
import multiprocessing
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from multiprocessing.connection import Connection as Pipe
from multiprocessing.sharedctypes import Synchronized

from credentials import basic
from gotools import Problem
from managed import Client
from servers import say
from wire import MANIFEST, Image, manifest, request

PROJECT = USER = "quiet"
PULLS_PER_SECOND = 50
PUSHES_PER_SECOND = 2
# Connections for pulls, and as many for pushes.
LANES = 3
PULLED_IMAGES = 10
LAYER_BYTES = 1 << 20
# How long the clients may need for the requests that are overdue when an activity ends.
DRAIN_SECONDS = 180

Work = Callable[[Client, int], None]


@dataclass
class Latencies:
    """The seconds of every request, including those that failed."""

    seconds: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def p99(self) -> float:
        """The nearest rank, which is the maximum of fewer than 100 samples."""
        return sorted(self.seconds)[math.ceil(0.99 * len(self.seconds)) - 1]


def run_lane(port: int, work: Work, first: float, interval: float, end: Synchronized, results: Pipe) -> None:
    """Sends every request that is due before `end`, however late."""
    gc.disable()
    latencies, client = Latencies(), None
    for number in itertools.count():
        due = first + number * interval
        time.sleep(max(due - time.monotonic(), 0))
        if due > end.value:
            break
        try:
            client = client or Client(port, basic(USER))
            work(client, number)
        except (Problem, OSError) as problem:
            latencies.failures.append(str(problem))
            if client:
                client.socket.close()
            client = None
        latencies.seconds.append(time.monotonic() - due)
    results.send(latencies)


class Bystander:
    def __init__(self, ports: list[int]) -> None:
        self._ports = ports
        self._paths = []
        # Layers differ only in their last bytes, so that the client hashes little.
        self._prefix = os.urandom(LAYER_BYTES - 32)
        self._hasher = hashlib.sha256(self._prefix)
        with Client(ports[0], basic(USER)) as client:
            for number in range(PULLED_IMAGES):
                client.push_image(f"{PROJECT}/pulled", f"v{number}", image := Image(f"pulled-{number}"))
                self._paths += [f"manifests/v{number}", f"blobs/{image.layer_digest}"]
        # This fills each node's caches of passwords and blobs.
        for port in ports:
            with Client(port, basic(USER)) as client:
                for number in range(len(self._paths)):
                    self._pull(client, number)
                self._push(client, 0)

    def _pull(self, client: Client, number: int) -> None:
        client.get(f"/v2/{PROJECT}/pulled/{self._paths[number % len(self._paths)]}")

    def _push(self, client: Client, _number: int) -> None:
        repository, name, hasher = f"{PROJECT}/pushed", os.urandom(16).hex(), self._hasher.copy()
        hasher.update(name.encode())
        image, digest = Image(name), f"sha256:{hasher.hexdigest()}"
        client.push_blob(repository, self._prefix + name.encode(), digest)
        client.push_blob(repository, image.config, image.config_digest)
        body = manifest(image.config_digest, len(image.config), [(digest, LAYER_BYTES)])
        client.ask(request("PUT", f"/v2/{repository}/manifests/{name}", body, MANIFEST), body, 201)

    @contextlib.contextmanager
    def working(self) -> Iterator[tuple[Latencies, Latencies]]:
        """Pulls and pushes during the block. The latencies of both are complete after it."""
        fork = multiprocessing.get_context("fork")
        pulls, pushes, lanes = Latencies(), Latencies(), []
        end, start = fork.Value("d", math.inf), time.monotonic() + 0.5
        try:
            for total, work, rate in ((pulls, self._pull, PULLS_PER_SECOND), (pushes, self._push, PUSHES_PER_SECOND)):
                for lane in range(LANES):
                    receiver, sender = fork.Pipe(duplex=False)
                    arguments = (self._ports[lane % len(self._ports)], work, start + lane / rate, LANES / rate, end, sender)
                    process = fork.Process(target=run_lane, args=arguments, daemon=True)
                    process.start()
                    lanes.append((total, process, receiver))
            time.sleep(max(start - time.monotonic(), 0))
            yield pulls, pushes
            end.value = time.monotonic()
            for total, _, receiver in lanes:
                if not receiver.poll(max(end.value + DRAIN_SECONDS - time.monotonic(), 0)):
                    raise Problem(f"the second project's requests did not finish within {DRAIN_SECONDS} s")
                latencies = receiver.recv()
                total.seconds += latencies.seconds
                total.failures += latencies.failures
        finally:
            for _, process, _ in lanes:
                process.kill()
                process.join()
        if failures := pulls.failures + pushes.failures:
            say(f"{len(failures)} pulls and pushes failed, such as: {failures[0]}")
