"""Killed and paused nodes, and outages of the object store."""

import signal
import threading
import time

import doctor
import writes
from failure import require
from images import sha256, short
from ledger import Push
from operations import SKIPPED, operation, traffic
from operations.content import any_tag, new_image, target_at


def victim(rng, site):
    return site.leader() if rng.random() < 0.6 else rng.choice(site.nodes)


@operation("faults", weight=3)
def kill(world, rng):
    """Kills one node, or all nodes of a site, in the middle of a push."""
    site = rng.choice(world.sites)
    nodes = site.nodes if rng.random() < 0.2 else [victim(rng, site)]
    world.log(f"  kill {' '.join(node.name for node in nodes)}")
    timers = [threading.Timer(rng.random() * 0.15, node.end) for node in nodes]
    with world.impatient(site):
        for timer in timers:
            timer.start()
        try:
            writes.push(world, site, target_at(world, rng, site), new_image(world, rng), any_tag(world, rng))
        finally:
            for timer in timers:
                timer.join()
        traffic(world, rng)
    site.start()
    world.ledger.changed.update(world.repositories(site))


@operation("faults")
def pause(world, rng):
    site = world.cluster
    node = victim(rng, site)
    world.log(f"  pause {node.name}")
    node.pause(True)
    with world.impatient(site):
        traffic(world, rng)
    node.pause(False)
    site.start()


@operation("faults")
def restart(world, rng):
    site = rng.choice(world.sites)
    node = victim(rng, site)
    world.log(f"  stop {node.name}")
    node.end(signal.SIGTERM)
    with world.impatient(site):
        traffic(world, rng, 1)
    site.start()
    world.ledger.changed.update(world.repositories(site))


@operation("faults", weight=2)
def store_outage(world, rng):
    """The store fails before the manifest of a push. Like crane, the client then checks the tag."""
    site = rng.choice(world.sites)
    repository, image, tag = target_at(world, rng, site), world.ledger.images.image(rng), any_tag(world, rng)
    is_uploaded = writes.upload(world, site, repository, image)
    world.log(f"  the store of {site.name} goes down")
    with site.store.down(), world.impatient(site):
        began = time.time()
        if is_uploaded and not writes.put(world, site, repository, image, tag).ok:
            if site.client.manifest(repository, tag, "HEAD").headers.get("docker-content-digest") == image.digest:
                world.log(
                    f"  {site.name} HEAD {repository}:{tag} = {short(image.digest)}, so the client reports success"
                )
                world.ledger.seen(site.name, repository, tag, Push(image.digest, began))
        if rng.random() < 0.6:
            node = victim(rng, site)
            world.log(f"  kill {node.name}")
            node.end()
        else:
            traffic(world, rng, 1)
            doctor.require_named(world, site, "store_unavailable")
    site.start()
    world.ledger.changed.update(world.repositories(site))


@operation("faults")
def throttle_blob(world, rng):
    """A throttled object is never taken for a damaged one."""
    site, image = rng.choice(world.sites), world.ledger.images.image(rng)
    if not writes.push(world, site, "local/app", image, any_tag(world, rng)):
        return SKIPPED
    digest = sha256(image.blobs[-1])
    key = site.json("gc", "explain", digest)["blob"]["object_key"]
    with site.store.throttling(f"(GET|HEAD) [^ ]*{key}"), world.impatient(site):
        # The blob cache may have it.
        for method in ("GET", "HEAD"):
            response = site.client.request(method, f"/v2/local/app/blobs/{digest}")
            require(response.status in (200, 503), f"{site.name} responds to {method} of a throttled blob with {response}")


@operation("faults")
def restart_on_unwritable_store(world, rng):
    site, image = rng.choice(world.sites), world.ledger.images.image(rng)
    if not writes.push(world, site, "local/app", image, any_tag(world, rng)):
        return SKIPPED
    node = victim(rng, site)
    world.log(f"  restart {node.name} while its store refuses writes")
    node.end(signal.SIGTERM)
    with site.store.throttling("(PUT|POST|DELETE) /"):
        site.start()
        site.client.pull("local/app", image.digest)
    doctor.require_ended(world, site, "store_unavailable")
    world.ledger.changed.update(world.repositories(site))
