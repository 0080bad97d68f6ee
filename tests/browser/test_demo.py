"""`make demo`, without its build."""

import os
import signal
import socket
import tempfile
import unittest
from pathlib import Path

from kit.ports import free_port, is_listening
from kit.processes import BINARY, Daemon, execute
from kit.waiting import until

DEMO = Path(__file__).resolve().parents[2] / "deploy/demo/run.py"


def free_ports():
    """Returns the first of two adjacent ports."""
    while is_listening((port := free_port()) + 1):
        pass
    return port


class Demo(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.scratch = Path(scratch.name)
        self.directory = self.scratch / "a demo"

    def start(self, port, environment):
        demo = Daemon([DEMO, BINARY, self.directory, port], self.scratch / "log", env=environment)
        self.addCleanup(demo.end, signal.SIGTERM)
        until("the demo", lambda: demo.poll() is not None or "Ctrl-C" in demo.log(), max_delay=0.2)
        self.assertIsNone(demo.poll(), demo.log())
        return demo

    def test_samples_survive_a_restart_and_leave_another_registry_alone(self):
        other = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(other.close)
        environment = {
            **os.environ,
            "ROADSTEAD_ADMIN_ADDR": f"127.0.0.1:{other.getsockname()[1]}",
            "ROADSTEAD_CONTEXT": "production",
            "ROADSTEAD_CONTEXTS": str(self.scratch / "contexts.json"),
            "REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY": str(self.scratch / "store"),
        }

        def roadstead(*arguments):
            return execute(self.directory / "roadstead", *arguments, env=environment).stdout

        port = free_ports()
        demo = self.start(port, environment)
        self.assertRegex(roadstead("image", "list", "platform/base"), r"(?s)refused,unsigned.*verified")
        self.assertIn("build-101", roadstead("retention", "preview"))
        until("a finding", lambda: "SAMPLE-0002" in roadstead("vulnerabilities", "overview"))
        roadstead("trash", "restore", "shop/cart:pr-17")
        self.assertEqual(demo.end(signal.SIGINT), 0, demo.log())
        self.assertFalse(is_listening(port))

        self.start(free_ports(), environment)
        self.assertIn("pr-17", roadstead("tag", "list", "shop/cart"))
        for path in [self.directory, *self.directory.rglob("*")]:
            if "data" not in path.relative_to(self.directory).parts:
                self.assertEqual(path.stat().st_mode & 0o077, 0, path)
        self.assertEqual({path.name for path in self.scratch.iterdir()}, {"a demo", "log"})
        other.setblocking(False)
        self.assertRaises(BlockingIOError, other.accept)

    def test_refuses_a_taken_port_and_a_foreign_directory(self):
        port = free_ports()
        for taken in (port, port + 1):
            with socket.create_server(("127.0.0.1", taken)):
                self.assertIn(f"cannot use port {taken}", execute(DEMO, BINARY, self.directory, port, statuses=[1]).stderr)
        self.directory.mkdir()
        (self.directory / "notes").touch()
        self.assertIn("is not empty", execute(DEMO, BINARY, self.directory, port, statuses=[1]).stderr)
        self.assertEqual([path.name for path in self.directory.iterdir()], ["notes"])
