"""The CPU time, commits and memory of single operations: on a follower, on S3 and over HTTP/2."""

import contextlib
import hashlib
import os
import shutil
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import credentials
import encrypted
from authenticated import token
from features.mirror import node
from features.moving import minio
from features.projects import project
from gotools import Problem
from layers import REPOSITORY, Layer
from managed import Client, Managed, Settings, managed, users
from parts import GIB, MIB, PEER, Rounds, hashing, settled, wrk
from report import Report
from scale import SCALE, scaled
from servers import Measured, all_running, apart, program, ran, say
from wire import Connection, Image, digest_of, request

ROUNDS = 3 if SCALE >= 1 else 1
LAYER_MIB = max(int(512 * SCALE), 24)
# Whether the connection to the store is encrypted, the hashes of each byte, and the name in the report.
TRANSPORTS = ((False, 2, "S3"), (True, 1, "S3 with TLS"))
UPLOADS, UPLOAD_MIB = 200, max(int(12 * SCALE), 1)
# The memory of a node according to docs/guides/cluster.md#memory.
SIZING_MIB = 512


@contextlib.contextmanager
def on_minio(directory: Path, is_encrypted: bool = False, **settings: Settings) -> Iterator[Managed]:
    """One node on a new MinIO server, without redirects."""
    directory.mkdir()
    try:
        with minio(directory / "minio", is_encrypted) as (bucket, _):
            with managed(directory / "nodes", 1, {"storage": {**bucket, "redirect": {"disable": True}}, **settings}) as nodes:
                yield nodes
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def cpu_per_gib(server: Measured, size: int, work: Callable[..., object], *arguments: object) -> float:
    """Includes what the server does after its response, until it uses less than 5% of a core."""
    before = server.cpu()
    work(*arguments)
    for _ in range(120):
        last = server.cpu()
        time.sleep(0.5)
        if server.cpu() - last < 0.025:
            break
    return (server.cpu() - before) * GIB / size


def judge_with_hashing(report: Report, what: str, rounds: list[float], hashes: int, bound: float) -> None:
    """Records the CPU time of work that must hash its content. `bound` is the target for the rest of the work."""
    cpu, content = statistics.median(rounds), os.urandom(MIB) * 64
    alone = statistics.median(hashing(content) for _ in range(ROUNDS))
    report.row(f"{what}, CPU seconds per GiB", {"roadstead": cpu, "SHA-256 alone": alone}, "{:.2f}")
    beyond = "one hash" if hashes == 1 else "two hashes"
    report.row_at_most(f"{what}, CPU seconds per GiB beyond {beyond}", cpu - hashes * alone, "{:.2f}", bound)


def follower(report: Report, directory: Path) -> None:
    """`wrk` requests a manifest by tag from a follower, on 16 connections. One cluster of three nodes has no
    authentication. In the other, the client has a registry token, and only a project gives it access. The CPU time is
    that of all three nodes, beside that of a single node; medians of five alternating rounds of 3 s."""
    rounds: dict[Managed, list[float]] = {}
    with (
        managed(directory / "single", 1, {}) as single,
        managed(directory / "open", 3, {}) as plain,
        managed(directory / "guarded", 3, users(directory, credentials.USER)) as guarded,
    ):
        guarded.apply({**project("bench"), "members": [{"user": credentials.USER, "role": "owner"}]})
        for nodes, password in ((single, None), (plain, None), (guarded, credentials.BASIC)):
            with Client(nodes.clients_at()[0], password) as client:
                client.push_image("bench/app", "v1", Image("manifest"))
        guarded.apply(project("bench"))
        for _ in range(5 if SCALE >= 1 else 1):
            for nodes in (single, plain, guarded):
                server = nodes.nodes[(nodes.nodes.index(nodes.leader()) + 1) % len(nodes.nodes)]
                bearer = token(server, credentials.BASIC) if nodes is guarded else None
                before = nodes.cpu()
                _, count = wrk(f"http://127.0.0.1:{server.port}/v2/bench/app/manifests/v1", authorization=bearer)
                rounds.setdefault(nodes, []).append((nodes.cpu() - before) * 1e6 / count)
    alone, without, with_token = map(statistics.median, rounds.values())
    report.row("manifest GET on a follower, CPU microseconds", {"roadstead": without, "single node": alone}, "{:.0f}")
    report.row_at_most("manifest GET on a follower, CPU relative to a single node", without / alone, "{:.2f}", 2)
    report.row("manifest GET on a follower with a token and a project, CPU microseconds", {"roadstead": with_token}, "{:.0f}")
    report.row_at_most("manifest GET on a follower with a token, CPU relative to none", with_token / without, "{:.2f}", 1.15)


