"""crane, skopeo and a keep-alive client, which push and pull small images."""

import base64
import contextlib
import gzip
import http.client
import json
import os
import select
import ssl
import tempfile
from pathlib import Path

from cluster import PROXY
from harness import directory, run, tool
from kit.images import CONFIG, LAYER, MANIFEST, descriptor, index_of, manifest_of, sha256

# A command that takes longer has failed.
TIMEOUT = 30


class Image:
    def __init__(self, annotations=None):
        self.tag, content = os.urandom(8).hex(), os.urandom(8192)
        self.layer = gzip.compress(content)
        rootfs = {"type": "layers", "diff_ids": [sha256(content)]}
        self.config = json.dumps({"architecture": "amd64", "os": "linux", "rootfs": rootfs}).encode()
        manifest = manifest_of(descriptor(CONFIG, self.config), [descriptor(LAYER, self.layer)])
        if annotations:
            manifest["annotations"] = annotations
        self.manifest = json.dumps(manifest).encode()
        self.digest = sha256(self.manifest)

    def name(self, by="tag"):
        return f"app:{self.tag}" if by == "tag" else f"app@{self.digest}"

    def files(self, layout):
        """Returns the blobs by their paths in an OCI layout."""
        return {Path(layout, "blobs", *sha256(it).split(":")): it for it in (self.layer, self.config, self.manifest)}

    @contextlib.contextmanager
    def source(self):
        with tempfile.TemporaryDirectory(dir="/run") as layout:
            Path(layout, "blobs/sha256").mkdir(parents=True)
            for path, content in self.files(layout).items():
                path.write_bytes(content)
            Path(layout, "index.json").write_text(json.dumps(index_of([descriptor(MANIFEST, self.manifest)])))
            Path(layout, "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
            yield layout

    @contextlib.contextmanager
    def destination(self):
        with tempfile.TemporaryDirectory(dir="/run") as layout:
            yield layout
            assert all(path.read_bytes() == it for path, it in self.files(layout).items()), "pulled wrong content"


class Program:
    def __init__(self, cluster, timeout=TIMEOUT):
        self._timeout = timeout
        file = directory() / "config.json"
        file.write_text(json.dumps({"auths": {PROXY: {"auth": base64.b64encode(cluster.user.encode()).decode()}}}))
        self._environment = {
            "DOCKER_CONFIG": str(file.parent),
            "REGISTRY_AUTH_FILE": str(file),
            "SSL_CERT_FILE": str(cluster.ca),
            # Parsing the system's CAs would take most of a command's CPU time.
            "SSL_CERT_DIR": str(file.parent),
        }

    def run(self, *command):
        run(*command, env=self._environment, timeout=self._timeout)


class Crane(Program):
    name = "crane"

    def push(self, image):
        with image.source() as layout:
            self.run(tool("crane"), "push", layout, f"{PROXY}/{image.name()}")

    def pull(self, image, by):
        with image.destination() as layout:
            self.run(tool("crane"), "pull", "--format=oci", f"{PROXY}/{image.name(by)}", layout)


class Skopeo(Program):
    name = "skopeo"

    def _copy(self, source, destination):
        self.run("skopeo", "copy", "--quiet", "--preserve-digests", source, destination)

    def push(self, image):
        with image.source() as layout:
            self._copy(f"oci:{layout}", f"docker://{PROXY}/{image.name()}")

    def pull(self, image, by):
        with image.destination() as layout:
            self._copy(f"docker://{PROXY}/{image.name(by)}", f"oci:{layout}")


class KeepAlive:
    """Reuses each connection until the server closes it, and never retries a request."""

    name = "keep-alive"

    def __init__(self, cluster, address=PROXY):
        self._address, self._tls = address, ssl.create_default_context(cafile=cluster.ca)
        self._headers = cluster.nodes[0].client.headers
        self._idle = []

    def _request(self, method, path, body=None, kind="application/octet-stream"):
        try:
            connection = self._idle.pop(0)
        except IndexError:
            connection = http.client.HTTPSConnection(self._address, timeout=TIMEOUT, context=self._tls)
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        connection.request(method, f"/v2/app/{path}", body, {**self._headers, "Content-Type": kind})
        response = connection.getresponse()
        content = response.read()
        self._idle.append(connection)
        assert response.status in (200, 201), f"{method} {path[:30]} at {self._address}: {response.status} {content[:300]}"
        return content

    def push(self, image):
        for blob in (image.layer, image.config):
            self._request("POST", f"blobs/uploads/?digest={sha256(blob)}", blob)
        self._request("PUT", f"manifests/{image.tag}", image.manifest, MANIFEST)

    def pull(self, image, by):
        assert self._request("GET", f"manifests/{getattr(image, by)}") == image.manifest, "pulled a wrong manifest"
        for blob in (image.layer, image.config):
            assert self._request("GET", f"blobs/{sha256(blob)}") == blob, "pulled a wrong blob"
