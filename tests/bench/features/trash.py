"""Deleting and restoring a large repository, and large reports of images in use."""

import json
import time

from features.policies import REPOSITORY
from gotools import Problem
from scale import scaled
from servers import running
from wire import MANIFEST, Batches, Connection, Image, digest_of, manifest, request


def fill(server, count):
    """Pushes the tags build-0 and up, each with its own manifest, and returns their digests."""
    image = Image("base")
    layers = [(image.layer_digest, len(image.layer))]
    bodies = [manifest(image.config_digest, len(image.config), layers, str(number)) for number in range(count)]
    with Connection(server.port) as connection:
        connection.push_blob(REPOSITORY, image.config, image.config_digest)
        connection.push_blob(REPOSITORY, image.layer, image.layer_digest)
    batches = Batches(server.port, 32)
    batches.send(
        (1, request("PUT", f"/v2/{REPOSITORY}/manifests/build-{number}", body, MANIFEST) + body)
        for number, body in enumerate(bodies)
    )
    batches.close()
    return [digest_of(body) for body in bodies]


def timed(work, *arguments):
    started = time.monotonic()
    result = work(*arguments)
    return result, time.monotonic() - started


def delete_and_restore(report, directory):
    """`repository delete`, `trash list` and `trash restore` of one repository with 100,000 tags. Each tag has its
    own manifest, and the blobs are shared. Memory is the node's peak since it started.
    """
    count = scaled(100_000)
    with running("roadstead", directory / "trash") as server:

        def note_memory(step):
            report.row(f"peak resident MB after {step}", {"roadstead": server.memory("VmHWM")}, "{:.0f}")

        fill(server, count)
        note_memory(f"pushing {count:,} tags")
        _, deleting = timed(server.run, "repository", "delete", REPOSITORY, "--yes")
        note_memory("deleting them")
        _, listing = timed(server.run, "trash", "list", REPOSITORY, "--limit=50")
        result, restoring = timed(server.run, "trash", "restore", REPOSITORY, "--output=json")
        note_memory("restoring them")
    totals = json.loads(result.stdout)
    if (totals["tags"], totals["manifests"]) != (count, count):
        raise Problem(f"unexpected restore: {totals}")
    report.row_at_most(f"seconds to delete a repository with {count:,} tags", deleting, "{:.1f}", 20)
    report.row("seconds for the first page of their trash", {"roadstead": listing}, "{:.2f}")
    report.row_at_most(f"seconds to restore a repository with {count:,} tags", restoring, "{:.1f}", 20)


def pod(number, digest):
    """A pod of 2 KB. Every second one names its image by a tag, which the registry must resolve."""
    name = f"registry.example.com/{REPOSITORY}"
    variables = [{"name": f"SETTING_{it}", "value": "x" * 40} for it in range(24)]
    reference = f"{name}@{digest}" if number % 2 else f"{name}:build-{number}"
    return {
        "metadata": {"name": f"pod-{number}", "namespace": "bench"},
        "spec": {"containers": [{"name": "main", "image": reference, "env": variables}]},
    }


def in_use(report, directory):
    """A list of 50,000 pods of 2 KB is reported over HTTP. Each names another image, half of them by tag.
    The second report is the same, and the third has only the first pod.
    """
    count = scaled(50_000)
    with running("roadstead", directory / "in-use") as server:
        pods = [pod(*it) for it in enumerate(fill(server, count))]
        server.run("in-use", "bind", "bench", "--repository=**")
        report.row("peak resident MB before the reports", {"roadstead": server.memory("VmHWM")}, "{:.0f}")
        for what, items, changes in [
            (f"a first report of {count:,} references", pods, (count, 0)),
            ("the same report again", pods, (0, 0)),
            ("a report that releases them", pods[:1], (0, count - 1)),
        ]:
            body = json.dumps({"kind": "PodList", "items": items}).encode()
            with Connection(server.port) as connection:
                response, seconds = timed(connection.ask, request("PUT", "/api/v1/in-use/bench", body), body, 200)
            result = json.loads(response.body)
            if (result["added"], result["removed"]) != changes:
                raise Problem(f"unexpected response to {what}: {result}")
            report.row_at_most(f"seconds for {what}", seconds, "{:.2f}", 5)
        report.row("peak resident MB after the reports", {"roadstead": server.memory("VmHWM")}, "{:.0f}")


PARTS = {"trash": delete_and_restore, "in-use": in_use}
