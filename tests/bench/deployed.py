"""Three nodes behind HAProxy on an object store, with TLS, passwords and crane as the client."""

import contextlib
import gzip
import json
import os
import statistics
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import condatools
import credentials
import storeconfig
from gotools import Problem
from kit.ports import is_listening
from nodes import COUNT, Nodes
from scale import SCALE
from servers import Measured, prepared, program, ran, roadstead, say
from wire import LAYER, MANIFEST, Connection, Image, digest_of, manifest, request

PULLERS = max(int(100 * SCALE), 2)
PUSHERS = 4
SECONDS = max(20 * SCALE, 2)
LAYERS = 10
LAYER_BYTES = 256 << 10
PULLED = 4
REPOSITORIES = max(int(1000 * SCALE), PULLED + PUSHERS + 1)
# credentials.PASSWORD at cost 5, the default of `htpasswd -B`. Distribution checks it on every request.
HASH = "$2b$05$XZ.mJE9DfTfm43guYZxLn.tj/LRIz.RbYar6WFD0sepjSRveQBULu"
FAILURES = ("failed pulls and pushes", "{}")
HAPROXY = Path(__file__).resolve().parents[2] / "deploy/compose/haproxy.cfg"


def registries(name, directory):
    """Returns three nodes of Roadstead or Distribution that share a prefix of the bucket."""
    (directory / "htpasswd").write_text(f"{credentials.USER}:{HASH}\n")
    driver = "\n".join([*storeconfig.lines(root=f"deployed/{name}"), "  redirect: {disable: true}"])
    auth = {"htpasswd": {"realm": "bench", "path": str(directory / "htpasswd")}}
    settings = f"  secret: shared\nauth: {json.dumps(auth)}\n"
    nodes = Nodes(directory, [prepared(name, directory / str(number), settings, driver) for number in range(COUNT)])
    for node in nodes.nodes:
        node.ready_path = "/readyz" if name == "roadstead" else "/"
    if name == "roadstead":
        certs = directory / "certs"
        ran([roadstead(), "cluster", "certs", "--folder", certs, "127.0.0.1"])
        nodes.join(tls={"ca": f"{certs}/ca.pem", "certificate": f"{certs}/127.0.0.1.pem", "key": f"{certs}/127.0.0.1.key"})
    return nodes


class Proxy(Measured):
    """HAProxy with the Compose configuration, logging the status and duration of every request."""

    def __init__(self, nodes):
        directory = nodes.folder
        super().__init__("haproxy", directory, [program("haproxy"), "-db", "-f", "haproxy.cfg"])
        credentials.tls_settings(directory)
        (directory / "tls.key").rename(directory / "tls.crt.key")
        bind = f"{self.address} ssl crt {credentials.certificate(directory)}"
        log = 'log stdout format raw local0\n    log-format "request %ST %Ta"'
        config = HAPROXY.read_text().replace('bind "${BIND[*]}"', f"{log}\n    bind {bind}")
        for number, node in enumerate(nodes.clients_at(), 1):
            config = config.replace(f"${{NODE{number}}}", f"127.0.0.1:{node}")
        # Several threads drop log lines that they write at the same time.
        config = config.replace("\nglobal\n", "\nglobal\n    nbthread 1\n")
        # The clients saturate the machine, which must not count as a node failure.
        config = config.replace("fall 1", "fall 30").replace("fall 2", "fall 30")
        if nodes.name != "roadstead":
            config = config.replace("/readyz", "/").replace("/livez", "/")
        (directory / "haproxy.cfg").write_text(config)

    def is_ready(self):
        return is_listening(self.port)

    def requests(self):
        """The status and milliseconds of each request so far."""
        lines = (line.split() for line in self.output().splitlines() if line.startswith("request "))
        return [(int(status), int(milliseconds)) for _, status, milliseconds in lines]


def write_layout(layout, layers):
    """Writes an image with these layers as an OCI layout."""
    (layout / "blobs/sha256").mkdir(parents=True)

    def blob(content):
        digest = digest_of(content)
        (layout / "blobs" / digest.replace(":", "/")).write_bytes(content)
        return digest, len(content)

    rootfs = {"type": "layers", "diff_ids": [digest_of(layer) for layer in layers]}
    config = blob(json.dumps({"architecture": "amd64", "os": "linux", "rootfs": rootfs}).encode())
    body = manifest(*config, [blob(gzip.compress(layer, 0)) for layer in layers])
    digest, size = blob(body.replace(LAYER.encode(), LAYER.encode() + b"+gzip"))
    index = {"schemaVersion": 2, "manifests": [{"mediaType": MANIFEST, "digest": digest, "size": size}]}
    (layout / "index.json").write_text(json.dumps(index))


