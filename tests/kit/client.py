"""Plain HTTP requests to a registry or another server."""

import contextlib
import hashlib
import http.client
import json
import ssl
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kit.images import INDEX, MANIFEST, sha256
from kit.waiting import DEADLINE, Failure

# Distinguishes these requests from those of the client under test in the access log.
USER_AGENT = "roadstead-client-checks"
MANIFEST_TYPES = (
    INDEX,
    MANIFEST,
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
UNAVAILABLE = (OSError, http.client.HTTPException, Failure)


def fetched(address: str, path: str, body: str | None = None, timeout: float = 30) -> str:
    """Returns the response to GET, or to POST with a body. Its status must be 200."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=timeout)) as connection:
        connection.request("GET" if body is None else "POST", path, body)
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
    if response.status != 200:
        raise Failure(f"{response.status} for {path} at {address}: {text[:300]}")
    return text


@dataclass(frozen=True)
class Manifest:
    """A manifest as it was served."""

    digest: str
    media_type: str
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    """Uses TLS if `ca` is set, and sends `headers` with every request."""

    timeout: float = DEADLINE
    ca: Path | None = None

    def __init__(self, address: str) -> None:
        self.address = address
        self.headers = {"User-Agent": USER_AGENT}

    @property
    def port(self) -> int:
        return int(self.address.rpartition(":")[2])

    @property
    def url(self) -> str:
        return f"{'https' if self.ca else 'http'}://{self.address}"

    def connect(self) -> http.client.HTTPConnection:
        if not self.ca:
            return http.client.HTTPConnection(self.address, timeout=self.timeout)
        context = ssl.create_default_context(cafile=self.ca)
        return http.client.HTTPSConnection(self.address, timeout=self.timeout, context=context)

    def ask(
        self,
        method: str,
        path: str,
        accept: Iterable[str] = (),
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
    ) -> tuple[int, http.client.HTTPMessage, bytes]:
        """Returns the status, headers and body."""
        with contextlib.closing(self.connect()) as connection:
            connection.putrequest(method, path, skip_accept_encoding=True)
            length = {} if body is None else {"Content-Length": str(len(body))}
            for name, value in {**self.headers, **length, **(headers or {})}.items():
                connection.putheader(name, value)
            for media_type in accept:
                connection.putheader("Accept", media_type)
            connection.endheaders(body)
            response = connection.getresponse()
            return response.status, response.headers, response.read()

    def get(self, path: str) -> tuple[int, bytes]:
        status, _, body = self.ask("GET", path)
        return status, body

    def responds(self, path: str) -> bool:
        """Whether the server is reachable, and returns 200."""
        with contextlib.suppress(*UNAVAILABLE):
            return self.get(path)[0] == 200
        return False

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

    def manifest(self, repository: str, reference: str) -> Manifest | None:
        """Returns the manifest if it exists, and checks its digest."""
        path = f"/v2/{repository}/manifests/{reference}"
        status, headers, body = self.ask("GET", path, MANIFEST_TYPES)
        if status == 404:
            return None
        digest = sha256(body)
        if status != 200 or headers["Docker-Content-Digest"] != digest:
            raise AssertionError(f"GET {path} answered {status} {dict(headers)} and {digest}")
        return Manifest(digest, headers["Content-Type"], body)

    def tags(self, repository: str) -> list[str] | None:
        status, body = self.get(f"/v2/{repository}/tags/list")
        return json.loads(body)["tags"] if status == 200 else None

    def referrers(self, repository: str, digest: str) -> list[str]:
        """Returns the sorted artifact types of a manifest's referrers."""
        status, body = self.get(f"/v2/{repository}/referrers/{digest}")
        assert status == 200, f"the referrers of {digest} answered {status}"
        return sorted(entry.get("artifactType") or "" for entry in json.loads(body)["manifests"])

    def check_blob(self, repository: str, digest: str, size: int) -> None:
        """Streams a blob, and compares its digest and size."""
        path = f"/v2/{repository}/blobs/{digest}"
        with contextlib.closing(self.connect()) as connection:
            connection.request("GET", path, headers=self.headers)
            response = connection.getresponse()
            if response.status != 200:
                raise AssertionError(f"GET {path} answered {response.status}")
            hasher, length = hashlib.sha256(), 0
            while chunk := response.read(1 << 20):
                hasher.update(chunk)
                length += len(chunk)
        if "sha256:" + hasher.hexdigest() != digest or length != size:
            raise AssertionError(f"GET {path} served {length} bytes of {hasher.hexdigest()}")

    def check_whole(self, repository: str, reference: str) -> tuple[str, int]:
        """Reads a manifest and everything that it names. Returns its digest and the number of objects."""
        manifest = self.manifest(repository, reference)
        if manifest is None:
            raise AssertionError(f"{repository}:{reference} is not there")
        read = 1
        content = manifest.json()
        for child in content.get("manifests", []):
            digest, more = self.check_whole(repository, child["digest"])
            assert digest == child["digest"], f"{child['digest']} is served as {digest}"
            read += more
        config = [content["config"]] if "config" in content else []
        for blob in config + content.get("layers", []):
            self.check_blob(repository, blob["digest"], blob["size"])
            read += 1
        return manifest.digest, read
