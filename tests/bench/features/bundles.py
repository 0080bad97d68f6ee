"""Bundles: speed compared with skopeo, the size of an increment, and memory."""

import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from clients import content
from gotools import Problem
from kit.images import descriptor, manifest_of
from layers import MIB, REPOSITORY, Layer
from managed import managed
from peak import peak_bytes
from scale import SCALE
from servers import program
from wire import Connection, request

NAME = REPOSITORY.removeprefix("/v2/")
ROUNDS, LAYERS = 3, 4
OLD_IMAGES, NEW_IMAGES = 200, 10


def mib(size):
    return max(round(size * SCALE), 1)


def measured(*command):
    """Returns the seconds and the peak resident MB of a command."""
    os.sync()
    with tempfile.TemporaryFile("w+") as output:
        began = time.monotonic()
        with subprocess.Popen(list(map(str, command)), stdout=output, stderr=output) as process:
            peak = peak_bytes(process)
        seconds = time.monotonic() - began
        if process.returncode:
            output.seek(0)
            raise Problem(f"{' '.join(process.args)} failed: {output.read()[-2000:]}")
    return seconds, peak / 1e6


def bundle(site, *arguments):
    return measured(*site.nodes[0].command_line("bundle", *arguments, "--address", site.nodes[0].admin))


def skopeo(source, target):
    options = ("--quiet", "--preserve-digests", "--src-tls-verify=false", "--dest-tls-verify=false")
    return measured(program("skopeo"), "--insecure-policy", "copy", *options, source, target)


def remote(site):
    return f"docker://127.0.0.1:{site.nodes[0].port}/{NAME}:1"


def registry(directory, name):
    return managed(directory / name, 1, {})


def push(site, tag, old, sizes):
    """Pushes an image of the layers `old` and of new ones with these sizes in MiB. Returns the new ones."""
    new = [Layer(size) for size in sizes]
    for layer in new:
        layer.push(site.nodes[0])
    config = content.to_json({"architecture": "amd64", "os": "linux", "config": {"Labels": {"tag": tag}}})
    layers = [{"mediaType": content.LAYER, "digest": layer.digest, "size": layer.size} for layer in [*old, *new]]
    body = json.dumps(manifest_of(descriptor(content.CONFIG, config), layers)).encode()
    with Connection(site.nodes[0].port) as connection:
        upload = f"{REPOSITORY}/blobs/uploads/?digest={content.sha256(config)}"
        connection.ask(request("POST", upload, config, "application/octet-stream"), config, 201)
        connection.ask(request("PUT", f"{REPOSITORY}/manifests/{tag}", body, content.MANIFEST), body, 201)
    return new


def speed(report, directory):
    source, copy, size = content.Layout(directory / "source"), directory / "copy", mib(1024 / LAYERS)
    source.tag(source.image_of(*zip(*(source.big_layer(size * MIB, seed) for seed in range(LAYERS)), strict=True)), "1")
    layout = f"oci:{copy}:{NAME}:1"
    programs = {
        "roadstead": (lambda site: bundle(site, "create", NAME, "-o", copy), lambda site: bundle(site, "import", copy)),
        "skopeo": (lambda site: skopeo(remote(site), layout), lambda site: skopeo(layout, remote(site))),
    }
    seconds = {direction: {name: [] for name in programs} for direction in ("to", "from")}
    with registry(directory, "sender") as sender:
        skopeo(f"oci:{source.folder}:1", remote(sender))
        shutil.rmtree(source.folder)
        for _ in range(ROUNDS):
            for name, (write, read) in programs.items():
                seconds["to"][name].append(write(sender)[0])
                with registry(directory, "receiver") as receiver:
                    seconds["from"][name].append(read(receiver)[0])
                shutil.rmtree(copy)
    report.columns["skopeo"] = "skopeo"
    for direction, samples in seconds.items():
        medians = {name: statistics.median(values) for name, values in samples.items()}
        report.row(f"seconds to copy {LAYERS * size:,} MiB {direction} a layout", medians, "{:.2f}")
        report.at_most(
            f"time to copy {direction} a layout, relative to skopeo", medians["roadstead"] / medians["skopeo"], 1
        )


def increment(report, directory):
    first, inventory = directory / "first", directory / "inventory"
    with registry(directory, "sender") as sender, registry(directory, "receiver") as receiver:
        base = push(sender, "base", [], [mib(64)] * LAYERS)
        for number in range(mib(OLD_IMAGES)):
            push(sender, f"old-{number}", base, [1])
        bundle(sender, "create", NAME, "-o", first)
        bundle(receiver, "import", first)
        inventory.write_text(receiver.leader().run("bundle", "inventory").stdout)
        new = sum(push(sender, f"new-{number}", base, [mib(10)])[0].size for number in range(NEW_IMAGES))
        for option, known in (("--without", inventory), ("--since", first)):
            path = directory / f"increment{option}.tar"
            bundle(sender, "create", NAME, option, known, "-o", path)
            bundle(receiver, "import", path)
            what = f"size of an increment with {option}, relative to its {new // MIB} MiB of new layers"
            report.row_at_most(what, path.stat().st_size / new, "{:.3f}", 1.05)


def memory(report, directory):
    peaks, path = {"create": [], "import": []}, directory / "bundle"
    for size in (mib(1024 / LAYERS), mib(10 * 1024 / LAYERS)):
        with registry(directory, "sender") as sender:
            push(sender, "1", [], [size] * LAYERS)
            peaks["create"].append(bundle(sender, "create", NAME, "--split=4GiB", "-o", path)[1])
        with registry(directory, "receiver") as receiver:
            peaks["import"].append(bundle(receiver, "import", path)[1])
        shutil.rmtree(path)
        for command, values in peaks.items():
            report.row(
                f"peak resident MB of bundle {command}, {LAYERS * size:,} MiB", {"roadstead": values[-1]}, "{:.0f}"
            )
    for command, (small, large) in peaks.items():
        report.at_most(f"peak memory of bundle {command} for ten times the bytes, relative", large / small, 1.1)


def bundles(report, directory):
    """`roadstead bundle` and `skopeo copy` take turns to copy an image of four layers from one node to a
    directory, and from there to an empty node; each time is the median of three. The increment is a tar file
    of 10 new images and 200 that the receiver has. Memory is that of the command, for an image of four layers
    in parts of 4 GiB. The largest run needs 21 GiB of disk."""
    for measure in (speed, increment, memory):
        with tempfile.TemporaryDirectory(dir=directory) as own:
            measure(report, Path(own))


PARTS = {"bundles": bundles}
