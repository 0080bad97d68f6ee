"""A registry client with keep-alive connections."""

import http.client
import itertools
import json
import select
import time
import urllib.parse
from dataclasses import dataclass, field

from failure import DEADLINE, Failure, require
from images import short
from kit.images import INDEX, MANIFEST, sha256

TIMEOUT = 30
# A 500 reports damage, so it is retried only briefly.
ATTEMPTS_AFTER_500 = 6


class Incomplete(Failure):
    """A manifest or blob of an image cannot be pulled."""


@dataclass
class Response:
    # 0 if there was no complete response.
    status: int
    body: bytes = b""
    headers: dict = field(default_factory=dict)
    cookies: list = field(default_factory=list)
    # Whether this attempt or an earlier one may have taken effect without saying so.
    is_in_doubt: bool = False

    @property
    def ok(self):
        return 200 <= self.status < 300

    @property
    def is_unavailable(self):
        return self.status == 0 or self.status >= 500

    def __str__(self):
        try:
            detail = "{code}: {message}".format(**json.loads(self.body)["errors"][0])
        except (ValueError, LookupError, TypeError):
            detail = self.body.decode(errors="replace")
        return f"{self.status or 'no response'} {detail[:120]}".strip()


class Client:
    def __init__(self, name, addresses, authorization=None):
        """`addresses` returns the servers that run now. Requests go to each in turn."""
        self.name = name
        self.authorization = authorization
        # Turned off during a fault, when a request is not expected to succeed.
        self.retries = True
        self._addresses = addresses
        self._connections = {}
        self._turn = itertools.count()

    def send(self, address, method, path, body=None, headers=None):
        """Sends one request to one server."""
        connection = self._connections.pop(address, None)
        if connection and (not connection.sock or select.select([connection.sock], [], [], 0)[0]):
            connection.close()
        connection = connection or http.client.HTTPConnection(address, timeout=TIMEOUT)
        try:
            connection.request(method, path, body, {"Accept": f"{MANIFEST}, {INDEX}", **(headers or {})})
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return Response(0, repr(error).encode())
        self._connections[address] = connection
        received = {name.lower(): value for name, value in response.getheaders()}
        return Response(response.status, content, received, response.headers.get_all("Set-Cookie", []))

    def request(self, method, path, body=None, headers=None):
        """Sends a request, and repeats it while the registry is unavailable. Empty headers are left out."""
        headers = {"Authorization": self.authorization, **(headers or {})}
        headers = {name: value for name, value in headers.items() if value}
        deadline, is_in_doubt = time.monotonic() + DEADLINE, False
        for attempt in itertools.count(1):
            if not (addresses := self._addresses()):
                return Response(0, b"no node runs", is_in_doubt=is_in_doubt)
            response = self.send(addresses[next(self._turn) % len(addresses)], method, path, body, headers)
            response.is_in_doubt = is_in_doubt = is_in_doubt or response.is_unavailable
            is_damaged = response.status == 500 and attempt >= ATTEMPTS_AFTER_500
            if not response.is_unavailable or not self.retries or is_damaged or time.monotonic() > deadline:
                return response
            time.sleep(min(0.1 * attempt, 1))

    def upload(self, repository, blob):
        """Uploads a blob unless the repository has it, and returns the last response."""
        digest = sha256(blob)
        response = self.request("HEAD", f"/v2/{repository}/blobs/{digest}")
        if response.status != 404:
            return response
        binary = {"Content-Type": "application/octet-stream"}
        # Distribution resets the connection if it leaves much of a body unread.
        query, body = (f"?digest={digest}", blob) if len(blob) < 32 << 20 else ("", b"")
        response = self.request("POST", f"/v2/{repository}/blobs/uploads/{query}", body, binary)
        if response.status != 202:
            return response
        # Distribution has no single-request upload.
        location = urllib.parse.urlsplit(response.headers["location"])
        return self.request("PUT", f"{location.path}?{location.query}&digest={digest}", blob, binary)

    def put(self, repository, reference, image):
        headers = {"Content-Type": image.media_type}
        return self.request("PUT", f"/v2/{repository}/manifests/{reference}", image.body, headers)

    def manifest(self, repository, reference, method="GET"):
        return self.request(method, f"/v2/{repository}/manifests/{reference}")

    def listing(self, path, key):
        response = self.request("GET", f"/v2/{path}")
        require(response.status in (200, 404), f"{self.name}: GET /v2/{path} returned {response}")
        return (json.loads(response.body)[key] or []) if response.ok else []

    def tags(self, repository):
        return self.listing(f"{repository}/tags/list", "tags")

    def pull(self, repository, reference, verified=None):
        """Pulls an image whole and returns its digest. Skips and extends the digests in `verified`."""
        verified = set() if verified is None else verified
        if reference in verified:
            return reference
        what = f"{self.name} {repository}" + (f"@{short(reference)}" if ":" in reference else f":{reference}")
        response = self.manifest(repository, reference)
        if not response.ok:
            raise Incomplete(f"{what} returned {response}")
        digest = sha256(response.body)
        require(":" not in reference or digest == reference, f"{what} returned the manifest {short(digest)}")
        if digest in verified:
            return digest
        manifest = json.loads(response.body)
        for child in manifest.get("manifests") or []:
            try:
                self.pull(repository, child["digest"], verified)
            except Incomplete as error:
                raise Incomplete(f"{what} lacks a manifest: {error}") from None
        for blob in [manifest["config"], *manifest["layers"]] if "config" in manifest else []:
            if blob["digest"] not in verified:
                response = self.request("GET", f"/v2/{repository}/blobs/{blob['digest']}")
                if not response.ok:
                    raise Incomplete(f"{what} lacks the blob {short(blob['digest'])}: {response}")
                require(sha256(response.body) == blob["digest"], f"{what}: wrong bytes for {short(blob['digest'])}")
                verified.add(blob["digest"])
        verified.add(digest)
        return digest
