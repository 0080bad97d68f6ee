"""The parts of the webhook benchmark."""

import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from gotools import Problem
from kit.waiting import until
from scale import scaled
from servers import running
from wire import MANIFEST, Batches, Connection, Image, request

CLIENTS = 8
ROUNDS = 5


def settings(url):
    endpoints = [{"name": "bench", "url": url}] if url else []
    return f"notifications:\n  endpoints: {json.dumps(endpoints)}\n"


def pending(server):
    return sum(endpoint["backlog"] for endpoint in server.json("webhook", "status")["endpoints"])


def push_rate(directory, url):
    """Images pushed per second, and the seconds until their last event was delivered afterwards."""
    images = [Image(f"image-{number}") for number in range(scaled(1200))]
    with running("roadstead", directory, settings=settings(url)) as server:

        def push(client):
            with Connection(server.port) as connection:
                for number, image in enumerate(images[client::CLIENTS]):
                    connection.push_image(f"bench/app{client}", f"v{number}", image)

        started = time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(push, range(CLIENTS)))
        pushed = time.monotonic()
        until("the events are delivered", lambda: not pending(server), 60, max_delay=0.05)
        return len(images) / (pushed - started), time.monotonic() - pushed


def pushes(report, directory):
    rounds = []
    with running("nginx", directory / "accepting") as receiver:
        url = f"http://127.0.0.1:{receiver.port}/v2/"
        for number in range(ROUNDS):
            baseline, _ = push_rate(directory / f"without-{number}", None)
            rounds.append((baseline, *push_rate(directory / f"with-{number}", url)))
    baseline, rate, lag = (statistics.median(row[column] for row in rounds) for column in range(3))
    report.row("image pushes per second, no endpoint", {"roadstead": baseline}, "{:.0f}")
    report.row("image pushes per second, one endpoint", {"roadstead": rate}, "{:.0f}")
    report.row("delivery lag after the last push, seconds", {"roadstead": lag}, "{:.2f}")
    report.at_least("pushes with one endpoint, relative to none", rate / baseline, 0.9)


def memory_after(count, directory, url):
    """Resident MB before and after `count` tag pushes, ten in each request."""
    image = Image("backlog")
    tags = "&".join(f"tag=t{number}" for number in range(10))
    put = request("PUT", f"/v2/bench/app/manifests/t0?{tags}", image.manifest, MANIFEST) + image.manifest
    with running("roadstead", directory, settings=settings(url)) as server:
        with Connection(server.port) as connection:
            connection.push_image("bench/app", "t0", image)
        before = server.memory("VmRSS")
        batches = Batches(server.port, CLIENTS)
        batches.send((1, put) for _ in range(0, count, 10))
        batches.close()
        if url and pending(server) < count:
            raise Problem("the backlog is shorter than expected")
        return before, server.memory("VmRSS")


def backlog(report, directory):
    count = scaled(100_000)
    _, baseline = memory_after(count, directory / "no-backlog", None)
    with running("nginx", directory / "rejecting") as receiver:
        before, after = memory_after(count, directory / "backlog", f"http://127.0.0.1:{receiver.port}/missing")
    report.row("resident MB before the changes", {"roadstead": before}, "{:.1f}")
    report.row(f"resident MB after {count:,} changes, no endpoint", {"roadstead": baseline}, "{:.1f}")
    report.row(f"resident MB after {count:,} changes, all undelivered", {"roadstead": after}, "{:.1f}")
    report.at_most("MB added by the backlog", after - baseline, 20)


PARTS = {"pushes": pushes, "backlog": backlog}
