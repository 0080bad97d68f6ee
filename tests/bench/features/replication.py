"""Replication and bundles between distant sites, compared with crane and skopeo."""

import contextlib
import http.client
import json
import math
import random
import shutil
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import condatools
from features.mirror import node
from gotools import Problem
from kit.images import EMPTY, SPDX, descriptor, manifest_of
from kit.waiting import until
from link import distant
from parts import PEER
from scale import SCALE, scaled
from servers import program, ran, roadstead, running
from wire import MANIFEST, Batches, Connection, Image, digest_of, manifest, request

REPOSITORIES = [f"bench/app{number}" for number in range(10)]
IMAGES = max(round(100 * SCALE), len(REPOSITORIES))
BLOB_BYTES = 2048
SHARED = [random.Random(f"shared {number}").randbytes(BLOB_BYTES) for number in range(3)]
PUSHES_PER_SECOND, PUSHERS = 100, 16
POLL_SECONDS = 0.05
# Seconds without any arrival, after which the remaining images count as never arriving.
STALL_SECONDS = 20
ONE_CRANE, EIGHT_CRANES, SKOPEO = "one crane", "eight cranes", "skopeo sync"


class Release:
    """An image with three new blobs and three that all images share."""

    def __init__(self, number):
        self.repository, self.tag = REPOSITORIES[number % len(REPOSITORIES)], f"v{number}"
        config = json.dumps({"architecture": "amd64", "os": "linux", "author": self.tag}).encode()
        layers = [random.Random(f"{number}/{layer}").randbytes(BLOB_BYTES) for layer in range(2)]
        self.blobs = [config, *layers]
        self.manifest = manifest(digest_of(config), len(config), [(digest_of(it), len(it)) for it in SHARED + layers])

    def push(self, port):
        """Returns the time of the acknowledgment. The repository must have the shared blobs."""
        with Connection(port) as connection:
            for blob in self.blobs:
                connection.push_blob(self.repository, blob, digest_of(blob), patch=False)
            connection.ask(put(self.repository, self.tag, self.manifest), expect=201)
        return time.monotonic()


def put(repository, reference, body):
    return request("PUT", f"/v2/{repository}/manifests/{reference}", body, MANIFEST) + body


def upload(repository, blob):
    path = f"/v2/{repository}/blobs/uploads/?digest={digest_of(blob)}"
    return request("POST", path, blob, "application/octet-stream") + blob


def seed(server, count=IMAGES):
    with Connection(server.port) as connection:
        for repository in REPOSITORIES:
            for blob in SHARED:
                connection.push_blob(repository, blob, digest_of(blob), patch=False)
    for number in range(count):
        Release(number).push(server.port)


def send_all(server, requests):
    with contextlib.closing(Batches(server.port, 32)) as batches:
        batches.send((1, text) for text in requests)


def tags_of(server, repositories):
    """Returns the tags that a server lists, as (repository, tag)."""
    found = set()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=120)) as connection:
        for repository in repositories:
            connection.request("GET", f"/v2/{repository}/tags/list")
            listing = json.load(connection.getresponse())
            found.update((repository, tag) for tag in listing.get("tags") or [])
    return found


def require_complete(target):
    if (count := len(tags_of(target, REPOSITORIES))) != IMAGES:
        raise Problem(f"the target has {count} of {IMAGES} images")


def arrivals(target, releases):
    """Returns the time at which the target first lists each release, or infinity."""
    pending, times = {(it.repository, it.tag) for it in releases}, {}
    progressed = time.monotonic()
    while pending and time.monotonic() < progressed + STALL_SECONDS:
        time.sleep(POLL_SECONDS)
        if arrived := pending & tags_of(target, {repository for repository, _ in pending}):
            progressed = time.monotonic()
            times.update(dict.fromkeys(arrived, progressed))
            pending -= arrived
    return [times.get((it.repository, it.tag), math.inf) for it in releases]


@contextlib.contextmanager
def registry(name, directory):
    with node(directory) if name == "roadstead" else running(name, directory) as server:
        yield server
    shutil.rmtree(directory, ignore_errors=True)


