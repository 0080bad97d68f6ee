"""The fixtures of the import tests: a mock Harbor, and a Roadstead node that requires a login."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any, Callable, TypeVar

import gotools
from artifacts import Manifest
from mock_harbor import Harbor
from registry import Registry, free_port
from state import ADMIN, ADMIN_PASSWORD

Value = TypeVar("Value")
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or gotools.cache() / "target")
BINARY = os.environ.get("ROADSTEAD") or str(TARGET / "debug" / "roadstead")
USER, PASSWORD = "operator", "correct-horse"
TIMEOUT = 120
SETTINGS = """\
cluster: {{admin: {{addr: "{admin}"}}}}
auth: {{htpasswd: {{realm: test, path: htpasswd}}}}
access:
  rules: [{{repositories: ["**"], actions: [admin], users: [{user}]}}]
notifications:
  allow: {{networks: [127.0.0.1/32]}}
secrets: {{keyfile: secrets.key}}
"""


def basic(user: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def until(what: str, condition: Callable[[], Value]) -> Value:
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return value


class Node(Registry):
    """A running node. Its HTTP methods and commands act as the administrator `USER`."""

    def __init__(self, stack: contextlib.ExitStack, settings: str = "") -> None:
        """`settings` adds top-level sections to the configuration."""
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        super().__init__(BINARY, self.directory)
        self._stack = stack
        self.admin = f"127.0.0.1:{free_port()}"
        self.settings = SETTINGS.format(admin=self.admin, user=USER) + settings
        self.headers.update(basic(USER, PASSWORD))
        # Commands must not read or change the contexts of whoever runs the tests.
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith("ROADSTEAD")}
        self.environment.update(HOME=str(self.directory), XDG_CONFIG_HOME=str(self.directory / "home"))
        (self.directory / "htpasswd").write_text(self.run("htpasswd", USER, stdin=PASSWORD).stdout)
        (self.directory / "secrets.key").write_bytes(base64.b64encode(os.urandom(32)))
        stack.enter_context(self)
        self.run("login", f"http://{self.admin}", "--username", USER, "--password-stdin", stdin=PASSWORD)

    def spawn(self, *arguments: object, stdin: str = "") -> subprocess.Popen[str]:
        """Starts `roadstead ARGUMENTS` in `directory`. Collect its output with `communicate`."""
        with tempfile.TemporaryFile("w+") as source:
            source.write(stdin)
            source.seek(0)
            pipes: dict[str, Any] = {"stdin": source, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            command = [BINARY, *map(str, arguments)]
            process = subprocess.Popen(command, cwd=self.directory, env=self.environment, text=True, **pipes)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def run(self, *arguments: object, stdin: str = "", status: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Runs `roadstead ARGUMENTS`, and requires the exit status unless that is None."""
        process = self.spawn(*arguments, stdin=stdin)
        stdout, stderr = process.communicate(timeout=TIMEOUT)
        assert status in (None, process.returncode), f"{arguments} exited with {process.returncode}:\n{stdout}{stderr}"
        return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)

    def json(self, *arguments: object) -> Any:
        return json.loads(self.run(*arguments, "--output", "json").stdout)

    def push(self, name: str, manifest: Manifest, headers: dict[str, str] | None = None) -> int:
        """Pushes to "shop/web:1.0", or by digest to "shop/web". Returns the status of the manifest PUT."""
        repository, _, tag = name.partition(":")
        for child in manifest.children:
            self.push(repository, child, headers)
        for digest, blob in manifest.blobs.items():
            self.ask("POST", f"/v2/{repository}/blobs/uploads/?digest={digest}", headers=headers, body=blob)
        headers = {"Content-Type": manifest.media_type, **(headers or {})}
        path = f"/v2/{repository}/manifests/{tag or manifest.digest}"
        return self.ask("PUT", path, headers=headers, body=manifest.body)[0]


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
