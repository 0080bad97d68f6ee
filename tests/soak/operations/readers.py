"""Blobs that are pulled without a manifest, an upstream that states no sizes, and reads that are not pulls."""

import contextlib
import random
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import credentials
import writes
from failure import require, until
from images import sha256
from operations import SKIPPED, operation
from servers import Site, text
from team import basic
from world import CACHE_PREFIX, DEVELOPER, World

BOTTLES = "homebrew/tool"
# Twice the default `gc.grace`.
ORDINARY_HOLD_MS = 48 * 3600 * 1000


def fetch(site: Site, repository: str, blob: bytes) -> None:
    response = site.client.request("GET", f"/v2/{repository}/blobs/{sha256(blob)}")
    require(response.ok and response.body == blob, f"{site.name} {repository}: a blob alone returned {response}")


@operation("cache")
def pull_blob_alone(world: World, rng: random.Random) -> str | None:
    """The blob is held for the cache's `ttl`, and is served while the upstream is down."""
    site = rng.choice(world.sites)
    blob, cached = rng.randbytes(rng.choice([100, 100_000])), f"{CACHE_PREFIX}/{BOTTLES}"
    require(world.upstream.client.upload(BOTTLES, blob).ok, "the upstream refuses a blob")

    def is_held() -> bool:
        fetch(site, cached, blob)
        kept = site.json("gc", "explain", sha256(blob))["kept"]
        return any(it["hold_remaining_ms"] > ORDINARY_HOLD_MS for it in kept)

    until(f"{site.name} keeps a blob without a manifest for the ttl", is_held)
    with world.upstream.front.down():
        fetch(site, cached, blob)
    return None


@contextlib.contextmanager
def sizeless_upstream(world: World, blob: bytes) -> Iterator[str]:
    """Serves one blob as a proxy cache of Harbor does: only to GET, and without a length."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_found = self.command == "GET" and self.path.endswith(("/v2/", sha256(blob)))
            self.send_response_only(200 if is_found else 404)
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(blob if is_found else b"")

        do_HEAD = do_GET

    with ThreadingHTTPServer(world.new_address(), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{text(server.server_address)}"
        finally:
            server.shutdown()


@operation("settings", weight=0.5)
def fetch_without_length(world: World, rng: random.Random) -> None:
    site = rng.choice(world.sites)
    blob = rng.randbytes(200_000)
    with sizeless_upstream(world, blob) as url:
        world.apply_settings(site, [{"kind": "Upstream", "name": "sizeless", "remoteurl": url, "namespaces": []}])
        fetch(site, "sizeless/app", blob)
        site.admin("upstream", "delete", "sizeless")
    site.admin("repository", "delete", "sizeless/app", "--yes")


@operation("access")
def watch(world: World, rng: random.Random) -> str | None:
    """A node records pulls in order, so the watcher's read would be recorded no later than the pull after it."""
    site = rng.choice(world.sites)
    watched, pulled = world.ledger.images.image(rng), world.ledger.images.image(rng)
    node, repository = site.leader(), "local/app"
    for image, user in ((watched, DEVELOPER), (pulled, credentials.USER)):
        if not writes.push(world, site, repository, image):
            return SKIPPED
        headers = {"Authorization": basic(user, credentials.PASSWORD)}
        if not site.client.send(node.address, "GET", f"/v2/{repository}/manifests/{image.digest}", None, headers).ok:
            return SKIPPED

    def pull_times() -> dict | None:
        images = site.json("image", "list", repository, "--limit=0")["images"]
        times = {it["digest"]: it["pulled_at_unix_ms"] for it in images}
        return times if times[pulled.digest] else None

    times = until(f"{site.name} records a pull", pull_times)
    require(not times[watched.digest], f"{site.name} counts a watcher's read as a pull")
    return None