def commits(report: Report, directory: Path) -> None:
    """The growth of the Raft log while one client pushes 200 small images to a node on MinIO, by POST, PATCH and PUT.
    Each has a new config, layer and manifest. Background commits count, and the mean is rounded to one decimal."""
    count = scaled(200)
    with on_minio(directory / "commits") as nodes, Connection(nodes.clients_at()[0]) as connection:

        def log_index() -> float:
            return nodes.metric("roadstead_raft_last_log_index")

        connection.push_image("bench/app", "first", Image("first"))
        before = settled(log_index)
        for number in range(count):
            connection.push_image("bench/app", f"v{number}", Image(str(number)))
        each = (settled(log_index) - before) / count
    report.row_at_most("commits for a small image on S3", round(each, 1), "{:.1f}", 5)


def store_push(report: Report, directory: Path) -> None:
    """One client pushes a new 512 MiB layer to a node on MinIO, by POST, PATCH and PUT. The median of three rounds."""
    for is_encrypted, hashes, store in TRANSPORTS:
        with on_minio(directory / "push", is_encrypted) as nodes:
            server = nodes.nodes[0]
            layers = (Layer(LAYER_MIB) for _ in range(ROUNDS))
            rounds = [cpu_per_gib(server, layer.size, layer.push, server) for layer in layers]
        judge_with_hashing(report, f"large push to {store}", rounds, hashes, 3)


def first_pull(report: Report, directory: Path) -> None:
    """One client pushes a new layer to the filesystem driver and pulls it immediately. The client and the server are
    pinned to one core each. Medians of nine alternating rounds."""
    with all_running(("roadstead", PEER, "zot"), directory) as servers, apart(*servers):
        for mib in (10, scaled(200)):
            rounds = Rounds()
            for _ in range(ROUNDS * ROUNDS):
                layer = Layer(mib)
                for server in servers:
                    layer.push(server)
                    rounds.add("pull", server.name, layer.pull(server) * 1e3)
            what, times = f"first pull of {mib} MiB after its push", rounds.middle("pull")
            report.row(f"{what}, milliseconds", times, "{:.1f}")
            report.at_most(f"{what}, time relative to the fastest peer", times["roadstead"] / min(times[PEER], times["zot"]), 1)


def push_with_curl(server: Measured, version: str, file: Path, digest: str) -> None:
    origin = f"https://127.0.0.1:{server.port}"

    def send(method: str, url: str, *options: object) -> str:
        command = [program("curl"), "-fsS", "--noproxy", "*", "--cacert", server.ca, f"--http{version}"]
        command += ["--tls13-ciphers", "TLS_AES_128_GCM_SHA256", "-H", "Content-Type: application/octet-stream"]
        used, location = ran([*command, "-X", method, *options, "-w", "%{http_version} %header{location}", url]).split()
        if used != version:
            raise Problem(f"curl used HTTP/{used} instead of HTTP/{version}")
        return origin + location.removeprefix(origin)

    location = send("PATCH", send("POST", f"{origin}{REPOSITORY}/blobs/uploads/"), "-T", file)
    send("PUT", f"{location}{'&' if '?' in location else '?'}digest={digest}")


