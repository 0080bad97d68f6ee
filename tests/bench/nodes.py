"""Three servers that are one: a cluster of Roadstead over one folder of blobs, and one of etcd.

Each node is a process of its own with a folder of its own, on loopback, with the defaults of its program.
"""

import abc
import contextlib
import json
import shutil
import time

from kit.configuration import filesystem, member_settings
from kit.ports import free_ports
from kit.probes import LEADS, fetched, leader
from servers import PORTS, Measured, command_of, program

COUNT = 3


class Cluster(abc.ABC):
    """Nodes that are started together; those that run are in `nodes`, by their numbers."""

    name = ""
    # What a node listens on.
    ports_each = 0

    def __init__(self, folder):
        self.folder = folder
        chosen = free_ports(COUNT * self.ports_each, PORTS)
        self.ports = [chosen[number :: COUNT] for number in range(COUNT)]
        self.nodes = {}

    @abc.abstractmethod
    def spawn(self, number):
        """Starts the process of a node."""

    @abc.abstractmethod
    def leads(self, number):
        """Whether a node says that it leads."""

    def start(self, *numbers):
        for number in numbers:
            (self.folder / str(number)).mkdir(parents=True, exist_ok=True)
            self.nodes[number] = self.spawn(number)
        for number in numbers:
            self.nodes[number].become_ready()

    def kill(self, number):
        """Ends a node's process by SIGKILL; returns when that was."""
        at = time.monotonic()
        # A wait with a deadline polls, which would add to the measured time.
        self.nodes[number].end(seconds=None)
        del self.nodes[number]
        return at

    def stop(self):
        for number, node in list(self.nodes.items()):
            node.stop()
            del self.nodes[number]

    def cut_off(self):
        """Ends the processes that are left, and waits for nothing that they might want to do before."""
        for node in self.nodes.values():
            node.end()
        self.nodes.clear()

    def cpu(self):
        return sum(node.cpu() for node in self.nodes.values())

    def leader(self):
        """Which node leads, once one does."""
        return leader(self.nodes, self.leads)

    def clients_at(self):
        """The ports that clients ask."""
        return [self.ports[number][0] for number in sorted(self.nodes)]


class Roadsteads(Cluster):
    name = "roadstead"
    ports_each = 3
    # More lines of the `cluster` section.
    settings = ""

    def spawn(self, number):
        port, debug, peer = self.ports[number]
        own = self.folder / str(number)
        peers = [ports[2] for ports in self.ports]
        settings = member_settings("bench", own / "metadata", debug, peer, peers) + self.settings
        driver = filesystem(self.folder / "blobs")
        return Measured(self.name, own, port, command_of(self.name, own, port, settings, driver), "/readyz")

    def leads(self, number):
        return LEADS in fetched(self.ports[number][1], "/metrics")


class Etcds(Cluster):
    name = "etcd"
    ports_each = 2

    def spawn(self, number):
        own = self.folder / str(number)
        port, peer = self.ports[number]
        members = ",".join(f"node{other}=http://127.0.0.1:{ports[1]}" for other, ports in enumerate(self.ports))
        command = [
            program("etcd", "ETCD"),
            f"--name=node{number}",
            f"--data-dir={own / 'data'}",
            f"--listen-client-urls=http://127.0.0.1:{port}",
            f"--advertise-client-urls=http://127.0.0.1:{port}",
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
            f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
            f"--initial-cluster={members}",
        ]
        return Measured(self.name, own, port, command, "/health")

    def status(self, number):
        return json.loads(fetched(self.ports[number][0], "/v3/maintenance/status", "{}"))

    def leads(self, number):
        status = self.status(number)
        return status["header"]["member_id"] == status.get("leader")

    def revision(self):
        """How many puts there were, and one more."""
        return int(self.status(self.leader())["header"]["revision"])


@contextlib.contextmanager
def cluster(kind, folder):
    """A fresh cluster of three, in a folder that is gone afterwards."""
    made = kind(folder / kind.name)
    try:
        made.start(*range(COUNT))
        made.leader()
        yield made
        made.stop()
    finally:
        made.cut_off()
        shutil.rmtree(made.folder, ignore_errors=True)
