"""The table of faults. Each is a context manager that takes the cluster, the node and one of its peers."""

import contextlib
import os
import shutil
import signal
import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from harness import directory, run
from kit.processes import BINARY

from cluster import FAKETIME, PEER_PORT, PROXY, STORE


@contextlib.contextmanager
def filled_disk(free_share, cluster, node, peer, keeps_growing=True):
    """Like a runaway log file, a filler that keeps growing also takes the space that the node frees."""
    path, ended = node.disk / "filler", threading.Event()

    def fill():
        usage = shutil.disk_usage(node.disk)
        if (surplus := usage.free - int(usage.total * free_share)) > 0:
            # The node may take some of that space first.
            with open(path, "ab") as file, contextlib.suppress(OSError):
                os.posix_fallocate(file.fileno(), file.tell(), min(surplus, 8 << 20))
        return surplus > 0

    def keep_filling():
        while keeps_growing and not ended.wait(0.1):
            fill()

    for _ in range(1000):
        if not fill():
            break
    thread = threading.Thread(target=keep_filling, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        path.unlink()


# The default reserve is 2% of the disk.
below_reserve = partial(filled_disk, 0.015)
no_space = partial(filled_disk, 0)


@contextlib.contextmanager
def slow_disk(cluster, node, peer):
    node.slow_fsync_file.touch()
    yield
    node.slow_fsync_file.unlink()


@contextlib.contextmanager
def hung_disk(cluster, node, peer):
    node.slow_fsync_file.write_text("hang")
    yield
    node.slow_fsync_file.unlink()


@contextlib.contextmanager
def firewall(node, *rules):
    for rule in rules:
        node.run("iptables", "--wait", "--append", *rule.split())
    yield
    for rule in rules:
        node.run("iptables", "--wait", "--delete", *rule.split())


def refused_store(cluster, node, peer):
    return firewall(node, f"OUTPUT -d {STORE} -p tcp -j REJECT --reject-with tcp-reset")


def silent_store(cluster, node, peer):
    return firewall(node, f"INPUT -s {STORE} -j DROP")


def dropped_packets(cluster, node, peer):
    return firewall(node, "INPUT -i eth0 -j DROP", "OUTPUT -o eth0 -j DROP")


def one_way_cut(cluster, node, peer):
    """The node cannot connect to its peer, but the peer can connect to it."""
    return firewall(peer, f"INPUT -s {node.host} -p tcp --dport {PEER_PORT} -j DROP")


def closed_peer_port(cluster, node, peer):
    return firewall(node, f"INPUT -i eth0 -p tcp --dport {PEER_PORT} -j DROP")


def mtu_black_hole(cluster, node, peer):
    """Heartbeats reach the node, but large log entries do not."""
    return firewall(node, f"INPUT -i eth0 -p tcp --dport {PEER_PORT} -m length --length 1400:65535 -j DROP")


@contextlib.contextmanager
def two_way_cut(cluster, node, peer):
    with one_way_cut(cluster, node, peer), one_way_cut(cluster, peer, node):
        yield


@contextlib.contextmanager
def frozen(cluster, node, peer):
    node.unit.process.send_signal(signal.SIGSTOP)
    yield
    node.unit.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def replaced(contents):
    """Replaces each file atomically, and restores it afterwards."""

    def install(files):
        for path, text in files.items():
            path.with_suffix(".new").write_text(text)
            path.with_suffix(".new").chmod(0o600)
            path.with_suffix(".new").replace(path)

    originals = {path: path.read_text() for path in contents}
    install(contents)
    yield
    install(originals)


def clock_ahead(cluster, node, peer):
    return replaced({node.clock_file: "+7m"})


def renewed(node, stem, names, *options, env=None):
    """Installs a certificate from `cluster certs` as the node's STEM.pem and STEM.key."""
    files = directory()
    run(BINARY, "cluster", "certs", f"--folder={files}", *options, ",".join(names), env=env)
    return replaced({node.files / f"{stem}.{end}": (files / f"{names[0]}.{end}").read_text() for end in ("pem", "key")})


@contextlib.contextmanager
def bad_peer_certificate(node, peer, host, *options):
    assert node.passes_config_check(), "`config check` refuses the generated files"
    with renewed(node, "peer", [host], *options):
        yield
        assert not node.passes_config_check(), "`config check` accepts the certificate"
        # This opens new connections, which succeed only if the node has kept its old certificate.
        node.admin("cluster", "ok-to-stop", peer.peer, "--wait=30s")


def wrong_ca(cluster, node, peer):
    return bad_peer_certificate(node, peer, node.host)


def wrong_host(cluster, node, peer):
    return bad_peer_certificate(node, peer, "other.example", f"--ca={cluster.setup}/ca/cluster-ca.pem")


def expired_https(cluster, node, peer):
    past = {"LD_PRELOAD": FAKETIME, "FAKETIME": "-2d"}
    return renewed(node, "https", [node.host, PROXY], f"--ca={cluster.ca}", "--days=1", env=past)


@dataclass
class Fault:
    name: str
    inject: Callable
    # A pattern for "NAME: CAUSE" of a condition of the node. {peer} stands for the ID of the peer.
    condition: str
    # How clients can still pull when all nodes have the fault: by "tag", by "digest", or not at all.
    pulls_by: str | None = "tag"
    # Whether the node responds to nobody, so that HAProxy must close its connections.
    is_silent: bool = False
    may_exit: bool = False
    # Whether the node must fail /readyz and give up leadership, while it passes /livez.
    steps_aside: bool = False


FAULTS = [
    Fault("disk_low", below_reserve, "disk_full:", steps_aside=True),
    Fault("disk_full", no_space, "disk_full:|node_(unreachable|failed):.*(disk|space)", may_exit=True),
    Fault("disk_slow", slow_disk, "disk_slow:", "digest", steps_aside=True),
    Fault("store_refused", refused_store, "store_unavailable:", steps_aside=True),
    Fault("store_silent", silent_store, "store_unavailable:", steps_aside=True),
    Fault("frozen", frozen, "node_unreachable:", None, is_silent=True),
    Fault("packets_dropped", dropped_packets, "node_unreachable:", None, is_silent=True),
    Fault("one_way_cut", one_way_cut, r"peer_link_down:.*cannot connect to node {peer}\b", "digest"),
    Fault("clock_ahead", clock_ahead, "clock_wrong:", steps_aside=True),
    Fault("certificate_wrong_ca", wrong_ca, "reload_failed:.*certificate"),
    Fault("certificate_wrong_host", wrong_host, "reload_failed:.*certificate"),
    Fault("certificate_expired", expired_https, "certificate_expired:", None),
]