def with_rule(directory, direction, remote, manual=True):
    rule = {"name": "bench", "direction": direction, "url": remote.url, "repositories": ["bench/**"], "manual": manual}
    return node(directory, replication={"rules": [rule]})


@dataclass
class Sites:
    """A node with a rule, and the remote registry that the rule reaches through the relay."""

    direction: str
    local: object
    remote: object
    relay: object

    @property
    def source(self):
        return self.local if self.direction == "push" else self.remote

    @property
    def target(self):
        return self.remote if self.direction == "push" else self.local

    def hosts(self):
        """The source and the target, for a client at the local site."""
        hosts = [f"127.0.0.1:{it.port}" for it in (self.local, self.relay)]
        return hosts if self.direction == "push" else hosts[::-1]

    def measure(self, work):
        """Returns the seconds that a function of the sites takes, and its requests through the relay."""
        started, before = time.monotonic(), self.relay.requests()
        work(self)
        return Cost(time.monotonic() - started, self.relay.requests() - before)

    def wait_for_first_run(self):
        def has_run():
            (rule,) = self.local.json("replication", "status")["rules"]
            return rule["last_success_unix_ms"]

        until("the rule has reconciled", has_run, 600)


@dataclass
class Cost:
    seconds: float
    requests: int


@contextlib.contextmanager
def two_sites(directory, direction, product="roadstead", manual=True):
    with registry(product, directory / "remote") as remote, distant(remote.port) as relay:
        with with_rule(directory / "local", direction, relay, manual) as local:
            yield Sites(direction, local, remote, relay)


def run_rule(sites):
    sites.local.run("replication", "run", "bench")


def run_idle_rule(sites):
    output = sites.local.run("replication", "run", "bench", "--output=json").stdout
    if any(json.loads(line).get("action") for line in output.splitlines()):
        raise Problem(f"a repeated run found something to do: {output[:1000]}")


def check_rule(sites):
    sites.local.run("replication", "run", "bench", "--check")


def cranes(count):
    crane = condatools.installed("crane")

    def copy_all(sites):
        commands = [[crane, "copy", "--all-tags", *(f"{host}/{name}" for host in sites.hosts())] for name in REPOSITORIES]
        with ThreadPoolExecutor(count) as pool:
            list(pool.map(ran, commands))

    return copy_all


def skopeo_sync(directory):
    skopeo = program("skopeo")

    def sync(sites):
        source, target = sites.hosts()
        selection = directory / "sync.yml"
        selection.write_text(json.dumps({source: {"tls-verify": False, "images": dict.fromkeys(REPOSITORIES, [])}}))
        options = ("--preserve-digests", "--src=yaml", "--dest=docker", "--dest-tls-verify=false")
        ran([skopeo, "--insecure-policy", "sync", *options, selection, f"{target}/bench"])

    return sync


def first_copy(directory, direction, copier, product="roadstead"):
    with two_sites(directory, direction, product) as sites:
        seed(sites.source)
        cost = sites.measure(copier)
        require_complete(sites.target)
    return cost


def report_costs(report, what, costs):
    report.row(f"{what}, seconds", {name: cost.seconds for name, cost in costs.items()}, "{:.2f}")
    report.row(f"{what}, requests", {name: cost.requests for name, cost in costs.items()}, "{:,}")


def compare(report, what, costs, bounds):
    report_costs(report, what, costs)
    for peer, bound in bounds.items():
        report.at_most(f"{what}, time relative to {peer}", costs["roadstead"].seconds / costs[peer].seconds, bound)


def first_run(report, directory, direction):
    copiers = {"roadstead": run_rule, ONE_CRANE: cranes(1), EIGHT_CRANES: cranes(8)}
    costs = {name: first_copy(directory, direction, copier) for name, copier in copiers.items()}
    compare(report, f"{direction} rule, first run of {IMAGES:,} images", costs, {EIGHT_CRANES: 0.5})


