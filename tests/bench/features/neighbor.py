"""What the heaviest work of one project does to the pulls and pushes of another."""

import contextlib
import itertools
import json
import math
import os
import re
import secrets
import socket
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

import bystander
from credentials import basic
from features.moving import minio
from features.scanning import COMMON, report_of
from features.web import INDEX
from gotools import Problem
from kit.client import fetched
from kit.waiting import until
from managed import Client, Managed, Settings, authorized, managed, users
from report import Report
from scale import SCALE, scaled
from servers import say
from wire import MANIFEST, Batches, Image, digest_of, manifest, request

PROJECT = USER = "noisy"
OWNER = basic(USER)
REPOSITORY, BLOB_REPOSITORY = f"{PROJECT}/app", f"{PROJECT}/blobs"
# A third project has one repository for this many images, so that the catalog has something to hide.
OTHER, IMAGES_PER_OTHER_REPOSITORY = "other", 10
SHARED_LAYERS = 5
SEEDING_CONNECTIONS = 32
BLOBS, BLOBS_PER_IMAGE = scaled(500), 100
SLOW_UPLOADS, SLOW_BYTES_PER_SECOND, SLOW_CHUNKS_PER_SECOND = 100, 125_000, 4
WEBHOOKS, WEBHOOKS_PER_PROJECT = 500, 10
SCAN_WORKERS = 2
QUERIES_PER_SECOND = 20
GC_RATE = 5000
TIMEOUT_SECONDS = 900

P99_FACTOR_MAX = 4
APPLY_MS_MAX = 20
APPLY_BUCKET = re.compile(r'^roadstead_raft_apply_duration_seconds_bucket\{le="([^"]+)"\} (\d+)', re.MULTILINE)
COLUMNS = {
    "seconds": "Seconds",
    "pull": "Pull p99, ms",
    "pull factor": "Relative to quiet",
    "push": "Push p99, ms",
    "push factor": "Relative to quiet",
    "failures": "Failed",
    "apply": "Longest `apply`, ms",
    "slow steps": "Slow steps",
}


def duration(seconds: float) -> float:
    return max(seconds * min(SCALE, 1), 2)


def project(name: str, owner: str, **fields: object) -> Settings:
    return {"kind": "Project", "name": name, "members": [{"user": owner, "role": "owner"}], **fields}


def write(method: str, path: str, body: bytes, kind: str | None = None) -> tuple[int, bytes]:
    return 1, authorized(request(method, path, body, kind), OWNER) + body


