"""A backlog of unreferenced blobs, which Roadstead collects while it serves and Distribution while it is stopped."""

import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import condatools
from collecting import REPOSITORIES, SIZE, UNTHROTTLED, collecting, leave_garbage
from features.importing import write
from features.moving import RCLONE, minio
from gotools import Problem
from report import Report
from scale import scaled
from servers import distribution, ran
from wire import Connection, Image, digest_of, request

DEFAULT_RATE = 500
# The default rate would take minutes for the whole backlog, so it gets a sample.
SAMPLE = scaled(2_000)
PULL_INTERVAL = 0.02
TIMEOUT_SECONDS = 1800


def collect(directory: Path, count: int, rate: int, driver: str | None) -> tuple[float, float]:
    """Returns the blobs collected per second, and the seconds of the slowest pull meanwhile."""
    with collecting(directory, rate, driver=driver) as registry, Connection(registry.port) as connection:
        connection.push_image("bench/app", "v1", Image("pulled"))
    _, objects = leave_garbage(directory, count, driver)
    os.sync()
    with collecting(directory, rate, driver=driver) as registry, Connection(registry.port) as connection:
        started, slowest = time.monotonic(), 0.0
        while registry.collected()[1] < objects:
            if time.monotonic() - started > TIMEOUT_SECONDS:
                raise Problem(f"the backlog was not collected within {TIMEOUT_SECONDS} s")
            for _ in range(10):
                sent = time.monotonic()
                connection.ask(request("GET", "/v2/bench/app/manifests/v1"), expect=200)
                slowest = max(slowest, time.monotonic() - sent)
                time.sleep(PULL_INTERVAL)
        return objects / (time.monotonic() - started), slowest


def write_unreferenced(tree: Path, count: int) -> None:
    """Writes what Distribution has after the same pushes, and the deletion of one manifest in each repository."""
    root = tree / "docker/registry/v2"
    for number in range(REPOSITORIES):
        write(f"{root}/repositories/dead/r{number}/_manifests/revisions/.keep", b"")
    for number in range(count):
        content = os.urandom(SIZE)
        digest = digest_of(content)
        encoded = digest.removeprefix("sha256:")
        write(f"{root}/blobs/sha256/{encoded[:2]}/{encoded}/data", content)
        write(f"{root}/repositories/dead/r{number % REPOSITORIES}/_layers/sha256/{encoded}/link", digest.encode())


def collect_offline(directory: Path, count: int, driver: str) -> float:
    """Returns the seconds of Distribution's `garbage-collect`."""
    config, log = directory / "collect.yml", directory / "collect.log"
    config.write_text(f"version: 0.1\nlog:\n  level: error\nstorage:\n{driver}\n")
    os.sync()
    with log.open("wb") as output:
        started = time.monotonic()
        status = subprocess.run([*distribution(), "garbage-collect", config], stdout=output, stderr=output, check=False)
        seconds = time.monotonic() - started
    printed = log.read_text()
    if status.returncode or f", {count} blobs and 0 manifests eligible for deletion" not in printed:
        raise Problem(f"Distribution did not collect {count} blobs: {printed[-500:]}")
    return seconds


def compare(report: Report, directory: Path, store: str, count: int, offline: float, driver: str | None = None) -> None:
    default, _ = collect(directory / "roadstead", SAMPLE, DEFAULT_RATE, driver)
    full, slowest = collect(directory / "roadstead", count, UNTHROTTLED, driver)
    what = f"{count:,} blobs {store}"
    report.row(f"{what}, seconds", {"roadstead": count / full, "distribution3": offline}, "{:.1f}")
    report.row(f"{what}, slowest pull meanwhile, milliseconds", {"roadstead": slowest * 1e3}, "{:.0f}")
    report.row(f"blobs per second {store} with default settings", {"roadstead": default}, "{:.0f}")
    report.at_most(f"{what}, time relative to Distribution", count / full / offline, 1)


def on_directory(report: Report, directory: Path) -> None:
    directory, count = directory / "backlog", scaled(100_000)
    write_unreferenced(directory / "tree", count)
    offline = collect_offline(directory, count, f"  filesystem:\n    rootdirectory: {directory / 'tree'}")
    compare(report, directory, "in a directory", count, offline)
    shutil.rmtree(directory)


def on_minio(report: Report, directory: Path) -> None:
    directory, count = directory / "backlog-minio", scaled(int(os.environ.get("BENCH_MINIO_BLOBS", "100000")))
    write_unreferenced(directory / "tree", count)
    with minio(directory / "minio") as (bucket, remote):
        options = ["--transfers=16", "--no-check-dest", "--s3-no-head", "--config=/dev/null"]
        ran([condatools.installed(RCLONE), "copy", *options, directory / "tree", remote])
        theirs = {**bucket["s3"], "rootdirectory": "/" + remote.rpartition("/")[2]}
        offline = collect_offline(directory, count, f"  s3: {json.dumps(theirs)}")
        ours = f"  s3: {json.dumps(bucket['s3'])}\n  redirect:\n    disable: true"
        compare(report, directory, "on MinIO", count, offline, ours)
    shutil.rmtree(directory)
