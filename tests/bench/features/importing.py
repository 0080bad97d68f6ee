"""Importing a Distribution tree in place."""

import os
import tempfile
import time

from gotools import Problem
from scale import scaled
from servers import distribution, prepared, ran
from wire import Image


def tree_directory():
    """In memory: on a disk, creating and removing the tree takes far longer than importing it."""
    return tempfile.TemporaryDirectory(prefix="roadstead-bench-", dir="/dev/shm")


def driver(tree):
    return f"  filesystem:\n    rootdirectory: {tree}"


def write(path, content):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(content)


def write_tree(directory, count, distinct, per_repository):
    """Writes `count` tagged images. Equal link files are hard links, which keeps the set-up short."""
    root = f"{directory}/docker/registry/v2"
    links = {}
    for number in range(count):
        image = Image(f"image-{number % distinct}")
        repository = f"{root}/repositories/team/app{number // per_repository}"
        for place, digest, content in [
            ("_layers/sha256/{}", image.config_digest, image.config),
            ("_layers/sha256/{}", image.layer_digest, image.layer),
            ("_manifests/revisions/sha256/{}", image.manifest_digest, image.manifest),
            (f"_manifests/tags/v{number}/current", image.manifest_digest, image.manifest),
        ]:
            encoded = digest.removeprefix("sha256:")
            link = f"{repository}/{place.format(encoded)}/link"
            if digest in links:
                os.makedirs(os.path.dirname(link))
                os.link(links[digest], link)
            else:
                write(f"{root}/blobs/sha256/{encoded[:2]}/{encoded}/data", content)
                write(link, digest.encode())
                links[digest] = link


def timed_import(directory, tree, count):
    """Seconds for `roadstead import`, and the node's peak resident MB."""
    server = prepared("roadstead", directory, driver=driver(tree))
    server.use_datadir()
    with server:
        started = time.monotonic()
        result = server.json("import")["report"]
        seconds = time.monotonic() - started
        if (result["manifests"], result["tags"], result["links"]) != (count, count, 2 * count):
            raise Problem(f"the import is incomplete: {result}")
        return seconds, server.memory("VmHWM")


def speed(report, directory):
    """Imports 10,000 distinct images in 100 repositories, with the tree on tmpfs and the metadata on
    disk. The baseline is Distribution's read-only scan of the tree, `garbage-collect --dry-run`."""
    count = scaled(10_000)
    with tree_directory() as tree:
        write_tree(tree, count, count, 100)
        write(f"{tree}/scan.yml", f"version: 0.1\nstorage:\n{driver(tree)}\n".encode())
        started = time.monotonic()
        ran([*distribution(), "garbage-collect", "--dry-run", f"{tree}/scan.yml"])
        scan = time.monotonic() - started
        seconds, _ = timed_import(directory / "import", tree, count)
    report.row(f"seconds to import or scan {count:,} images", {"roadstead": seconds, "distribution3": scan}, "{:.1f}")
    report.at_most(f"seconds to import {count:,} images", seconds, 30)


def growth(report, directory):
    """Imports 10,000 and 100,000 images from tmpfs, 1,000 per repository. In both trees, each image occurs in
    ten repositories, which keeps the set-up short."""
    results = []
    for count in (scaled(10_000), 10 * scaled(10_000)):
        with tree_directory() as tree:
            write_tree(tree, count, count // 10, scaled(10_000) // 10)
            seconds, peak = timed_import(directory / f"import-{count}", tree, count)
        report.row(f"seconds to import {count:,} shared images", {"roadstead": seconds}, "{:.1f}")
        report.row(f"peak resident MB importing {count:,} shared images", {"roadstead": peak}, "{:.0f}")
        results.append((seconds, peak))
    report.at_most("import time for ten times the images, relative", results[1][0] / results[0][0], 12)
    report.at_most("peak import memory for ten times the images, relative", results[1][1] / results[0][1], 1.5)


PARTS = {"import": speed, "import-growth": growth}
