"""The fixtures of the import tests: a mock Harbor, and a Roadstead node that requires a login."""

from __future__ import annotations

import base64
import contextlib
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from artifacts import Manifest
from kit import nodes
from kit.processes import BINARY
from mock_harbor import Harbor
from state import ADMIN, ADMIN_PASSWORD

USER, PASSWORD = "operator", "correct-horse"
SETTINGS = f"""\
auth: {{htpasswd: {{realm: test, path: htpasswd}}}}
access:
  rules: [{{repositories: ["**"], actions: [admin], users: [{USER}]}}]
notifications:
  allow: {{networks: [127.0.0.1/32]}}
secrets: {{keyfile: secrets.key}}
"""


def basic(user: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


class Node(nodes.Node):
    """A running node. Its HTTP methods and commands act as the administrator `USER`."""

    user = USER

    def __init__(self, stack: contextlib.ExitStack, settings: str = "", http: str = "", base: str = SETTINGS) -> None:
        """`settings` adds top-level sections to those of `base`, and `http` adds lines to that section."""
        super().__init__(Path(stack.enter_context(tempfile.TemporaryDirectory())), http + base + settings, BINARY)
        self._stack = stack
        self.headers.update(basic(USER, PASSWORD))
        (self.directory / "htpasswd").write_text(self.run("htpasswd", USER, stdin=PASSWORD).stdout)
        (self.directory / "secrets.key").write_bytes(base64.b64encode(os.urandom(32)))
        stack.enter_context(self)
        self.run("login", f"http://{self.admin}", "--username", USER, "--password-stdin", stdin=PASSWORD)

    def spawn(self, *arguments: object, stdin: str = "") -> subprocess.Popen[str]:
        """Starts `roadstead ARGUMENTS` in `directory`. Collect its output with `communicate`."""
        with tempfile.TemporaryFile("w+") as source:
            source.write(stdin)
            source.seek(0)
            process = super().spawn(*arguments, stdin=source, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def push(self, name: str, manifest: Manifest, headers: dict[str, str] | None = None) -> int:
        """Pushes to "shop/web:1.0", or by digest to "shop/web". Returns the last status."""
        for child in manifest.children:
            self.push(name.partition(":")[0], child, headers)
        return self.upload(name, manifest.body, manifest.media_type, *manifest.blobs.values(), **(headers or {}))[0]


def import_command(harbor: Harbor, *arguments: object, user: str = ADMIN) -> list[object]:
    """Returns the arguments for `Node.run` or `Node.spawn`, which must pass the password as `stdin`."""
    return ["import", "harbor", harbor.url, "--username", user, "--password-stdin", *arguments]


class ImportTest(unittest.TestCase):
    """Gives each test an empty `harbor` and an empty `node`, and requires that Harbor is only read."""

    settings = ""

    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.harbor = self.stack.enter_context(Harbor())
        self.node = Node(self.stack, self.settings)

    def tearDown(self) -> None:
        self.assertEqual(self.harbor.writes(), [])

    def run_import(
        self, *arguments: object, user: str = ADMIN, password: str = ADMIN_PASSWORD, status: int | None = 0
    ) -> subprocess.CompletedProcess[str]:
        return self.node.run(*import_command(self.harbor, *arguments, user=user), stdin=password, status=status)

    def spawn_import(self, *arguments: object) -> subprocess.Popen[str]:
        return self.node.spawn(*import_command(self.harbor, *arguments), stdin=ADMIN_PASSWORD)
