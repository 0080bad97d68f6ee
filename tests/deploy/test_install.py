"""`cargo install --git` of the committed HEAD.

Set CARGO_BUILD_BUILD_DIR to reuse compiled dependencies, and ROCKSDB_LIB_DIR to link a prebuilt RocksDB.
"""

import re
import unittest

from client import Client
from harness import REPOSITORY, Server, directory, run


class Cargo(unittest.TestCase):
    def test_installed_binary_serves_outside_the_checkout(self):
        prefix = directory()
        revision = run("git", "rev-parse", "HEAD", cwd=REPOSITORY)
        run("cargo", "install", "--locked", "--git", REPOSITORY.as_uri(), "--rev", revision, "--root", prefix,
            "--target-dir", directory(), "roadstead", cwd=REPOSITORY, timeout=4 * 3600)
        self.assert_serves(prefix / "bin/roadstead")

    def assert_serves(self, binary):
        addresses = {"REGISTRY_HTTP_ADDR": "127.0.0.1:0", "REGISTRY_CLUSTER_ADMIN_ADDR": "127.0.0.1:0"}
        server = Server(self.addCleanup, binary, "serve", env=addresses)
        client = Client(server.wait_for("the address", lambda: re.search(r"http://(127.0.0.1:\d+)", server.log()))[1])
        self.assertEqual(client.push(), client.pull())
