"""Measured clusters of Roadstead, over one directory of blobs, and of etcd. Both use their program's defaults."""

import contextlib
import json
import shutil
import signal

from kit.client import fetched
from kit.clusters import Cluster
from kit.ports import free_address
from servers import Measured, prepared, program

COUNT = 3


class Nodes(Cluster):
    """Measured servers that keep their files in `folder`."""

    def __init__(self, folder, nodes):
        super().__init__(nodes[0].name, nodes)
        self.folder = folder

    def cut_off(self):
        self.stop(signal.SIGKILL)

    def cpu(self):
        return sum(node.cpu() for node in self.running())

    def clients_at(self):
        """The ports for clients."""
        return [node.port for node in self.running()]


class Roadsteads(Nodes):
    name = "roadstead"
    # More keys of the `cluster` section.
    settings = {"name": "bench"}

    def __init__(self, folder, size=COUNT):
        super().__init__(folder, [prepared(self.name, folder / str(number)) for number in range(size)])
        for node in self.nodes:
            node.ready_path = "/readyz"
            node.sections["storage"]["filesystem"]["rootdirectory"] = str(folder / "blobs")
            node.export_metrics()
            node.use_datadir()
        if size > 1:
            self.join(**self.settings)


class Etcd(Measured):
    ready_path = "/health"

    def __init__(self, folder, name, peers):
        super().__init__("etcd", folder / name)
        self.command = [
            program("etcd", "ETCD"),
            f"--name={name}",
            f"--data-dir={self.home / 'data'}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={peers[name]}",
            f"--initial-advertise-peer-urls={peers[name]}",
            f"--initial-cluster={','.join(map('='.join, peers.items()))}",
        ]

    def status(self):
        return json.loads(fetched(self.address, "/v3/maintenance/status", "{}"))

    def is_leader(self):
        status = self.status()
        return status["header"]["member_id"] == status.get("leader")


class Etcds(Nodes):
    name = "etcd"

    def __init__(self, folder):
        peers = {f"node{number}": f"http://{free_address()}" for number in range(COUNT)}
        super().__init__(folder, [Etcd(folder, name, peers) for name in peers])

    def revision(self):
        """How many puts there were, and one more."""
        return int(self.leader().status()["header"]["revision"])


@contextlib.contextmanager
def started(nodes):
    """Runs new nodes until the block ends, and then removes their directory."""
    try:
        nodes.start()
        nodes.leader()
        yield nodes
    finally:
        nodes.cut_off()
        shutil.rmtree(nodes.folder, ignore_errors=True)


@contextlib.contextmanager
def cluster(kind, folder):
    """Runs three new nodes, which must still run when the block ends."""
    with started(kind(folder / kind.name)) as nodes:
        yield nodes
        for node in nodes.running():
            node.stop()
