"""The pull-through cache, with an upstream that changes, goes down and cuts connections."""

import time

import doctor
import writes
from client import Incomplete
from failure import Failure, require, until
from images import short
from operations import SKIPPED, operation
from operations.content import MOVING_TAGS
from world import CACHE_PREFIX

ORIGIN = "library/app"
CACHED = f"{CACHE_PREFIX}/{ORIGIN}"


def cached(world, site):
    """The digest that each tag had when it was last pulled whole through the site."""
    return world.ledger.books[site.name].notes["cache"]


def at_upstream(world):
    state = world.ledger.state("upstream", ORIGIN)
    return {tag: digest for tag in state.named() for digest in state.digests(tag)}


def fetch(world, site, tag):
    """Pulls a tag until it is current: a slow upstream makes the cache serve its earlier value."""
    expected = at_upstream(world)[tag]

    def is_current():
        digest = site.client.pull(CACHED, tag)
        require(
            digest in history(world, tag),
            f"{site.name} {CACHED}:{tag} is {short(digest)}, which the upstream never had",
        )
        return digest == expected

    history(world, tag).add(expected)
    until(f"{site.name} serves the upstream's {tag}", is_current)
    world.log(f"  {site.name} pulled {CACHED}:{tag} = {short(expected)}")
    cached(world, site)[tag] = expected


def history(world, tag):
    return world.notes.setdefault(("upstream values", tag), set())


def publish(world, tag, image):
    writes.push(world, world.upstream, ORIGIN, image, tag)
    history(world, tag).add(image.digest)


@operation("cache", weight=3)
def pull_through(world, rng):
    if not at_upstream(world) or rng.random() < 0.3:
        publish(world, rng.choice(MOVING_TAGS), world.ledger.images.index(rng))
    fetch(world, rng.choice(world.sites), rng.choice(sorted(at_upstream(world))))


@operation("cache", weight=2)
def upstream_outage(world, rng):
    """Whatever was pulled whole stays available, even if a client has seen that the tag moved."""
    site = rng.choice(world.sites)
    tags = sorted(cached(world, site).keys() & at_upstream(world).keys())
    if not tags:
        return SKIPPED
    if rng.random() < 0.4:
        tag = rng.choice(tags)
        publish(world, tag, world.ledger.images.image(rng))
        world.log(f"  {site.name} HEAD {CACHED}:{tag}: {site.client.manifest(CACHED, tag, 'HEAD')}")
    with world.upstream.front.down():
        for tag in tags:
            try:
                # Retries would wait for the end of the outage, so only the site's own hiccups get a few.
                with world.impatient(site):
                    digest = pull_offline(site, tag)
            except Incomplete as error:
                raise Failure(f"a cached image does not pull while the upstream is down: {error}") from None
            require(
                digest in history(world, tag),
                f"{site.name} {CACHED}:{tag} is {short(digest)} while the upstream is down",
            )


@operation("cache", weight=0.5)
def upstream_reported(world, rng):
    """`doctor` names an upstream while requests to it fail."""
    site = rng.choice(world.sites)

    def is_reported(faults):
        site.client.manifest(CACHED, f"absent-{time.monotonic_ns()}", "HEAD")
        return doctor.names(faults, "dependency_failing", "cached images are still served")

    with world.upstream.front.down(), world.impatient(site):
        doctor.wait_for(site, "the upstream", is_reported)
    doctor.require_ended(world, site, "dependency_failing", "upstream")


def pull_offline(site, tag):
    for _ in range(3):
        try:
            return site.client.pull(CACHED, tag)
        except Incomplete:
            site.start()
    return site.client.pull(CACHED, tag)


@operation("cache", weight=0.5)
def test_upstream(world, rng):
    site = rng.choice(world.sites)
    if not at_upstream(world):
        return SKIPPED
    image = f"{ORIGIN}:{rng.choice(sorted(at_upstream(world)))}"
    node = rng.choice(site.nodes)
    sources = [] if CACHE_PREFIX in world.applied else [node.config]
    sources.append(f"--address={node.admin}")
    for source in sources:
        command = ("upstream", "test", CACHE_PREFIX, source, "--image", image)
        site.run(*command)
        with world.upstream.front.down():
            require(site.run(*command, allow=(1,)).returncode, "`upstream test` passes while the upstream is down")
    return None


@operation("cache", weight=0.2)
def fetch_in_parts(world, rng):
    """A layer that is fetched on several connections arrives whole, even if some of them end early."""
    site, tag = rng.choice(world.sites), rng.choice(MOVING_TAGS)
    publish(world, tag, world.ledger.images.image(rng, size=65 << 20))
    with world.upstream.front.cutting(rng.choice((None, 20 << 20))):
        fetch(world, site, tag)


@operation("cache")
def cut_fetch(world, rng):
    """A pull may fail while connections end in the middle of a layer, but never gets wrong bytes."""
    site, tag = rng.choice(world.sites), rng.choice(MOVING_TAGS)
    publish(world, tag, world.ledger.images.image(rng, size=200_000))
    with world.upstream.front.cutting(rng.randint(70_000, 150_000)), world.impatient(site):
        try:
            site.client.pull(CACHED, tag)
            world.counts["fetches resumed"] += 1
        except Incomplete as error:
            world.log(f"  {error}")
    fetch(world, site, tag)