def seed(port: int, count: int) -> None:
    def upload(repository: str, blob: bytes) -> tuple[int, bytes]:
        return write("POST", f"/v2/{repository}/blobs/uploads/?digest={digest_of(blob)}", blob)

    def put(repository: str, number: int, layers: list[tuple[str, int]]) -> tuple[int, bytes]:
        body = manifest(base.config_digest, len(base.config), layers, str(number))
        return write("PUT", f"/v2/{repository}/manifests/build-{number}", body, MANIFEST)

    base, index = Image("base"), json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": []}).encode()
    shared, garbage = ([os.urandom(1024) for _ in range(it)] for it in (SHARED_LAYERS, BLOBS))
    layers, blobs = ([(digest_of(blob), len(blob)) for blob in it] for it in (shared, garbage))
    others = range(count // IMAGES_PER_OTHER_REPOSITORY)
    # Concurrent first requests would each check the password.
    with Client(port, OWNER) as client:
        client.get("/v2/")
    with contextlib.closing(Batches(port, SEEDING_CONNECTIONS)) as batches:
        batches.send(upload(REPOSITORY, it) for it in [base.config, *shared])
        batches.send(upload(BLOB_REPOSITORY, it) for it in [base.config, *garbage])
        batches.send(put(BLOB_REPOSITORY, it, blobs[it : it + BLOBS_PER_IMAGE]) for it in range(0, BLOBS, BLOBS_PER_IMAGE))
        batches.send(write("PUT", f"/v2/{OTHER}/app-{it}/manifests/v1", index, INDEX) for it in others)
        batches.send(put(REPOSITORY, it, layers) for it in range(count))


def apply_steps(nodes: Managed) -> Counter[tuple[float, float]]:
    """The steps of all nodes so far, by the bounds of their bucket in milliseconds."""
    steps: Counter[tuple[float, float]] = Counter()
    for node in nodes.nodes:
        buckets = sorted((float(bound) * 1000, int(total)) for bound, total in APPLY_BUCKET.findall(fetched(node.debug, "/metrics")))
        for (lower, below), (upper, total) in zip([(0.0, 0), *buckets], buckets, strict=False):
            steps[lower, upper] += total - below
    return steps


class Activities:
    """The work of the first project. Each activity leaves the state that the next one needs."""

    def __init__(self, report: Report, nodes: Managed, count: int) -> None:
        self.report, self.nodes, self.count = report, nodes, count
        self.port = nodes.leader().port
        self.bystander = bystander.Bystander(nodes.clients_at())
        self.baseline: dict[str, float] = {}

    @contextlib.contextmanager
    def measuring(self, name: str) -> Iterator[list[str]]:
        """Records a row for the block, which may add details to its progress message. The first row is the baseline."""
        details: list[str] = []
        before = apply_steps(self.nodes)
        with self.bystander.working() as (pulls, pushes):
            started = time.monotonic()
            yield details
            seconds = time.monotonic() - started
        what, failures = f"{self.count:,} images, {name}", len(pulls.failures + pushes.failures)
        cells = {"seconds": f"{seconds:.1f}", "failures": str(failures)}
        for kind, p99 in (("pull", pulls.p99()), ("push", pushes.p99())):
            cells[kind] = f"{p99 * 1000:,.1f}"
            if kind in self.baseline:
                cells[f"{kind} factor"] = f"{p99 / self.baseline[kind]:.1f}"
                self.report.at_most(f"{what}: {kind} p99 relative to quiet", p99 / self.baseline[kind], P99_FACTOR_MAX)
            self.baseline.setdefault(kind, p99)
        if failures:
            self.report.at_most(f"{what}: failed pulls and pushes", failures, 0)
        if steps := apply_steps(self.nodes) - before:
            lower, upper = max(steps)
            cells["apply"] = f"{lower:g} to {upper:g}" if upper < math.inf else f"over {lower:g}"
            cells["slow steps"] = f"{sum(it for (_, bound), it in steps.items() if bound > APPLY_MS_MAX):,}"
            self.report.at_most(f"{what}: longest apply step, upper bound in ms", upper, APPLY_MS_MAX)
        self.report.row(name, cells, "{}")
        say(f"{', '.join([name, *details])}: {seconds:.0f} s, pull p99 {cells['pull']} ms, push p99 {cells['push']} ms")

    def quiet(self) -> None:
        with self.measuring("quiet"):
            time.sleep(duration(20))

    def rescan(self, secret: str, seconds: float) -> None:
        def work(database: int, deadline: float, scanned: set[str]) -> None:
            with Client(self.port, f"Bearer {secret}") as client:

                def call(method: str, operation: str, body: bytes = b"", **arguments: object) -> bytes:
                    response = client.ask(request(method, f"/api/v1/scanner/{operation}?{urlencode(arguments)}", body), body)
                    if response.status >= 300:
                        raise Problem(f"{operation} failed with {response.status}: {response.body!r}")
                    return response.body

                while time.monotonic() < deadline and len(scanned) < self.count:
                    leased = call("POST", "jobs", scanner="trivy", database=database, lease_ms=60_000, accepts_retry="true")
                    if job := json.loads(leased)["job"]:
                        body, lease = report_of(job["digest"]), {it: job[it] for it in ("repository", "digest", "lease")}
                        call("PUT", "report", body, report_bytes=len(body), **lease)
                        if job["repository"] == REPOSITORY:
                            scanned.add(job["digest"])

        # The first report builds the table of findings.
        report_of("")
        with self.measuring("rescan") as details, ThreadPoolExecutor(SCAN_WORKERS) as pool:
            passes: dict[int, set[str]] = {1: set(), 2: set()}
            for database, scanned in passes.items():
                deadline = time.monotonic() + seconds / len(passes)
                for worker in [pool.submit(work, database, deadline, scanned) for _ in range(SCAN_WORKERS)]:
                    worker.result()
            details.append(f"{len(passes[1]):,} and {len(passes[2]):,} images scanned")

    def repeat(self, name: str, requests: list[tuple[str | None, str]]) -> None:
        """Sends each request in turn, as (authorization, path). Only an anonymous one may be refused."""
        with Client(self.port, None) as client, self.measuring(name) as details:
            deadline, sent = time.monotonic() + duration(8), 0
            while time.monotonic() < deadline:
                for client.authorization, path in requests:
                    due = time.monotonic() + 1 / QUERIES_PER_SECOND
                    client.get(path, 200 if client.authorization else None)
                    time.sleep(max(due - time.monotonic(), 0))
                sent += len(requests)
            details.append(f"{sent} requests")

    def query(self) -> None:
        paths = [
            "/v2/_catalog?n=50",
            "/ui/",
            "/ui/search?q=build-42",
            f"/api/v1/vulnerabilities/search?q={COMMON}",
            f"/api/v1/project-audit?project={PROJECT}",
        ]
        self.repeat("member's queries", [(OWNER, path) for path in paths])

    def upload_slowly(self) -> None:
        size = SLOW_BYTES_PER_SECOND // SLOW_CHUNKS_PER_SECOND
        chunk = b"%x\r\n%s\r\n" % (size, os.urandom(size))
        with Client(self.port, OWNER) as client:
            post = request("POST", f"/v2/{REPOSITORY}/blobs/uploads/")
            locations = [client.ask(post, expect=202).location() for _ in range(SLOW_UPLOADS)]
        with self.measuring(f"{SLOW_UPLOADS} slow uploads") as details, contextlib.ExitStack() as stack:
            unsent, sent, started = {}, 0, time.monotonic()
            for location in locations:
                upload = stack.enter_context(socket.create_connection(("127.0.0.1", self.port)))
                head = f"PATCH {location} HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: chunked\r\n\r\n"
                upload.sendall(authorized(head.encode(), OWNER))
                upload.setblocking(False)
                unsent[upload] = b""
            turns_per_second = SLOW_UPLOADS * SLOW_CHUNKS_PER_SECOND
            for turn, upload in zip(range(int(duration(30) * turns_per_second)), itertools.cycle(list(unsent))):
                time.sleep(max(started + turn / turns_per_second - time.monotonic(), 0))
                # The registry may delay or refuse a slow upload. The progress message shows how much was sent.
                with contextlib.suppress(OSError):
                    data = unsent[upload] or chunk
                    length = upload.send(data)
                    unsent[upload], sent = data[length:], sent + length
            details.append(f"{sent / 1e6:.0f} MB sent")
        with Client(self.port, OWNER) as client:
            for location in locations:
                client.ask(request("DELETE", location))

    def retain_and_restore(self) -> None:
        kept = self.count // 2
        self.nodes.apply(project(PROJECT, USER, policy={"retention": [{"repositories": [REPOSITORY], "keep": {"last": kept}}]}))
        with self.measuring("retention"):
            self.nodes.leader().run("retention", "run")
        run = self.nodes.leader().json("trash", "list", REPOSITORY, "--limit=1")["items"][0]["run"]
        with self.measuring("restore from the trash") as details:
            restored = self.nodes.leader().json("trash", "restore", f"--run={run}")
            details.append(f"{restored['tags']:,} images")
        # Retention also keeps the tags that were pushed at the same time as the last one that it counts.
        if restored["tags"] < self.count - kept - SEEDING_CONNECTIONS:
            raise Problem(f"unexpected restore: {restored}")

    def collect(self) -> None:
        series = 'roadstead_gc_collected_total{kind="objects"}'
        self.nodes.leader().run("gc", "run")
        wanted = self.nodes.metric(series) + BLOBS
        with self.measuring(f"collection of {BLOBS:,} blobs"):
            self.nodes.leader().run("repository", "delete", BLOB_REPOSITORY, "--purge", "--yes")
            until("the blobs are collected", lambda: self.nodes.metric(series) >= wanted, TIMEOUT_SECONDS, max_delay=0.25)

    def delete_and_expire(self) -> None:
        with self.measuring("deletion of the repository"):
            self.nodes.leader().run("repository", "delete", REPOSITORY, "--yes")
        pages = [(OWNER, "/api/v1/trash"), (OWNER, f"/api/v1/trash?repository={REPOSITORY}"), (None, "/api/v1/trash")]
        self.repeat("first pages of the trash", pages)
        self.nodes.sections["gc"]["trash"] = "1s"
        deadline = time.monotonic() + TIMEOUT_SECONDS
        with self.measuring("expiry of the trash"):
            self.nodes.reload()
            while True:
                time.sleep(0.5)
                self.nodes.leader().run("gc", "run")
                if not self.nodes.leader().json("trash", "list", REPOSITORY, "--limit=1")["items"]:
                    break
                if time.monotonic() > deadline:
                    raise Problem(f"the trash did not expire within {TIMEOUT_SECONDS} s")

    def add_webhooks(self, port: int) -> None:
        names = [f"{PROJECT}/hooks-{number}" for number in range(WEBHOOKS // WEBHOOKS_PER_PROJECT)]
        hooks = [
            {"kind": "Webhook", "name": f"{name}+hook-{number}", "url": f"http://127.0.0.1:{port}/events"}
            for name in names
            for number in range(WEBHOOKS_PER_PROJECT)
        ]
        with self.measuring(f"{WEBHOOKS} silent webhooks"):
            self.nodes.apply(*(project(name, USER) for name in names), *hooks)
            time.sleep(duration(8))


def neighbors(report: Report, directory: Path, count: int, size: int, scan_seconds: float) -> None:
    directory = directory / f"neighbor-{size}"
    directory.mkdir()
    report.columns.update(COLUMNS)
    secret = secrets.token_hex(32)
    (directory / "scanner.secret").write_text(secret)
    with minio(directory / "minio") as (bucket, _), socket.create_server(("127.0.0.1", 0)) as receiver:
        receiver_port = receiver.getsockname()[1]
        settings = {
            **users(directory, USER, bystander.USER),
            "storage": {**bucket, "delete": {"enabled": True}, "redirect": {"disable": True}},
            "gc": {"readingdelay": "0s", "rate": GC_RATE},
            "scanning": {"secretfile": str(directory / "scanner.secret")},
            "notifications": {"allow": {"networks": ["127.0.0.1/32"], "ports": [receiver_port]}},
        }
        with managed(directory / "nodes", size, settings) as nodes:
            started = time.monotonic()
            nodes.apply(project(PROJECT, USER), project(OTHER, USER), project(bystander.PROJECT, bystander.USER))
            seed(nodes.leader().port, count)
            nodes.apply(project(OTHER, bystander.USER))
            say(f"pushed {count:,} images in {time.monotonic() - started:.0f} s")
            if not apply_steps(nodes):
                say("this build does not export roadstead_raft_apply_duration_seconds")
                report.lacks(f"{report.part}, longest apply step")
            activities = Activities(report, nodes, count)
            # Writeback and compaction after the pushes would raise the quiet values.
            os.sync()
            time.sleep(duration(3))
            activities.quiet()
            activities.rescan(secret, float(os.environ.get("BENCH_SCAN_SECONDS") or duration(scan_seconds)))
            activities.query()
            activities.upload_slowly()
            activities.retain_and_restore()
            activities.collect()
            activities.delete_and_expire()
            activities.add_webhooks(receiver_port)


def small(report: Report, directory: Path) -> None:
    """One project works on 10,000 images while another pulls and pushes, on three nodes with MinIO."""
    neighbors(report, directory, scaled(10_000), size=3, scan_seconds=16)


def large(report: Report, directory: Path) -> None:
    """The same with 100,000 images, on one node with MinIO."""
    neighbors(report, directory, scaled(100_000), size=1, scan_seconds=60)


PARTS = {"neighbor-10k": small, "neighbor-100k": large}
