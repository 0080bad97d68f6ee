"""The copy of a move between stores, beside rclone and at ten times the objects."""

import contextlib
import json
import os
import sys
import time
from pathlib import Path

import condatools
from gotools import Problem
from scale import scaled
from servers import ran, running
from wire import Batches, digest_of, request

sys.path.append(str(Path(__file__).resolve().parents[2] / "stores"))
import s3_servers
import server as store_server
import tls

RCLONE = "rclone=1.73.3"
# As many as the move uses.
TRANSFERS = 16


@contextlib.contextmanager
def minio(directory, is_encrypted=False):
    """Yields the settings of a new bucket, for Roadstead and for rclone. Only the first can use TLS."""
    with store_server.running("minio", directory, s3_servers.minio) as store, contextlib.ExitStack() as stack:
        found = {name.removeprefix("ROADSTEAD_STORE_").lower(): value for name, value in store.environment().items()}
        s3 = {
            "bucket": found["bucket"],
            "region": found["region"],
            "regionendpoint": found["endpoint"],
            "accesskey": found["access_key"],
            "secretkey": found["secret_key"],
            "forcepathstyle": True,
            "rootdirectory": "/moved",
        }
        if is_encrypted:
            proxy = stack.enter_context(tls.before(store, directory / "tls"))
            s3.update(regionendpoint=proxy["ROADSTEAD_STORE_TLS_ENDPOINT"], skipverify=True)
        remote = (
            f":s3,provider=Minio,endpoint='{found['endpoint']}',region={found['region']},no_check_bucket,"
            f"access_key_id={found['access_key']},secret_access_key='{found['secret_key']}':{found['bucket']}/rclone"
        )
        yield {"s3": s3}, remote


def fill(port, count, size):
    blobs = (os.urandom(size) for _ in range(count))
    batches = Batches(port, min(32, max(2, (16 << 20) // size)))
    batches.send((1, request("POST", f"/v2/bench/app/blobs/uploads/?digest={digest_of(it)}", it) + it) for it in blobs)
    batches.close()


def move(directory, count, size, with_rclone):
    """Returns the seconds of the move and of rclone, and the node's peak memory during the move."""
    directory.mkdir()
    old = directory / "old"
    with minio(directory / "minio") as (bucket, remote):
        driver = f"  filesystem: {json.dumps({'rootdirectory': str(old)})}\n  next: {json.dumps(bucket)}"
        with running("roadstead", directory / "node", driver=driver) as server:
            fill(server.port, count, size)
        # A new process, so that the peak does not include the pushes.
        with running("roadstead", directory / "node", driver=driver) as server:
            started = time.monotonic()
            status = server.json("store", "move", "start", "--wait")
            seconds, memory = time.monotonic() - started, server.memory("VmHWM")
        if status["copied_objects"] != count:
            raise Problem(f"unexpected move: {status}")
        started = time.monotonic()
        if with_rclone:
            options = [f"--transfers={TRANSFERS}", "--config=/dev/null"]
            ran([condatools.installed(RCLONE), "copy", *options, old / "roadstead/v1/objects", remote])
        return seconds, time.monotonic() - started, memory


def beside_rclone(report, directory):
    """`store move start --wait` from a directory to MinIO, and then `rclone copy` of the same objects with 16 transfers.
    One run has 5,000 blobs of 16 KiB, and one has 200 of 8 MiB. The move's time includes its checks and the archive.
    """
    condatools.installed(RCLONE)
    for count, size, shown in [(scaled(5_000), 16 << 10, "16 KiB"), (scaled(200), 8 << 20, "8 MiB")]:
        ours, theirs, _ = move(directory / f"move-{size}", count, size, with_rclone=True)
        what = f"{count:,} blobs of {shown}"
        report.row(f"seconds to move {what}", {"roadstead": ours, "rclone": theirs}, "{:.1f}")
        report.at_least(f"speed of moving {what}, relative to rclone", theirs / ours, 0.8)


def growth(report, directory):
    """The same move with 10,000 and with 100,000 blobs of 1 KiB. Memory is the node's peak since a restart."""
    count = scaled(10_000)
    small, large = (move(directory / f"growth-{it}", it, 1024, with_rclone=False) for it in (count, 10 * count))
    for blobs, (seconds, _, memory) in ((count, small), (10 * count, large)):
        report.row(f"seconds to move {blobs:,} blobs", {"roadstead": seconds}, "{:.1f}")
        report.row(f"peak resident MB while moving {blobs:,} blobs", {"roadstead": memory}, "{:.0f}")
    report.at_most("time to move ten times the blobs, relative", large[0] / small[0], 12)
    report.at_most("memory to move ten times the blobs, relative", large[2] / small[2], 1.5)


PARTS = {"move": beside_rclone, "move-growth": growth}