def push_rule(report, directory):
    """A push rule copies 100 images in 10 repositories to an empty node. The peers run `crane copy --all-tags` for
    each repository, one at a time and eight at a time."""
    first_run(report, directory, "push")


def pull_rule(report, directory):
    """As `replication-push`, with the relay in front of the source."""
    first_run(report, directory, "pull")


def live(report, directory):
    """Clients push 100 images per second for five seconds, while a push rule runs. A delay lasts from the
    acknowledgment of a push until the target lists the tag, which is polled every 50 ms."""
    releases = [Release(number) for number in range(5 * IMAGES)]
    with two_sites(directory, "push", manual=False) as sites, ThreadPoolExecutor(PUSHERS) as pool:
        seed(sites.source, 0)
        sites.wait_for_first_run()
        started = time.monotonic()

        def push_when_due(number):
            time.sleep(max(started + (number + 1) / PUSHES_PER_SECOND - time.monotonic(), 0))
            return releases[number].push(sites.source.port)

        pushes = pool.map(push_when_due, range(len(releases)))
        arrived = arrivals(sites.target, releases)
        pushed = list(pushes)
    delays = [end - start for start, end in zip(pushed, arrived, strict=False)]
    push_rate, arrival_rate = (len(releases) / (max(times) - started) for times in (pushed, arrived))
    report.row("push rule, images pushed per second", {"roadstead": push_rate}, "{:.1f}")
    report.at_least("push rule, images pushed per second", push_rate, 0.95 * PUSHES_PER_SECOND)
    report.row("push rule, images arriving per second", {"roadstead": arrival_rate}, "{:.1f}")
    report.row("push rule, median delay of an image, seconds", {"roadstead": statistics.median(delays)}, "{:.2f}")
    report.row_at_most("push rule, longest delay of an image, seconds", max(delays), "{:.2f}", 1)


def new_tag(report, directory):
    """The source of a pull rule with the default interval gets three new tags, each when the previous one has
    arrived. A tag that takes more than 20 seconds has an infinite delay."""
    with registry("roadstead", directory / "remote") as source, distant(source.port) as relay:
        seed(source)
        with with_rule(directory / "local", "pull", relay, manual=False) as target:
            Sites("pull", target, source, relay).wait_for_first_run()
            longest = 0
            for release in map(Release, range(IMAGES, IMAGES + 3)):
                pushed = release.push(source.port)
                longest = max(longest, arrivals(target, [release])[0] - pushed)
                if longest == math.inf:
                    break
    report.row_at_most("pull rule, longest delay of a new tag, seconds", longest, "{:.1f}", 10)


def idle_and_check(report, sites, count):
    for what, work, bound in (("run with nothing to do", run_idle_rule, 1), ("check", check_rule, 60)):
        what, cost = f"{sites.direction} rule, {what}, {count:,} images", sites.measure(work)
        report_costs(report, what, {"roadstead": cost})
        report.at_most(f"{what}, seconds", cost.seconds, bound)


def idle(report, directory):
    """After the first run of a push rule and of a pull rule, times another run and `--check`."""
    for direction in ("push", "pull"):
        with two_sites(directory, direction) as sites:
            seed(sites.source)
            run_rule(sites)
            idle_and_check(report, sites, IMAGES)


def seed_tiny(server, count):
    """Pushes images whose only blob is their own config, 100 to a repository."""
    configs = [(f"bench/tiny{number // 100}", b'{"author":"%d"}' % number) for number in range(count)]
    send_all(server, (upload(repository, config) for repository, config in configs))
    manifests = ((repository, manifest(digest_of(config), len(config), [])) for repository, config in configs)
    send_all(server, (put(repository, f"v{number}", body) for number, (repository, body) in enumerate(manifests)))


def large(report, directory):
    """Clients push the same 100,000 images of one blob to both sites, which is faster than a copy. Times the first
    run of a push rule, which compares everything and copies nothing, another run, and `--check`."""
    count = scaled(100_000)
    with two_sites(directory, "push") as sites:
        for server in (sites.source, sites.target):
            seed_tiny(server, count)
        report_costs(report, f"push rule, first comparison, {count:,} images", {"roadstead": sites.measure(run_rule)})
        idle_and_check(report, sites, count)


