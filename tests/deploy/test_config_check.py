"""The script with which the chart checks its `config` value. It needs no cluster."""

import os
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / "deploy/helm/roadstead/scripts/check-config.sh"


class ConfigCheck(unittest.TestCase):
    def check(self, log):
        # The socket does not listen, so the script finds no node at its address.
        with tempfile.TemporaryDirectory() as directory, socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            config = Path(directory, "config.yml")
            address = "{}:{}".format(*reserved.getsockname())
            config.write_text(f"version: 0.1\nlog: {log}\nstorage: {{inmemory: {{}}}}\nhttp: {{addr: '{address}'}}\n")
            Path(directory, "roadstead").symlink_to(os.environ["ROADSTEAD"])
            environment = {"PATH": f"{directory}:{os.environ['PATH']}", "REGISTRY_CONFIGURATION_PATH": str(config)}
            return subprocess.run(["sh", SCRIPT], env=environment, capture_output=True, text=True, timeout=60)

    def test_refuses_only_what_a_node_would_refuse(self):
        for log, status, text in [
            ("{level: debug}", 0, "accepted"),
            ("{frobnicate: 1}", 0, "the pods ignore those keys"),
            ("{levle: debug}", 1, "did you mean log.level"),
            ("{frobnicate: 1, level: loud}", 1, "refused"),
        ]:
            with self.subTest(log):
                result = self.check(log)
                self.assertEqual(result.returncode, status, result.stdout)
                self.assertIn(text, result.stdout)
