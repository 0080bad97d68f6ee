"""The commands of docs/guides/backup.md that copy a store and restore the copy, on stores with an imported tree."""

import contextlib
import shutil
import unittest

import other_servers
import server
from client import Client
from harness import BINARY, Node, code_blocks, directory, run, shared

(TAKE,), (COPY,), (RESTORE,) = (
    code_blocks("backup.md", f"## {heading}") for heading in ("Take a backup", "Back up the blobs", "Rehearse a restore")
)
# Shortens the restore's wait for running nodes.
FAST = {"ROADSTEAD_HEARTBEAT_MS": "1000"}


class Backup(unittest.TestCase):
    def setUp(self):
        self.files = directory()
        reservations = contextlib.ExitStack()
        self.addCleanup(reservations.close)
        self.address, self.admin = (f"127.0.0.1:{port}" for port in server.reserve_ports(2, reservations))
        self.client = Client(self.address)

    def filesystem(self, name):
        return {"filesystem": {"rootdirectory": str(self.files / name)}}

    def configure(self, name, storage):
        node = Node(self.address, admin=self.admin, storage=storage)
        node.config, node.variables = self.files / f"{name}.yml", FAST
        node.use_datadir()
        node.configure()
        return node

    def shell(self, script, is_online=True):
        address = f"--address={self.admin}" if is_online else ""
        return run("sh", "-ec", f'roadstead() {{ "{BINARY}" "$@" {address}; }}\n{script}', cwd=self.files, env=FAST)

    def import_tree(self, storage, export_options=""):
        """Starts a registry on a Distribution tree, which an export from another one has written."""
        self.node = self.configure("config", storage)
        origin = self.configure("origin", self.filesystem("origin")).start(self.addCleanup)
        self.layers = {"imported": self.client.push("imported")}
        self.shell(f"roadstead export --to config.yml {export_options}")
        origin.close()
        self.node.start(self.addCleanup)
        self.shell("roadstead import")

    def assert_copy_restores(self, prefix):
        self.layers["pushed"] = self.client.push("pushed")
        copy = COPY.replace("/var/lib/registry", "store").replace("/backup/registry", "copy").strip()
        self.shell(f"{TAKE}{copy} || {{ [ $? = 24 ] && {copy}; }}")
        self.assertEqual((self.files / "prefixes.txt").read_text().split(), [prefix, "roadstead/v1/"])
        self.node.close()
        shutil.rmtree(self.files / "store")

        rehearsal = self.configure("rehearsal", self.filesystem("copy"))
        self.shell(RESTORE, is_online=False)
        rehearsal.start(self.addCleanup)
        self.assertEqual({tag: self.client.pull(tag) for tag in self.layers}, self.layers)

    def test_imported_tree(self):
        self.import_tree(self.filesystem("store"))
        self.assert_copy_restores("docker/registry/v2/")

    def test_azure_tree_after_a_move(self):
        store = shared.enter_context(server.running("azure", self.files / "azure", other_servers.azure))
        azure = {
            "serviceurl": f"{store.endpoint}/test", "container": store.bucket,
            "accountname": store.access_key, "accountkey": store.secret_key,
        }
        self.import_tree({"azure": azure, "next": self.filesystem("store")}, "--azure-v2")
        self.assertIn("/docker/registry/v2/", self.shell("roadstead store prefixes").split())
        self.shell("roadstead store move start --wait; roadstead store move finish --yes")
        self.assert_copy_restores("azure-v2/docker/registry/v2/")