def bundle(sites, *arguments):
    """Runs a command against the remote site, whose admin port is as distant as its registry."""
    with distant(int(sites.remote.admin.rpartition(":")[2])) as admin:
        ran([roadstead(), "bundle", *arguments, "--registry", sites.relay.url, "--address", f"127.0.0.1:{admin.port}"])


def bundles(report, directory):
    """`bundle create` reads the 100 images from a distant node, and `bundle import` writes them to another. Eight
    cranes copy them in the same direction, from or to a local node. Requests to the admin port are not counted."""
    path = directory / "distant-bundle"
    with two_sites(directory, "pull") as sites:
        seed(sites.source)
        created = sites.measure(lambda sites: bundle(sites, "create", "bench/**", "-o", path))
    with two_sites(directory, "push") as sites:
        imported = sites.measure(lambda sites: bundle(sites, "import", path))
        require_complete(sites.target)
    shutil.rmtree(path)
    for command, direction, cost in (("create", "pull", created), ("import", "push", imported)):
        costs = {"roadstead": cost, EIGHT_CRANES: first_copy(directory, direction, cranes(8))}
        compare(report, f"bundle {command} of {IMAGES:,} images", costs, {EIGHT_CRANES: 1})


def with_distribution(report, directory):
    """A push rule and a pull rule copy the 100 images to and from a distant Distribution 3. The peers are
    `crane copy --all-tags` for one repository at a time, and one `skopeo sync`."""
    copiers = {"roadstead": run_rule, ONE_CRANE: cranes(1), SKOPEO: skopeo_sync(directory)}
    for direction in ("push", "pull"):
        costs = {name: first_copy(directory, direction, copier, PEER) for name, copier in copiers.items()}
        compare(report, f"{direction} rule with Distribution 3, {IMAGES:,} images", costs, {ONE_CRANE: 1, SKOPEO: 1})


def cpu_to_copy_referrers(directory, count):
    repository, image = REPOSITORIES[0], Image("subject")
    documents = [b'{"name":"%d"}' % number for number in range(count)]
    fields = {"artifactType": SPDX, "subject": descriptor(MANIFEST, image.manifest)}
    manifests = [manifest_of(descriptor(EMPTY, b"{}"), [descriptor(SPDX, it)], **fields) for it in documents]
    bodies = [json.dumps(it).encode() for it in manifests]
    with node(directory / "target") as target, with_rule(directory / "source", "push", target) as source:
        with Connection(source.port) as connection:
            connection.push_image(repository, "v1", image)
        send_all(source, (upload(repository, blob) for blob in (b"{}", *documents)))
        send_all(source, (put(repository, digest_of(body), body) for body in bodies))
        before = source.cpu() + target.cpu()
        source.run("replication", "run", "bench")
        seconds = source.cpu() + target.cpu() - before
        with Connection(target.port) as connection:
            for body in bodies:
                connection.ask(request("GET", f"/v2/{repository}/manifests/{digest_of(body)}"), expect=200)
    return seconds


def referrers(report, directory):
    """A push rule copies one image with 1,000 referrers, and one with 3,000, without the relay. Each referrer has
    its own blob. The CPU time is that of both nodes."""
    few = scaled(1000)
    seconds = {count: cpu_to_copy_referrers(directory, count) for count in (few, 3 * few)}
    for count, value in seconds.items():
        report.row(f"push rule, one image with {count:,} referrers, CPU seconds", {"roadstead": value}, "{:.2f}")
    report.at_most("CPU time to copy three times the referrers, relative", seconds[3 * few] / seconds[few], 3.6)


PARTS = {
    "replication-push": push_rule,
    "replication-live": live,
    "replication-pull": pull_rule,
    "replication-new-tag": new_tag,
    "replication-idle": idle,
    "replication-large": large,
    "replication-bundles": bundles,
    "replication-distribution": with_distribution,
    "replication-referrers": referrers,
}
