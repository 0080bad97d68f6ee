"""A node with authentication, and a shell that has the tools of the manual's examples."""

import json
import os
import re
import shlex
import tempfile
import unittest
from pathlib import Path

import credentials
import gotools
from kit.images import CONFIG, LAYER, MANIFEST, descriptor, manifest_of, sha256
from kit.nodes import Node
from kit.ports import free_address
from kit.processes import BINARY, execute

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = Path(__file__).resolve().parent / "programs"
TOOLS = gotools.cache() / "tools"
GO_MINIMUM = (1, 27)
# Seconds for a command, which may download and compile Go modules.
TIMEOUT = 1200

RULES = f"""access:
  rules:
    - {{repositories: ["**"], actions: [admin], users: [{credentials.USER}]}}
"""


def examples(page, heading):
    """Returns the code blocks of a section of a guide."""
    section = (ROOT / "docs/guides" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)^```", section, re.DOTALL | re.MULTILINE)


class Case(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.directory = Path(scratch.name)
        self.node = Node(self.directory, credentials.auth_settings(self.directory, "htpasswd") + RULES)
        self.remote_admin = free_address()
        # Only the remote admin port uses this certificate.
        credentials.tls_settings(self.directory)
        tls = {"certificate": str(credentials.certificate(self.directory)), "key": str(self.directory / "tls.key")}
        self.node.cluster["admin"].update(listen=self.remote_admin, tls=tls)
        self.node.use_datadir()
        self.node.headers["Authorization"] = credentials.BASIC
        self.node.start(self.addCleanup)

        self.commands = self.directory / "bin"
        self.commands.mkdir()
        self.provide("roadstead", BINARY)

    def push_image(self, name):
        """Returns the digest."""
        manifest = json.dumps(manifest_of(descriptor(CONFIG, b"{}"), [descriptor(LAYER, b"layer")])).encode()
        self.assertEqual(self.node.upload(name, manifest, MANIFEST, b"{}", b"layer")[0], 201)
        return sha256(manifest)

    def provide(self, name, *command):
        """Puts a command on the shell's PATH."""
        script = self.commands / name
        script.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        script.chmod(0o755)

    def provide_go(self):
        self.provide("go", gotools.find_go(GO_MINIMUM, print))

    def shell(self, script, statuses=(0,), **variables):
        environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("REGISTRY_")},
            "PATH": f"{self.commands}:{TOOLS / 'python-clients/bin'}:{os.environ['PATH']}",
            "CREDENTIALS": f"{credentials.USER}:{credentials.PASSWORD}",
            "REGISTRY": f"http://{self.node.address}",
            "PROTOS": str(ROOT / "proto/proto"),
            "DOCKER_CONFIG": str(self.directory),
            "GOTOOLCHAIN": "local",
            "GOWORK": "off",
            "CGO_ENABLED": "0",
            "no_proxy": f"127.0.0.1,{os.environ.get('no_proxy', '')}",
            **variables,
        }
        return execute("bash", "-ec", script, statuses=statuses, timeout=TIMEOUT, cwd=self.directory, env=environment)
