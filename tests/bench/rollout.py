"""Pull storms, large layers and the cost of writes, compared with Distribution 3.

The docstring of each part describes its method on the benchmark page.
"""

import os
import resource
import shutil
from contextlib import contextmanager

import clustered
import signed
import storeconfig
from gotools import Problem
from layers import MIB, Layer
from link import Link
from nodes import Etcds, Roadsteads, cluster
from parts import GIB, Rounds, image_round, renew_memory, settled
from scale import SCALE
from servers import all_running, running
from stored import Bucket
from wire import Connection, Image

OURS, PEER = BOTH = ("roadstead", "distribution3")
ROUNDS = 3 if SCALE >= 1 else 1
LARGE_MIB = int(float(os.environ.get("BENCH_LAYER_GIB", "10")) * 1024)


def scaled(amount, minimum=1):
    return max(int(amount * SCALE), minimum)


@contextmanager
def on_store(name, folder, link=None):
    """Runs a registry on a new prefix of the bucket, without redirects."""
    root = f"rollout/{os.urandom(4).hex()}"
    lines = storeconfig.lines(root=root, endpoint=link and f"http://127.0.0.1:{link.port}")
    if not any("forcepathstyle" in line for line in lines):
        lines.append("    forcepathstyle: true")
    driver = "\n".join([*lines, "  redirect: {disable: true}"])
    settings = f"cluster:\n  datadir: {folder / root / 'metadata'}\n"
    try:
        with running(name, folder / root, settings=settings, driver=driver) as server:
            yield server
    finally:
        shutil.rmtree(folder / root, ignore_errors=True)
        signed.remove(Bucket(), f"{root}/")


def compare(folder, layer, measure):
    """Returns `measure(server, link)` for each registry, after a push of the layer."""
    values = {}
    for name in BOTH:
        with Link(Bucket().port) as link, on_store(name, folder, link) as server:
            layer.push(server)
            values[name] = measure(server, link)
    return values


def by_name(values, index):
    return {name: value[index] for name, value in values.items()}


def store_storm(report, folder):
    """40 clients pull a 64 MiB layer that was never pulled from one node, and 400 clients pull one of 16 MiB."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(files_max, 8192), files_max))
    for clients, mib in ((scaled(40, 2), scaled(64)), (scaled(400, 20), scaled(16))):
        layer = Layer(mib)

        def measure(server, link, layer=layer, clients=clients):
            before = link.received()
            seconds = layer.pull_together(server, clients)
            return (settled(link.received) - before) / layer.size, seconds, server.memory("VmHWM")

        values = compare(folder, layer, measure)
        what = f"{clients} clients pull one cold layer: store reads, in layer sizes"
        report.row(what, by_name(values, 0), "{:.2f}")
        report.row("the same, seconds", by_name(values, 1), "{:.2f}")
        report.row("the same, peak memory, MB", by_name(values, 2), "{:.0f}")
        report.at_most(what, values[OURS][0], 1.1)


def store_slow(report, folder):
    """One client pulls a cold 512 MiB layer while a proxy limits each connection to the store to 40 MB/s."""
    layer = Layer(scaled(512))

    def measure(server, link):
        link.limit(40_000_000)
        return layer.size / layer.pull(server) / 1e6

    rates = compare(folder, layer, measure)
    what = "one cold layer at 40 MB/s per store connection, MB/s"
    report.row(what, rates, "{:.0f}")
    report.at_least(what, rates[OURS], 240)


def store_down(report, folder):
    """A client pulls a 64 MiB layer, the store starts to refuse connections, and the client pulls again."""
    layer = Layer(scaled(64))

    def measure(server, link):
        layer.pull(server)
        settled(link.received)
        link.cut()
        try:
            layer.pull(server, timeout=5)
        except (Problem, OSError):
            return "fails"
        return "served"

    results = compare(folder, layer, measure)
    what = "a recently pulled layer while the store is down"
    report.row(what, results, "{}")
    report.at_least(what, results[OURS] == "served", 1)


def store_hot(report, folder):
    """One client pulls a 256 MiB layer repeatedly. The CPU time excludes that of the store."""
    layer, rounds = Layer(scaled(256)), Rounds()
    with on_store(OURS, folder) as ours, on_store(PEER, folder) as peer, all_running((OURS,), folder) as (local,):
        servers = {OURS: ours, PEER: peer, "filesystem driver": local}
        for server in servers.values():
            layer.push(server)
            layer.pull(server)
        for _ in range(ROUNDS):
            for name, server in servers.items():
                # The kernel reports CPU time in steps of 10 ms, and `sendfile` needs few of them.
                pulls, before = 2 if name == PEER else 24, server.cpu()
                for _ in range(pulls):
                    layer.pull(server)
                rounds.add("cpu", name, (server.cpu() - before) * GIB / (pulls * layer.size))
    cpu = rounds.middle("cpu")
    report.row("a hot layer, CPU seconds per GiB", cpu, "{:.2f}")
    report.at_most("a hot layer, CPU time relative to the filesystem driver", ratio(cpu, "filesystem driver"), 1.25)


def ratio(values, other):
    """Roadstead's value relative to another, which a trial run may measure as zero."""
    return values[OURS] / values[other] if values[other] else float("nan")


def store_chunks(report, folder):
    """A client imitates containerd's parallel fetch of a cold 256 MiB layer, with six connections and 8 MiB chunks."""
    layer = Layer(scaled(256, 24))

    def measure(server, link):
        before = link.received()
        layer.pull_in_chunks(server, 8 * MIB, 6)
        return (settled(link.received) - before) / layer.size

    reads = compare(folder, layer, measure)
    what = "parallel fetch: store reads, in layer sizes"
    report.row(what, reads, "{:.2f}")
    report.at_most(what, reads[OURS], 1.5)


