"""Runs commands, and pushes to the demo's registry."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class DemoError(Exception):
    """Ends the demo with a message."""


def execute(*command: str | Path, stdin: str = "") -> bytes:
    result = subprocess.run(command, input=stdin.encode(), capture_output=True)
    if result.returncode != 0:
        output = (result.stderr or result.stdout).decode(errors="replace").strip()
        raise DemoError(f"`{' '.join(map(str, command))}` failed: {output}")
    return result.stdout


def basic(user: str, password: str) -> str:
    return base64.b64encode(f"{user}:{password}".encode()).decode()


def sha256(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


@dataclass
class Client:
    address: str
    credentials: str

    def send(self, method: str, path: str, media_type: str, content: bytes) -> None:
        headers = {"Authorization": f"Basic {self.credentials}", "Content-Type": media_type}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, path, content, headers)
            response = connection.getresponse()
            if response.status != 201:
                raise DemoError(f"{method} {path} failed with {response.status}: {response.read().decode()}")

    def blob(self, repository: str, media_type: str, content: bytes) -> Json:
        """Pushes a blob, and returns its descriptor."""
        digest = sha256(content)
        self.send("POST", f"/v2/{repository}/blobs/uploads/?digest={digest}", "application/octet-stream", content)
        return {"mediaType": media_type, "digest": digest, "size": len(content)}

    def manifest(self, repository: str, tags: list[str], media_type: str = MANIFEST, **fields: object) -> Json:
        """Pushes a manifest under each tag, or by digest if there is none. Returns its descriptor."""
        content = json.dumps({"schemaVersion": 2, "mediaType": media_type, **fields}).encode()
        for reference in tags or [sha256(content)]:
            self.send("PUT", f"/v2/{repository}/manifests/{reference}", media_type, content)
        return {"mediaType": media_type, "digest": sha256(content), "size": len(content)}