class Crane:
    """crane, logged in to the proxy."""

    def __init__(self, proxy):
        self.directory, self.host = proxy.home, proxy.address
        login = {"auths": {self.host: {"auth": credentials.BASIC.split()[1]}}}
        (self.directory / "config.json").write_text(json.dumps(login))
        (self.directory / "no-roots").mkdir()
        self.command = [
            "timeout",
            "300",
            "env",
            f"DOCKER_CONFIG={self.directory}",
            f"SSL_CERT_FILE={credentials.certificate(self.directory)}",
            f"SSL_CERT_DIR={self.directory / 'no-roots'}",
            condatools.installed("crane=0.21.6"),
        ]

    def push(self, repository):
        """Pushes an image with new layers."""
        layout = self.directory / "layouts" / os.urandom(8).hex()
        write_layout(layout, [os.urandom(LAYER_BYTES) for _ in range(LAYERS)])
        ran([*self.command, "push", layout, f"{self.host}/{repository}:latest"])

    def pull(self, repository):
        # The default tarball format deadlocks in this version of crane on images with many layers.
        with tempfile.TemporaryDirectory(dir="/dev/shm") as layout:
            ran([*self.command, "pull", "--format=oci", f"{self.host}/{repository}:latest", layout])


class Authenticated(Connection):
    def ask(self, head, body=b"", expect=None):
        return super().ask(head[:-2] + f"Authorization: {credentials.BASIC}\r\n\r\n".encode(), body, expect)


def add_repositories(port, numbers):
    """Creates repositories that each hold one tagged manifest."""
    image = Image("filler")
    body = manifest(image.config_digest, len(image.config), [])
    with Authenticated(port) as connection:
        connection.push_blob("pushed/0", image.config, image.config_digest)

    def add(number):
        with Authenticated(port) as connection:
            mount = f"/v2/filler/{number}/blobs/uploads/?mount={image.config_digest}&from=pushed/0"
            connection.ask(request("POST", mount), expect=201)
            connection.ask(request("PUT", f"/v2/filler/{number}/manifests/v1", body, MANIFEST), body, expect=201)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, numbers))


def measure(nodes, proxy, crane):
    """Runs the clients for SECONDS and until each has finished its last image."""
    stop, failures = threading.Event(), []

    def repeat(work, repository):
        durations = []
        while not stop.is_set():
            started = time.monotonic()
            try:
                work(repository)
                durations.append(time.monotonic() - started)
            except Problem as problem:
                failures.append(problem)
        return durations

    earlier, cpu, started = len(proxy.requests()), nodes.cpu(), time.monotonic()
    with ThreadPoolExecutor(PULLERS + PUSHERS) as pool:
        try:
            pulls = [pool.submit(repeat, crane.pull, f"pulled/{number % PULLED}") for number in range(PULLERS)]
            pushes = [pool.submit(repeat, crane.push, f"pushed/{number}") for number in range(PUSHERS)]
            time.sleep(SECONDS)
        finally:
            stop.set()
    elapsed, cpu = time.monotonic() - started, nodes.cpu() - cpu
    pulls, pushes = ([it for client in clients for it in client.result()] for clients in (pulls, pushes))
    if failures:
        say(f"{nodes.name}: {failures[0]}")
    if not pulls or not pushes:
        raise Problem(f"{nodes.name} completed {len(pulls)} pulls and {len(pushes)} pushes")
    requests = proxy.requests()[earlier:]
    percentiles = statistics.quantiles([milliseconds for _, milliseconds in requests], n=100)
    return {
        ("image pulls per second", "{:.1f}"): len(pulls) / elapsed,
        ("image pushes per second", "{:.2f}"): len(pushes) / elapsed,
        ("median image pull, seconds", "{:.2f}"): statistics.median(pulls),
        ("median image push, seconds", "{:.2f}"): statistics.median(pushes),
        ("p50 of all requests, milliseconds", "{:,.0f}"): percentiles[49],
        ("p99 of all requests, milliseconds", "{:,.0f}"): percentiles[98],
        ("5xx responses after HAProxy's retries", "{}"): sum(status >= 500 for status, _ in requests),
        FAILURES: len(failures),
        ("CPU milliseconds per request, all nodes", "{:.2f}"): cpu * 1e3 / len(requests),
        ("peak memory, all nodes, MB", "{:.0f}"): sum(node.memory("VmHWM") for node in nodes.nodes),
    }


def deployed(report, directory):
    rows = {}
    for name in ("roadstead", "distribution3"):
        own = directory / "deployed" / name
        own.mkdir(parents=True)
        with contextlib.ExitStack() as stack:
            nodes = registries(name, own)
            stack.callback(nodes.cut_off)
            nodes.start()
            proxy = Proxy(nodes).start(stack.callback)
            crane = Crane(proxy)
            for number in range(PULLED):
                crane.push(f"pulled/{number}")
            add_repositories(nodes.clients_at()[0], range(PULLED + PUSHERS, REPOSITORIES))
            results = measure(nodes, proxy, crane)
            if name == "roadstead":
                report.at_most("failed pulls and pushes", results[FAILURES], 0)
            for row, value in results.items():
                rows.setdefault(row, {})[name] = value
    for (what, form), values in rows.items():
        report.row(what, values, form)
