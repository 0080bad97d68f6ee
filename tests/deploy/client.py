"""A minimal registry client that lets a test act in the middle of a push."""

import base64
import contextlib
import http.client
import json
import os
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from kit.images import CONFIG, MANIFEST, UNCOMPRESSED_LAYER, descriptor, manifest_of, sha256


class Client:
    def __init__(self, address, ca=None, user=None):
        self.address, self.ca = address, ca
        self.tls = ca and ssl.create_default_context(cadata=ca)
        self.headers = {"Accept": MANIFEST}
        if user:
            self.headers["Authorization"] = "Basic " + base64.b64encode(user.encode()).decode()

    def request(self, method, url, status=200, body=None, headers=None):
        origin = f"{'https' if self.tls else 'http'}://{self.address}"
        assert not urlsplit(url).netloc or url.startswith(origin + "/"), f"{url} is not at {origin}"
        if self.tls:
            connection = http.client.HTTPSConnection(self.address, timeout=60, context=self.tls)
        else:
            connection = http.client.HTTPConnection(self.address, timeout=60)
        with contextlib.closing(connection):
            connection.request(method, url.removeprefix(origin), body, {**self.headers, **(headers or {})})
            response = connection.getresponse()
            response.body = response.read()
        assert response.status == status, f"{method} {url}: {response.status} {response.body[:500]}"
        return response

    def ready(self):
        return self.request("GET", "/readyz")

    def negotiate(self, *protocols: str) -> str | None:
        """Returns the protocol that the server selects from these in the TLS handshake."""
        url, tls = urlsplit(f"//{self.address}"), ssl.create_default_context(cadata=self.ca)
        tls.set_alpn_protocols(protocols)
        with tls.wrap_socket(socket.create_connection((url.hostname, url.port or 443), 60), server_hostname=url.hostname) as connection:
            return connection.selected_alpn_protocol()

    def start_upload(self):
        return self.request("POST", "/v2/app/blobs/uploads/", 202).headers["Location"]

    def finish_upload(self, location, content, body):
        self.request("PUT", f"{location}{'&' if '?' in location else '?'}digest={sha256(content)}", 201, body)

    def push(self, tag="latest", midway=lambda: None):
        """Pushes an image, calling `midway` between two chunks. Returns the digest of its layer."""
        layer, config = os.urandom(2 << 20), b"{}"
        location = self.request("PATCH", self.start_upload(), 202, layer[: 1 << 20]).headers["Location"]
        midway()
        self.finish_upload(location, layer, layer[1 << 20 :])
        self.finish_upload(self.start_upload(), config, config)
        manifest = manifest_of(descriptor(CONFIG, config), [descriptor(UNCOMPRESSED_LAYER, layer)])
        self.request("PUT", f"/v2/app/manifests/{tag}", 201, json.dumps(manifest), {"Content-Type": MANIFEST})
        return sha256(layer)

    def pull(self, tag="latest"):
        """Returns the digest of the layer bytes received."""
        manifest = json.loads(self.request("GET", f"/v2/app/manifests/{tag}").body)
        return sha256(self.request("GET", f"/v2/app/blobs/{manifest['layers'][0]['digest']}").body)


@contextlib.contextmanager
def traffic(client, workers=1):
    """Pushes and pulls without retries until the block ends, and then fails if any request did.

    Yields the list of the layers that were pushed and pulled.
    """
    done, layers, errors = threading.Event(), [], []

    def work(tag):
        for _ in range(2000):
            try:
                layer = client.push(tag)
                assert client.pull(tag) == layer, "the pull returned another layer"
                layers.append(layer)
            except (AssertionError, OSError, http.client.HTTPException) as error:
                errors.append(f"{time.strftime('%T', time.gmtime())} {error!r}")
            if done.wait(0.3):
                return
        raise AssertionError("the traffic ended before the block did")

    with ThreadPoolExecutor(workers) as pool:
        running = [pool.submit(work, f"traffic-{number}") for number in range(workers)]
        try:
            yield layers
        finally:
            done.set()
    for worker in running:
        worker.result()
    assert not errors, "\n".join([f"{len(errors)} of {len(errors) + len(layers)} pushes and pulls failed:", *errors[:20]])
