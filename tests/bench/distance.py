"""Large transfers over TLS to a distant site, compared with Distribution 3 and with the link alone.

The docstring of each part describes its method on the benchmark page.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import condatools
import signed
import storeconfig
from deployed import write_layout
from kit.ports import free_port
from layers import MIB
from link import ROUND_TRIP, Link, distant
from parts import Rounds
from report import Report
from rollout import BOTH, OURS, PEER, ROUNDS, scaled
from servers import Measured, Roadstead, prepared, program, ran, roadstead
from stored import Bucket, told

# Linux's default send buffer of 4 MiB limits a TCP connection to this rate across 40 ms.
RATE = 100_000_000
SLOW_RATE = 25_000_000
IMAGE = "bench/app:v1"
LINK = "link"
# A transfer also needs about ten round trips, and a write to disk.
LINK_TIMES_MAX = 1.6

Seconds = dict[str, float]


def timed(work: Callable[..., object], *arguments: object) -> float:
    started = time.monotonic()
    work(*arguments)
    return time.monotonic() - started


def link_alone(size: int, round_trip: float, rate: int) -> float:
    """Seconds to connect, send `size` bytes to a sink, and learn that they have arrived."""

    def discard(listener: socket.socket) -> None:
        with listener.accept()[0] as connection, connection.makefile("rb") as stream:
            for _ in range(size // MIB):
                stream.read(MIB)

    def send(port: int) -> None:
        with socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(bytes(size))
            connection.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as listener, Link(listener.getsockname()[1], round_trip, rate) as link:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(discard, listener)
            return timed(send, link.port)


class Sites:
    """An image of one layer, and servers that have the certificates of a setup from `roadstead init`."""

    def __init__(self, directory: Path, mib: int) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=directory))
        self.setup, self.layout, self.size = self.directory / "setup", self.directory / "layout", scaled(mib) * MIB
        self.node_port, self.proxy_port, admin_port = (free_port() for _ in range(3))
        nodes = ("--node=127.0.0.11,127.0.0.12,127.0.0.13", f"--shared-directory={self.directory}")
        ports = (f"--port={self.node_port}", f"--proxy-port={self.proxy_port}", f"--admin-port={admin_port}")
        ran([roadstead(), "init", self.setup, "--host=127.0.0.1", "--proxy=127.0.0.1", *nodes, *ports])
        self.ca = self.setup / "ca/https-ca.pem"
        self.trusting = ["env", f"SSL_CERT_FILE={self.ca}"]
        self.crane = [*self.trusting, f"DOCKER_CONFIG={self.directory}", condatools.installed("crane")]
        write_layout(self.layout, [os.urandom(self.size)])

    def __enter__(self) -> Sites:
        return self

    def __exit__(self, *_: object) -> None:
        shutil.rmtree(self.directory)

    @contextlib.contextmanager
    def registry(self, name: str, driver: str | None = None, **sections: object) -> Iterator[Measured]:
        """Runs an empty registry. `sections` are added to its configuration."""
        directory, files = Path(tempfile.mkdtemp(dir=self.directory)), self.setup / "nodes/127.0.0.11"
        settings = f"  tls: {{certificate: {files}/https.pem, key: {files}/https.key}}\n"
        settings += "".join(f"{key}: {json.dumps(value)}\n" for key, value in sections.items())
        server = prepared(name, directory, settings, driver)
        server.ca, server.variables = self.ca, {"SSL_CERT_FILE": str(self.ca)}
        if name == OURS:
            server.use_datadir()
        with server:
            yield server
        shutil.rmtree(directory)

    def haproxy(self, registry: Measured) -> Measured:
        """Returns the setup's HAProxy for a `with` block, with one registry in the place of all three nodes."""
        directory = self.setup / "haproxy"
        config = re.sub(rf"127\.0\.0\.1\d(?=:{self.node_port})", "127.0.0.1", (directory / "haproxy.cfg").read_text())
        config = config.replace(str(self.node_port), str(registry.port))
        # Only root can change its account.
        (directory / "bench.cfg").write_text(re.sub(r"(?m)^ +(user|group) haproxy\n", "", config))
        command = [program("haproxy", "HAPROXY"), "-db", "-f", str(directory / "bench.cfg")]
        proxy = Measured("haproxy", directory, command, f"127.0.0.1:{self.proxy_port}")
        proxy.ca = self.ca
        return proxy

    def push(self, port: int) -> float:
        return timed(ran, [*self.crane, "push", self.layout, f"127.0.0.1:{port}/{IMAGE}"])

    def pull(self, port: int) -> float:
        with tempfile.TemporaryDirectory(dir="/dev/shm") as layout:
            return timed(ran, [*self.crane, "pull", "--format=oci", f"127.0.0.1:{port}/{IMAGE}", layout])

    def pull_through_cache(self, name: str, upstream: Link) -> float:
        with self.registry(name, proxy={"remoteurl": f"https://127.0.0.1:{upstream.port}"}) as cache:
            return self.pull(cache.port)

    def replicate(self, direction: str, remote: Link) -> float:
        """Times the first run of a rule on a new node."""
        url = f"https://127.0.0.1:{remote.port}"
        rule = {"name": "bench", "direction": direction, "url": url, "repositories": ["bench/**"], "manual": True}
        with self.registry(OURS, replication={"rules": [rule]}) as local:
            if direction == "push":
                self.push(local.port)
            seconds = timed(local.run, "replication", "run", "bench")
            ran([*self.crane, "digest", f"127.0.0.1:{(remote if direction == 'push' else local).port}/{IMAGE}"])
        return seconds

    def bundle(self, remote: Roadstead, *arguments: object) -> float:
        """Times a command against a node whose admin port is as distant as its registry."""
        with distant(remote.port, RATE) as link, distant(int(remote.admin.rpartition(":")[2])) as admin:
            addresses = (f"--registry=https://127.0.0.1:{link.port}", f"--address=127.0.0.1:{admin.port}")
            return timed(ran, [*self.trusting, roadstead(), "bundle", *arguments, *addresses])


