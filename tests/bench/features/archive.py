"""The cost of the metadata archive, and the time to restore from it."""

import shutil
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from features.trash import timed
from gotools import Problem
from scale import scaled
from servers import running
from wire import MANIFEST, Batches, Connection, Image, manifest, request

CLIENTS = 8
ROUNDS = 5
MODES = {"disabled": "enabled: false", "asynchronous": "enabled: true", "synchronous": "synchronous: true"}


def push_rate(directory, mode):
    images = [Image(f"image-{number}") for number in range(scaled(1500))]
    with running("roadstead", directory, settings=f"archive: {{{MODES[mode]}}}\n") as server:

        def push(client):
            with Connection(server.port) as connection:
                for number, image in enumerate(images[client::CLIENTS]):
                    connection.push_image(f"bench/app{client}", f"v{number}", image)

        started = time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(push, range(CLIENTS)))
        return len(images) / (time.monotonic() - started)


def pushes(report, directory):
    """Eight clients push small images to the filesystem driver in each archive mode; the median of five rounds."""
    rounds = [{mode: push_rate(directory / f"{mode}-{number}", mode) for mode in MODES} for number in range(ROUNDS)]
    rates = {mode: statistics.median(row[mode] for row in rounds) for mode in MODES}
    for mode, rate in rates.items():
        report.row(f"image pushes per second, archive {mode}", {"roadstead": rate}, "{:.0f}")
    ratio = rates["asynchronous"] / rates["disabled"]
    report.at_least("pushes with the asynchronous archive, relative to none", ratio, 0.95)


def image_pushes(count):
    """A batch of requests for each image, which has its own repository and one blob."""
    for number in range(count):
        image, path = Image(f"image-{number}"), f"/v2/bench/app{number}"
        body = manifest(image.config_digest, len(image.config), [])
        upload = request("POST", f"{path}/blobs/uploads/?digest={image.config_digest}", image.config) + image.config
        yield 2, upload + request("PUT", f"{path}/manifests/v1", body, MANIFEST) + body


def recovery(report, directory):
    """Each image has its own repository and blob, on the filesystem driver. After a clean shutdown, the restore's
    time runs from `cluster restore --from-store`, which checks every blob, to the first pull. `verify` follows."""
    count, directory = scaled(150_000), directory / "recovery"
    with running("roadstead", directory) as server, closing(Batches(server.port, 128)) as batches:
        batches.send(image_pushes(count))
    shutil.rmtree(directory / "data/roadstead/metadata")
    started = time.monotonic()
    result = server.json("cluster", "restore", "--from-store", "--config", server.config)
    with running("roadstead", directory) as server, Connection(server.port) as connection:
        connection.ask(request("GET", f"/v2/bench/app{count - 1}/manifests/v1"), expect=200)
        restored = time.monotonic() - started
        _, verified = timed(server.run, "verify")
        memory = server.memory("VmHWM")
    if result["blobs"] != count:
        raise Problem(f"the restore is incomplete: {result}")
    report.row_at_most(f"seconds to restore {count:,} repositories from the archive", restored, "{:.1f}", 60)
    report.row_at_most(f"seconds to verify {count:,} repositories", verified, "{:.1f}", 10)
    report.row(f"peak resident MB while verifying {count:,} repositories", {"roadstead": memory}, "{:.0f}")


PARTS = {"archive-pushes": pushes, "recovery": recovery}
