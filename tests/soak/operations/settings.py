"""Webhooks, upstreams and replication rules as resources.

With this feature, the rules and the upstream of the other features are resources too; see `World.applied`.
"""

import contextlib
import hmac
import json
import random
import signal
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import writes
from failure import require, until
from operations import SKIPPED, operation, traffic
from operations.cache import ORIGIN, publish
from servers import REFUSED, text
from world import World

SECRET = "soak-signing-key"


def kill_leader(world, site):
    world.log(f"  {site.name} loses its leader")
    site.leader().end(signal.SIGKILL)
    site.start()


@contextlib.contextmanager
def receiver(world, secret=SECRET):
    """Yields a URL, and the set of the tags of all events that arrive there, signed with `secret` if any."""
    tags = set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            signature = secret and "sha256=" + hmac.digest(secret.encode(), body, "sha256").hex()
            if self.headers["X-Roadstead-Signature-256"] == signature:
                tags.add(json.loads(body)["events"][0]["target"].get("tag"))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(world.new_address(), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{text(server.server_address)}/events", tags
        finally:
            server.shutdown()


@operation("settings", weight=2)
def webhook(world, rng):
    """A webhook receives every acknowledged push, across a change of its settings and of the leader."""
    site = rng.choice(world.sites)
    acknowledged = set()

    def push():
        tag = f"hook-{rng.getrandbits(32):x}"
        if writes.push(world, site, "local/app", world.ledger.images.image(rng), tag):
            acknowledged.add(tag)

    with receiver(world) as (url, received):
        hook = {"kind": "Webhook", "name": "soak", "url": url, "secret": SECRET, "actions": ["push"]}
        world.apply_settings(site, [hook])
        push()
        world.apply_settings(site, [{**hook, "secret": "(stored)", "disabled": rng.random() < 0.5, "timeout": "5s"}])
        push()
        if rng.random() < 0.5:
            kill_leader(world, site)
        world.apply_settings(site, [{**hook, "disabled": False}])
        push()
        until(f"the webhook of {site.name} receives {acknowledged}", lambda: acknowledged <= received)
        site.admin("webhook", "delete", "soak")


@operation("settings", weight=2)
def edit_remotes(world, rng):
    """Restarts the workers of every rule and upstream in the middle of their work."""
    site = rng.choice(world.sites)
    if not (documents := world.resources(site)):
        return SKIPPED
    traffic(world, rng)
    for document in documents:
        document["ttl" if document["kind"] == "Upstream" else "interval"] = f"{rng.randint(1, 999)}h"
    world.apply_settings(site, documents)
    effects = world.apply_settings(site, documents)
    require(set(effects) == {"unchanged"}, f"{site.name}: applying twice gives {effects}")


@operation("settings")
def short_lived_upstream(world, rng):
    """An upstream serves at once, and cannot be created above pushed images."""
    site = rng.choice(world.sites)
    upstream = {"kind": "Upstream", "name": "visitor", "remoteurl": world.upstream.front.url, "namespaces": []}
    image, tag = world.ledger.images.image(rng), f"visit-{rng.getrandbits(32):x}"
    publish(world, tag, image)
    world.apply_settings(site, [upstream])
    require(site.client.pull(f"visitor/{ORIGIN}", tag) == image.digest, f"{site.name} serves another {tag}")
    site.admin("upstream", "delete", "visitor")
    site.admin("repository", "delete", f"visitor/{ORIGIN}", "--yes")

    if writes.push(world, site, "local/app", world.ledger.images.image(rng), tag):
        file = world.directory / "refused.json"
        file.write_text(json.dumps({**upstream, "name": "local", "ttl": "1ms"}))
        result = site.admin("apply", "--file", file, allow=(REFUSED,))
        require("has pushed images" in result.output, f"{site.name} accepts an upstream above pushed images")


@operation("settings")
def withdrawn_image(world: World, rng: random.Random) -> None:
    """With `keepdeleted`, a tag outlives its deletion at the upstream. Without it, the tag is removed."""
    site = rng.choice(world.sites)
    upstream = {"kind": "Upstream", "name": "keeper", "remoteurl": world.upstream.front.url, "namespaces": []}
    repository = f"keeper/{ORIGIN}"
    image = world.ledger.images.image(rng)
    tag = f"withdrawn-{rng.getrandbits(32):x}"
    publish(world, tag, image)
    world.apply_settings(site, [{**upstream, "keepdeleted": True}])
    site.client.pull(repository, tag)
    writes.delete(world, world.upstream, ORIGIN, image.digest)
    require(site.client.pull(repository, tag) == image.digest, f"{site.name} serves another {tag}")
    require(tag in site.client.tags(repository), f"{site.name} does not list the kept {tag}")

    world.apply_settings(site, [upstream])
    until(f"{site.name} removes {tag}", lambda: site.client.manifest(repository, tag).status == 404)
    site.admin("upstream", "delete", "keeper")
    site.admin("repository", "delete", repository, "--yes")
