"""The parts of the benchmark of several nodes: what each measures, and what it must come to.

Peers run beside Roadstead and are measured in turn, round by round. The middle of the rounds counts.
"""

import re
import resource
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from failover import failover
from gotools import Problem
from nodes import COUNT, Etcds, Roadsteads, cluster
from parts import PEER, Rounds, wrk
from scale import SCALE
from servers import program, running, say
from wire import MANIFEST, Connection, Image, digest_of

OURS = "roadstead"
ETCD = "etcd"
ROUNDS = 5
SECONDS = max(round(5 * SCALE), 1)
READERS = 16  # of each of three clients
WRITERS = 32
REPOSITORIES = 64
IDLE_SECONDS = max(round(30 * SCALE), 2)
SETTLED_AFTER = max(10 * SCALE, 2)

PUTS = str(Path(__file__).resolve().parent / "puts.lua")
# What a tag's row has: a digest, a time, and their two fields' heads.
ROW = 80


def clients_cpu():
    """Seconds of processor time of the clients that have ended."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


class Measured(Rounds):
    """Rounds of clients that ask a server, or nodes, as fast as these answer."""

    def take(self, what, server, loads):
        """Runs the loads at once; each returns its rate and how many answers it had."""
        before, clients_before = server.cpu(), clients_cpu()
        with ThreadPoolExecutor(len(loads)) as pool:
            ended = list(pool.map(lambda load: load(), loads))
        count = sum(done for _, done in ended)
        self.add(what, server.name, sum(rate for rate, _ in ended))
        self.add(f"{what}, servers", server.name, (server.cpu() - before) * 1e6 / count)
        self.add(f"{what}, clients", server.name, (clients_cpu() - clients_before) * 1e6 / count)
        return count

    def tell(self, report, what, text):
        report.row(f"{text}, per second", self.middle(what), "{:,.0f}")
        for who in ("servers", "clients"):
            report.row(f"{text}, CPU microseconds of the {who}", self.middle(f"{what}, {who}"), "{:.1f}")


# --- Reads ---------------------------------------------------------------------------------------


def reads(report, folder):
    """GET of a manifest by tag, spread over three nodes, beside Distribution's one."""
    image = Image("reads")
    rounds = Measured()
    with cluster(Roadsteads, folder) as nodes, running(PEER, folder / PEER) as peer:
        asked = {nodes: nodes.clients_at(), peer: [peer.port] * COUNT}
        for ports in asked.values():
            with Connection(ports[0]) as connection:
                connection.push_image("bench/app", "v1", image)
        for number in range(ROUNDS):
            for server, ports in asked.items():
                rounds.take("reads", server, [get(port) for port in ports])
            say(f"reads, round {number + 1} of {ROUNDS}")
    rounds.tell(report, "reads", "manifest GETs by tag")
    rate = rounds.middle("reads")
    what = "manifest GETs by tag on three nodes, relative to one Distribution node"
    report.at_least(what, rate[OURS] / rate[PEER], 8)


def get(port):
    return lambda: wrk(f"http://127.0.0.1:{port}/v2/bench/app/manifests/v1", READERS, SECONDS)


# --- Puts ----------------------------------------------------------------------------------------


def puts(report, folder):
    """PUT of a tag, beside a put of etcd."""
    image = Image("puts")
    manifest = folder / "manifest.json"
    manifest.write_bytes(image.manifest)
    rounds = Measured()
    with cluster(Roadsteads, folder) as ours, cluster(Etcds, folder) as etcd:
        with Connection(ours.clients_at()[0]) as connection:
            for number in range(REPOSITORIES):
                connection.push_image(f"bench/puts{number}", "v", image)
        for number in range(ROUNDS):
            rounds.take("puts", ours, set_tags(ours.clients_at(), manifest, REPOSITORIES, f"r{number}-"))
            put_all(rounds, "puts", etcd, put_values(etcd.clients_at(), folder))
            say(f"puts, round {number + 1} of {ROUNDS}")
    rounds.tell(report, "puts", "puts through all three nodes")
    rate = rounds.middle("puts")
    report.at_least("tag PUTs through three nodes, relative to etcd puts", rate[OURS] / rate[ETCD], 0.8)


def shares(ports, writers):
    """How many of the clients ask each of the ports."""
    return [(port, writers // len(ports) + (turn < writers % len(ports))) for turn, port in enumerate(ports)]


def set_tags(ports, manifest, repositories, tags, writers=WRITERS):
    def load(port, clients):
        script = (PUTS, str(manifest), MANIFEST, str(repositories), f"{tags}{port}-")
        return lambda: wrk(f"http://127.0.0.1:{port}", clients, SECONDS, script)

    return [load(port, clients) for port, clients in shares(ports, writers)]


def field(number, content):
    """A field of bytes of a protobuf message, shorter than 128 bytes."""
    return bytes([number << 3 | 2, len(content)]) + content


def put_values(ports, folder, writers=WRITERS):
    """Puts of a key for each node with a value of a tag row's size."""
    value = digest_of(b"").encode().ljust(ROW, b".")

    def load(port, clients):
        message = field(1, f"bench/puts/{port}".encode()) + field(2, value)
        body = folder / f"put-{port}"
        body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
        return lambda: h2load(port, clients, body)

    return [load(port, clients) for port, clients in shares(ports, writers)]


def h2load(port, connections, body):
    """Puts a second into etcd by gRPC, and how many there were."""
    command = [program("h2load"), "-t1", f"-c{connections}", "-m1", f"-D{SECONDS}", "-d", str(body)]
    command += ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    command.append(f"http://127.0.0.1:{port}/etcdserverpb.KV/Put")
    out = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    found = re.search(r"(\d+) succeeded, (\d+) failed, (\d+) errored, (\d+) timeout", out)
    done, *bad = (int(number) for number in found.groups()) if found else (0,)
    if not done or any(bad):
        raise Problem(f"h2load on port {port}: {out}")
    return done / SECONDS, done


def put_all(rounds, what, etcd, loads):
    """Has etcd say whether it made all the puts: an answer's HTTP status says nothing of gRPC's."""
    before = etcd.revision()
    count = rounds.take(what, etcd, loads)
    put = etcd.revision() - before
    if put < count:
        raise Problem(f"etcd made {put} puts of the {count} that it answered")


# --- Idle ----------------------------------------------------------------------------------------


def idle(report, folder):
    """What the nodes of a cluster use that nobody asks for anything."""
    with cluster(Roadsteads, folder) as nodes:
        with Connection(nodes.clients_at()[0]) as connection:
            connection.push_image("bench/app", "v1", Image("idle"))
        time.sleep(SETTLED_AFTER)
        leader = nodes.leader()
        before = {number: node.cpu() for number, node in enumerate(nodes.nodes)}
        began = time.monotonic()
        time.sleep(IDLE_SECONDS)
        took = time.monotonic() - began
        used = {number: (node.cpu() - before[number]) * 100 / took for number, node in enumerate(nodes.nodes)}
        if nodes.leader() != leader:
            say("another node leads than before: what an election takes is in the figures")
    named = {"leader" if nodes.nodes[number] is leader else f"node {number}": share for number, share in used.items()}
    report.row(f"CPU time of a node of an idle cluster in {IDLE_SECONDS} s, % of a core", named, "{:.2f}")
    report.at_most("CPU time of the busiest node of an idle cluster, % of a core", max(used.values()), 1)


PARTS = {"reads": reads, "puts": puts, "failover": failover, "idle": idle}