def measure_large(report, folder, where, start):
    small, large = Layer(scaled(LARGE_MIB / 10)), Layer(scaled(LARGE_MIB, 10))
    # The store, or the store and the blob cache, may hold the layer twice.
    if shutil.disk_usage(folder).free < 2.5 * large.size:
        raise Problem(f"this part needs {2.5 * large.size / GIB:.0f} GiB of disk; set BENCH_LAYER_GIB to use less")
    values = {}
    for name in BOTH:
        with start(name) as server:
            small.push(server)
            small.pull(server)
            before = server.memory("VmHWM")
            values[name] = (large.push(server), large.pull(server), server.memory("VmHWM"), before)
    what = f"a layer of {large.size / GIB:.3g} GiB {where}"
    report.row(f"{what}: push, seconds", by_name(values, 0), "{:.1f}")
    report.row("the same, first pull, seconds", by_name(values, 1), "{:.1f}")
    report.row("the same, peak memory, MB", by_name(values, 2), "{:.0f}")
    report.row("the same, peak memory with a tenth of the size, MB", by_name(values, 3), "{:.0f}")
    report.at_most(f"{what}: peak memory relative to a tenth of the size", values[OURS][2] / values[OURS][3], 1.25)


def large_layer(report, folder):
    """One push and one pull on the filesystem driver, first of a tenth of the size."""

    @contextmanager
    def start(name):
        with all_running((name,), folder) as (server,):
            yield server

    measure_large(report, folder, "in a directory", start)


def store_large_layer(report, folder):
    """One push and one pull on the object store, first of a tenth of the size."""
    measure_large(report, folder, "in the store", lambda name: on_store(name, folder))


def large_push(report, folder):
    """One client pushes a 512 MiB layer to the filesystem driver and pulls it immediately."""
    rounds = Rounds()
    with all_running(BOTH, folder) as servers:
        for _ in range(ROUNDS):
            layer = Layer(scaled(512))
            for server in servers:
                renew_memory(folder, 2 * layer.size)
                before = server.cpu()
                rounds.add("push", server.name, layer.push(server) * GIB / layer.size)
                rounds.add("cpu", server.name, (server.cpu() - before) * GIB / layer.size)
                rounds.add("pull", server.name, layer.pull(server) * GIB / layer.size)
    cpu = rounds.middle("cpu")
    report.row("large push to a directory, CPU seconds per GiB", cpu, "{:.2f}")
    report.row("the same, seconds per GiB", rounds.middle("push"), "{:.2f}")
    report.row("the same, first pull, seconds per GiB", rounds.middle("pull"), "{:.2f}")
    report.at_most("large push, CPU time relative to Distribution 3", ratio(cpu, PEER), 0.7)


def fsyncs(report, folder):
    """`strace` counts the fsyncs for 160 small images. It slows the server, so more log writes share an fsync.
    400 earlier images create most of the 256 directories for objects."""
    counts = {clients: {} for clients in (1, 8, scaled(80, 10))}
    with all_running(BOTH, folder, traced=True) as servers:
        for server in servers:
            image_round(server, 8, scaled(50), True, 60)
            for clients, count in counts.items():
                before = settled(server.syncs)
                images, _, _ = image_round(server, clients, scaled(160 / clients), True, 60)
                count[server.name] = (settled(server.syncs) - before) / images
    for clients, count in counts.items():
        report.row(f"fsyncs per small image, {clients} at a time", count, "{:.1f}")
    report.at_most("fsyncs per small image, 8 at a time", counts[8][OURS], 8)


def tag_puts(report, folder):
    """Clients add tags in 64 repositories on three Roadstead nodes and on one Distribution node, or put
    keys into three etcd nodes, for 5 s each. See [Cluster](#cluster) for the differences."""
    image, manifest, rounds = Image("puts"), folder / "manifest.json", clustered.Measured()
    manifest.write_bytes(image.manifest)
    repositories, sizes = scaled(clustered.REPOSITORIES), (scaled(32, 3), scaled(320, 30))
    with cluster(Roadsteads, folder) as ours, cluster(Etcds, folder) as etcd, all_running((PEER,), folder) as (peer,):
        registries = {ours: ours.clients_at(), peer: [peer.port]}
        for ports in registries.values():
            with Connection(ports[0]) as connection:
                for number in range(repositories):
                    connection.push_image(f"bench/puts{number}", "v", image)
        for number in range(ROUNDS):
            for clients in sizes:
                for server, ports in registries.items():
                    tags = f"r{number}-{clients}-"
                    rounds.take(clients, server, clustered.set_tags(ports, manifest, repositories, tags, clients))
                clustered.put_all(rounds, clients, etcd, clustered.put_values(etcd.clients_at(), folder, clients))
    for clients in sizes:
        rates = rounds.middle(clients)
        report.row(f"tag PUTs by {clients} clients, per second", rates, "{:,.0f}")
        report.row("the same, CPU microseconds each", rounds.middle(f"{clients}, servers"), "{:.0f}")
        report.at_least(f"tag PUTs by {clients} clients, relative to etcd puts", ratio(rates, "etcd"), 0.8)


PARTS = {
    "store-storm": store_storm,
    "store-slow": store_slow,
    "store-down": store_down,
    "store-hot": store_hot,
    "store-chunks": store_chunks,
    "store-large-layer": store_large_layer,
    "large-layer": large_layer,
    "large-push": large_push,
    "fsyncs": fsyncs,
    "tag-puts": tag_puts,
}