def http2(report: Report, directory: Path) -> None:
    """`curl` pushes a new 512 MiB layer to the filesystem driver, and gets a 100 MiB blob ten times. It alternates
    between HTTP/1.1 and HTTP/2, both with TLS 1.3. Medians of three rounds. For the GETs, the client and the server
    are pinned to one core each."""
    root, versions = directory / "http2", ("1.1", "2")
    pushes: dict[str, list[float]] = {version: [] for version in versions}
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        server, file = encrypted.tls_server("roadstead", root), root / "layer"
        stack.callback(server.stop)

        def new_file(mib: int) -> str:
            file.write_bytes(content := os.urandom(MIB) * mib)
            return digest_of(content)

        for version in versions * ROUNDS:
            digest = new_file(LAYER_MIB)
            pushes[version].append(cpu_per_gib(server, LAYER_MIB * MIB, push_with_curl, server, version, file, digest))
        push_with_curl(server, "1.1", file, digest := new_file(encrypted.BLOB_MIB))
        server.get(path := f"{REPOSITORY}/blobs/{digest}", 1)
        with apart(server):
            gets = [[encrypted.measure(server, path, version)[0] for version in versions] for _ in range(ROUNDS)]
    report.row("large push over HTTP/1.1, CPU seconds per GiB", {"roadstead": statistics.median(pushes["1.1"])}, "{:.2f}")
    judge_with_hashing(report, "large push over HTTP/2", pushes["2"], 1, 2.75)
    old, new = map(statistics.median, zip(*gets, strict=True))
    report.row("blob GET over HTTP/1.1, CPU seconds per GiB", {"roadstead": old}, "{:.2f}")
    report.row("blob GET over HTTP/2, CPU seconds per GiB", {"roadstead": new}, "{:.2f}")
    report.row_at_most("blob GET over HTTP/2, CPU relative to HTTP/1.1", new / old, "{:.2f}", 1.25)


def store_cache(report: Report, directory: Path) -> None:
    """One client pulls a new 512 MiB layer twice through a pull-through cache on MinIO, which has a blob cache and no
    redirects. The CPU time is that of the cache's node, until it is idle again. Medians of three rounds."""
    layers, second = [Layer(LAYER_MIB) for _ in range(ROUNDS)], []
    with node(directory / "upstream") as upstream:
        for layer in layers:
            layer.push(upstream)
        for is_encrypted, hashes, store in TRANSPORTS:
            with on_minio(directory / "cache", is_encrypted, proxy={"remoteurl": upstream.url}) as nodes:
                server, first = nodes.nodes[0], []
                for layer in layers:
                    for rounds in (first, second):
                        rounds.append(cpu_per_gib(server, layer.size, layer.pull, server))
            judge_with_hashing(report, f"first pull through a cache on {store}", first, hashes, 4)
    report.row_at_most("second pull through a cache on S3, CPU seconds per GiB", statistics.median(second), "{:.2f}", 0.5)


def store_uploads(report: Report, directory: Path) -> None:
    """200 clients each push a new 12 MiB blob to a new node on MinIO, all at the same time and without retries. Each
    blob is larger than one part. The target is the memory that the [sizing guide](guides/cluster.md#memory) specifies."""
    prefix, barrier = os.urandom(MIB) * UPLOAD_MIB, threading.Barrier(UPLOADS, timeout=120)
    hashed = hashlib.sha256(prefix)

    def push(number: int) -> str:
        """Returns the error, if any."""
        suffix, hasher = b"%016d" % number, hashed.copy()
        hasher.update(suffix)
        with Connection(server.port) as connection:
            location = connection.ask(request("POST", f"{REPOSITORY}/blobs/uploads/"), expect=202).location()
            head = request("PATCH", location, range(len(prefix) + len(suffix)), "application/octet-stream")
            barrier.wait()
            try:
                for data in (head, prefix, suffix):
                    connection.socket.sendall(data)
                location = connection.answer(head, expect=202).location()
                location += f"{'&' if '?' in location else '?'}digest=sha256:{hasher.hexdigest()}"
                connection.ask(request("PUT", location), expect=201)
            except (Problem, OSError) as problem:
                return repr(problem)
        return ""

    with on_minio(directory / "uploads") as nodes, ThreadPoolExecutor(UPLOADS) as pool:
        server = nodes.nodes[0]
        errors = [error for error in pool.map(push, range(UPLOADS)) if error]
        peak = server.memory("VmHWM") * 1e6 / MIB
    if errors:
        say(f"an upload failed: {errors[0]}")
    report.row_at_most(f"{UPLOADS} concurrent uploads to S3, peak memory, MiB", peak, "{:.0f}", SIZING_MIB)
    report.row_at_most(f"{UPLOADS} concurrent uploads to S3, failures", len(errors), "{}", 0)


PARTS = {
    "follower-token": follower,
    "s3-commits": commits,
    "s3-push": store_push,
    "first-pull": first_pull,
    "http2": http2,
    "s3-cache": store_cache,
    "s3-uploads": store_uploads,
}
