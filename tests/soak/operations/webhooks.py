"""Webhooks in the formats for tags, whose receiver rejects one event."""

import contextlib
import random
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import writes
from failure import require, until
from operations import operation
from operations.settings import kill_leader
from servers import text
from world import World

NAME = "soak-format"
PATH_SECRET = "soak-secret-in-the-path"


@contextlib.contextmanager
def receiver(world: World, rejected: str) -> Iterator[tuple[str, list[str]]]:
    """Yields a URL, and the bodies that it has accepted. A rejection repeats the path of the URL.

    The first request is asked to wait.
    """
    accepted: list[str] = []
    has_asked = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            if not has_asked.is_set():
                has_asked.set()
                self.send_response(429)
                self.send_header("Retry-After", "1")
                self.end_headers()
                return
            if rejected not in body:
                accepted.append(body)
            self.send_response(400 if rejected in body else 200)
            self.end_headers()
            self.wfile.write(f"unwelcome at {self.path}".encode())

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(world.new_address(), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{text(server.server_address)}/{PATH_SECRET}", accepted
        finally:
            server.shutdown()


@operation("settings", weight=2)
def skip_rejected_event(world: World, rng: random.Random) -> str | None:
    """The answer to a rejected event is shown without secrets, and a skip releases the next event."""
    site = rng.choice(world.sites)
    bad, good = (f"{kind}-{rng.getrandbits(32):x}" for kind in ("rejected", "accepted"))
    chosen = rng.choice(["harbor", "cloudevents", "slack", "teams"])

    def answer() -> str | None:
        deliveries = site.json("webhook", "deliveries", NAME)["deliveries"]
        return next((it["error"] for it in deliveries if it["tag"] == bad and it["status"] == 400), None)

    with receiver(world, bad) as (url, accepted):
        world.apply_settings(site, [{"kind": "Webhook", "name": NAME, "format": chosen, "url": url}])
        if all(writes.push(world, site, "local/app", world.ledger.images.image(rng), tag) for tag in (bad, good)):
            if rng.random() < 0.3:
                kill_leader(world, site)
            error = until(f"{site.name} records the rejection of {bad}", answer)
            require(error.endswith("unwelcome at (hidden)"), f"{site.name} shows the answer {error!r}")
            require(not any(good in it for it in accepted), f"{site.name} sent {good} before {bad} was skipped")
            site.admin("webhook", "skip", NAME)
            until(f"the {chosen} webhook of {site.name} receives {good}", lambda: any(good in it for it in accepted))
        require(PATH_SECRET not in str(site.json("get", "webhooks")), f"{site.name} shows the path of a webhook")
        require(PATH_SECRET not in str(site.json("audit", "list")), f"the audit log of {site.name} has the path of a webhook")
        site.admin("webhook", "delete", NAME)
    return None
