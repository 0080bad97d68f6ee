"""Pulls through the cache."""

import contextlib
import hashlib
import http.client
import json
import random
import shutil
import statistics
import time

from gotools import Problem
from link import Link
from parts import PEER, Rounds, renew_memory
from scale import scaled
from servers import running
from wire import MANIFEST, Connection, Image, digest_of, manifest, request

REPOSITORY = "bench/app"
MIB = 1 << 20
LINK_BYTES_PER_SECOND = 125_000_000
CACHES = ("roadstead", PEER)


@contextlib.contextmanager
def node(directory, **sections):
    settings = "".join(f"{name}: {json.dumps(value)}\n" for name, value in sections.items())
    with running("roadstead", directory, settings=settings) as server:
        yield server
    shutil.rmtree(directory)


def push(server, sizes):
    """Pushes an image with layers of these sizes, and returns the paths that a pull requests."""
    image, layers = Image("cached"), []
    with Connection(server.port) as connection:
        connection.push_blob(REPOSITORY, image.config, image.config_digest)
        for seed, size in enumerate(sizes):
            layer = random.Random(seed).randbytes(min(size, MIB)) * max(size // MIB, 1)
            layers.append((digest_of(layer), len(layer)))
            connection.push_blob(REPOSITORY, layer, layers[-1][0])
        body = manifest(image.config_digest, len(image.config), layers)
        connection.ask(request("PUT", f"/v2/{REPOSITORY}/manifests/v1", body, MANIFEST), body, 201)
    return ["manifests/v1", f"blobs/{image.config_digest}", *(f"blobs/{digest}" for digest, _ in layers)]


def pull(server, paths):
    """Seconds to download the paths and check their digests, as every client does."""
    started, buffer = time.perf_counter(), memoryview(bytearray(MIB))
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=120)) as connection:
        for path in paths:
            connection.request("GET", f"/v2/{REPOSITORY}/{path}", headers={"Accept": MANIFEST})
            response, hasher = connection.getresponse(), hashlib.sha256()
            while length := response.readinto(buffer):
                hasher.update(buffer[:length])
            if response.headers["Docker-Content-Digest"] != f"sha256:{hasher.hexdigest()}":
                raise Problem(f"{path} returned status {response.status} and the wrong content")
    return time.perf_counter() - started


def cached(report, directory):
    """One client pulls and hashes a 30 MiB image of three layers, alternately from a registry and from its warm
    cache, which revalidates the tag each time. Medians of 100 pulls."""
    with node(directory / "upstream") as upstream, node(directory / "cache", proxy={"remoteurl": upstream.url}) as cache:
        paths = push(upstream, [scaled(10 * MIB)] * 3)
        pull(cache, paths)
        rounds = [(pull(upstream, paths), pull(cache, paths)) for _ in range(100)]
    local, hit = map(statistics.median, zip(*rounds, strict=True))
    report.row("local image pull, ms", {"roadstead": local * 1000}, "{:.1f}")
    report.row("cached image pull, ms", {"roadstead": hit * 1000}, "{:.1f}")
    report.at_least("speed of a cached pull, relative to a local one", local / hit, 0.9)


@contextlib.contextmanager
def empty_cache(name, directory, url):
    with running(name, directory, settings=f"proxy:\n  remoteurl: {url}\n") as server:
        yield server
    shutil.rmtree(directory)


def cold(report, directory):
    """One client pulls and hashes a 512 MiB image over loopback, directly and through empty caches that share the
    machine. Medians of three rounds. One more round limits each connection to the upstream to 1 Gbit/s."""
    rounds, limited = Rounds(), {}
    with node(directory / "upstream") as upstream:
        paths = push(upstream, [scaled(512 * MIB)])
        for _ in range(3):
            rounds.add("seconds", "direct", pull(upstream, paths))
            for name in CACHES:
                renew_memory(directory / "cache", 1024 * MIB)
                with empty_cache(name, directory / "cache", upstream.url) as cache:
                    rounds.add("seconds", name, pull(cache, paths))
        with Link(upstream.port, rate=LINK_BYTES_PER_SECOND) as link:
            limited["direct"] = pull(link, paths)
            for name in CACHES:
                renew_memory(directory / "cache", 1024 * MIB)
                with empty_cache(name, directory / "cache", link.url) as cache:
                    limited[name] = pull(cache, paths)
    for where, seconds in (("on loopback", rounds.middle("seconds")), ("at 1 Gbit/s per connection", limited)):
        what = f"first pull through a cache {where}"
        report.row(f"{what}, seconds", seconds, "{:.2f}")
        report.at_most(f"{what}, time relative to a direct one", seconds["roadstead"] / seconds["direct"], 1.2)
        report.at_most(f"{what}, time relative to Distribution", seconds["roadstead"] / seconds[PEER], 1)


PARTS = {"cache-hit": cached, "cache-miss": cold}