def record(report: Report, rounds: Rounds, link_seconds: float) -> dict[str, Seconds]:
    """Reports the median of every measurement beside the time of the link, and returns the rows."""
    report.columns[LINK] = "Link alone"
    rows = {what: {**rounds.middle(what), LINK: link_seconds} for what in rounds.values}
    for what, seconds in rows.items():
        report.row(f"{what}, seconds", seconds, "{:.2f}")
    return rows


def judge(report: Report, rounds: Rounds, sites: Sites) -> dict[str, Seconds]:
    rows = record(report, rounds, link_alone(sites.size, ROUND_TRIP, RATE))
    for what, seconds in rows.items():
        report.at_most(f"{what}, time relative to the link", seconds[OURS] / seconds[LINK], LINK_TIMES_MAX)
    return rows


def direct(report: Report, directory: Path) -> None:
    """crane pushes and pulls a layer of 128 MiB over TLS. A relay adds a round trip of 40 ms, and limits each
    connection to 100 MB/s. The link alone carries the same bytes to a sink. Medians of three rounds."""
    push, rounds = "distant push", Rounds()
    with Sites(directory, 128) as sites:
        for name in BOTH * ROUNDS:
            with sites.registry(name) as registry, distant(registry.port, RATE) as link:
                rounds.add(push, name, sites.push(link.port))
                rounds.add("distant pull", name, sites.pull(link.port))
        seconds = judge(report, rounds, sites)[push]
    report.at_most(f"{push}, time relative to Distribution 3", seconds[OURS] / seconds[PEER], 0.5)


def proxied(report: Report, directory: Path) -> None:
    """As `distance`, through HAProxy with the configuration that `roadstead init` writes."""
    rounds = Rounds()
    with Sites(directory, 128) as sites:
        for name in BOTH * ROUNDS:
            with sites.registry(name) as registry, sites.haproxy(registry) as proxy, distant(proxy.port, RATE) as link:
                rounds.add("distant push through HAProxy", name, sites.push(link.port))
                rounds.add("distant pull through HAProxy", name, sites.pull(link.port))
        judge(report, rounds, sites)


def clients(report: Report, directory: Path) -> None:
    """Rules, caches and bundle commands copy the layer of `distance` to or from a Roadstead node across its link."""
    rounds = Rounds()
    with Sites(directory, 128) as sites:
        for number in range(ROUNDS):
            bundle = sites.directory / f"bundle{number}"
            with sites.registry(OURS) as remote, distant(remote.port, RATE) as link:
                for direction in ("push", "pull"):
                    rounds.add(f"{direction} rule with a distant registry", OURS, sites.replicate(direction, link))
                for name in BOTH:
                    rounds.add("first pull through a cache of a distant registry", name, sites.pull_through_cache(name, link))
                rounds.add("bundle create from a distant registry", OURS, sites.bundle(remote, "create", IMAGE, "-o", bundle))
            with sites.registry(OURS) as remote:
                rounds.add("bundle import to a distant registry", OURS, sites.bundle(remote, "import", bundle))
        judge(report, rounds, sites)


def store(report: Report, directory: Path) -> None:
    """crane pushes and pulls the layer of `distance` on loopback. The link is between the registry and its object
    store, and redirects are disabled. Several connections together can be faster than the link alone."""
    rounds = Rounds()
    with Sites(directory, 128) as sites, distant(int(told("TLS_ENDPOINT").rpartition(":")[2]), RATE) as link:
        sites.ca.write_text(sites.ca.read_text() + Path(told("TLS_AUTHORITY")).read_text())
        for name in BOTH * ROUNDS:
            lines = storeconfig.lines(root="distance", endpoint=f"https://127.0.0.1:{link.port}")
            if not any("forcepathstyle" in line for line in lines):
                lines.append("    forcepathstyle: true")
            with sites.registry(name, "\n".join([*lines, "  redirect: {disable: true}"])) as registry:
                rounds.add("push to a distant store", name, sites.push(registry.port))
                rounds.add("first pull from a distant store", name, sites.pull(registry.port))
            signed.remove(Bucket(), "distance/")
        judge(report, rounds, sites)


def slow_upstream(report: Report, directory: Path) -> None:
    """crane pulls a layer of 256 MiB through an empty cache, and a pull rule copies it. Each TLS connection to the
    upstream carries 25 MB/s, without delay. The link alone is one such connection. One round."""
    cached, rounds = "first pull through a cache at 25 MB/s per connection", Rounds()
    with Sites(directory, 256) as sites, sites.registry(OURS) as upstream, Link(upstream.port, rate=SLOW_RATE) as link:
        sites.push(upstream.port)
        for name in BOTH:
            rounds.add(cached, name, sites.pull_through_cache(name, link))
        rounds.add("pull rule at 25 MB/s per connection", OURS, sites.replicate("pull", link))
        rows = record(report, rounds, link_alone(sites.size, 0, SLOW_RATE))
    for what, seconds in rows.items():
        report.at_most(f"{what}, time relative to Distribution's cache", seconds[OURS] / rows[cached][PEER], 0.33)


PARTS = {
    "distance": direct,
    "distance-proxy": proxied,
    "distance-clients": clients,
    "distance-store": store,
    "slow-upstream": slow_upstream,
}
