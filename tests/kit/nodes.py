"""A single node on free loopback ports, and its CLI. Needs tests/clients in `sys.path`."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from registry import Registry
from stage import ENDED_WITHIN

from kit.images import sha256
from kit.ports import free_address
from kit.processes import BINARY, Result, execute

# This user has not logged in, but is on the node and trusts its certificate.
NOBODY = "nobody"


class Node(Registry):
    """The node keeps its files in `home`. Commands run in `directory`, by default as `user`."""

    user = NOBODY

    def __init__(self, home: Path, settings: str = "", binary: Path = BINARY) -> None:
        """`settings` is YAML that continues the `http` section or adds other sections, except `cluster`."""
        home.mkdir(exist_ok=True)
        super().__init__(binary, home)
        self.directory = self.home = home
        self.settings = settings
        self.admin = free_address()
        self.cluster = {"admin": {"addr": self.admin}}

    def __enter__(self) -> Node:
        section = f"\ncluster: {json.dumps(self.cluster)}\n"
        # After a restart, the settings already have the section.
        self.settings = self.settings.replace(section, "") + section
        super().__enter__()
        return self

    def start(self, cleanup: Callable[..., object]) -> Node:
        """Starts the node and waits until it is ready. `cleanup` registers the function that stops it."""
        self.__enter__()
        cleanup(self.__exit__)
        return self

    def environment(self, user: str = "") -> dict[str, str]:
        """Any user but `NOBODY` has only what `roadstead login` saved, including the address and the CA."""
        user = user or self.user
        variables = {"PATH": os.environ["PATH"], "TMPDIR": str(self.directory), "TERM": "xterm"}
        if user == NOBODY:
            variables.update(self.client_variables, ROADSTEAD_ADMIN_ADDR=self.admin)
        return {**variables, "ROADSTEAD_CONTEXTS": str(self.home / f"{user}.json")}

    def spawn(self, *arguments: object, **options: Any) -> subprocess.Popen[Any]:
        command = [self.binary, *map(str, arguments)]
        return subprocess.Popen(command, cwd=self.directory, env=self.environment(), **options)

    def run(self, *arguments: object, status: int | None = 0, user: str = "", stdin: str = "") -> Result:
        """Runs `roadstead ARGUMENTS`, and requires the exit status unless that is None."""
        options: dict[str, Any] = {"cwd": self.directory, "env": self.environment(user), "timeout": ENDED_WITHIN}
        return execute(self.binary, *arguments, statuses=None if status is None else [status], stdin=stdin, **options)

    def json(self, *arguments: object, **options: Any) -> Any:
        return json.loads(self.run(*arguments, "--output=json", **options).stdout)

    def apply(self, **policy: object) -> None:
        path = self.home / "policy.yml"
        path.write_text(json.dumps(policy))
        self.run("policy", "apply", path)

    def upload(self, name: str, manifest: bytes, media_type: str, *blobs: bytes, **headers: str) -> tuple[int, bytes]:
        """Pushes to `REPOSITORY[:TAG]`. Returns the status and body for the first refused blob, or for the manifest."""
        repository, _, tag = name.partition(":")
        requests = [("POST", f"blobs/uploads/?digest={sha256(blob)}", "application/octet-stream", blob) for blob in blobs]
        requests.append(("PUT", f"manifests/{tag or sha256(manifest)}", media_type, manifest))
        for method, path, kind, body in requests:
            status, _, response = self.ask(method, f"/v2/{repository}/{path}", (), {"Content-Type": kind, **headers}, body)
            if status != 201:
                break
        return status, response
