"""The pull gate. Enforced rules cover only repositories outside the ledger, because a restore can revive them."""

import itertools
import time

import credentials
import doctor
import verdicts
from failure import require, until
from images import sha256, short
from operations import SKIPPED, operation
from operations.faults import victim
from operations.policies import apply
from servers import Site
from world import CACHE_PREFIX, World

REPOSITORY = "gated/app"
CACHED = f"{CACHE_PREFIX}/{REPOSITORY}"
AGE_SECONDS = 5
RUNTIMES = ("containerd/v2.1.4", "cri-o/1.34.0", "containers/5.36.0")
PUBLIC_KEY = """-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAErT+G11mB+uzHyR01iVNQl6kQ1jGC
8KaAwTrRvoXmTEGmdMqPSUDlRTKQcOhYVWxsnpaZ8kxgD0s2yj/LVZr6mA==
-----END PUBLIC KEY-----
"""
STATUS_OF_RESULT = {"allowed": 200, "audited": 200, "waiting": 429, "refused": 403}


def push(registry, image, tag=None, repository=REPOSITORY):
    for child in image.children:
        push(registry, child, repository=repository)
    responses = [registry.client.upload(repository, blob) for blob in image.blobs]
    for response in [*responses, registry.client.put(repository, tag or image.digest, image)]:
        require(response.ok, f"{registry.name} refuses a push to {repository}: {response}")


def set_rules(world, site, **sections):
    apply(world, site, {**world.ledger.books[site.name].policy, **sections})


def maybe_kill(world, rng, site):
    if rng.random() < 0.4:
        node = victim(rng, site)
        world.log(f"  kill {node.name}")
        node.end()
        site.start()


def expect_everywhere(site, path, status):
    for _ in site.nodes:
        response = site.client.request("GET", f"/v2/{REPOSITORY}/{path}")
        require(response.status == status, f"{site.name} answers {REPOSITORY}/{path[:30]} with {response}")


def expect_pull(world: World, site: Site, tag: str, result: str, repository: str = REPOSITORY) -> None:
    """On every node, the listing of a tag has this result, and a pull agrees with it."""
    name, book = f"{site.name} {repository}:{tag}", world.ledger.books[site.name]
    # `audit_everything` leaves rules that no new image satisfies.
    if result == "allowed" and any(it.get("mode") == "audit" for it in book.rules("minimumage", repository)):
        result = "audited"
    for _ in site.nodes:
        (pull,) = (it["pull"] for it in verdicts.read(site, "tags", repository=repository)["items"] if it["tag"] == tag)
        require(pull["result"] == result, f"{name} must be listed as {result}: {pull}")
    for _ in site.nodes:
        response = site.client.manifest(repository, tag)
        require(response.status == STATUS_OF_RESULT[result], f"{name} must be {result}, but a pull gets {response}")


@operation("gate", weight=2)
def block(world, rng):
    """Blocks an index, one of its platforms or a layer, and lifts the entry again."""
    site, index = rng.choice(world.sites), world.ledger.images.index(rng)
    push(site, index, "blocked")
    site.client.pull(REPOSITORY, "blocked")
    platform = index.children[0]
    kind, digest = rng.choice(
        [("manifests", index.digest), ("manifests", platform.digest), ("blobs", sha256(platform.blobs[-1]))]
    )
    set_rules(world, site, blocklist=[{"digest": digest, "repositories": ["gated/**"]}])
    maybe_kill(world, rng, site)
    expect_pull(world, site, "blocked", "refused")
    expect_everywhere(site, f"{kind}/{digest}", 403)
    set_rules(world, site, blocklist=[])
    require(site.client.pull(REPOSITORY, "blocked") == index.digest, f"{site.name} serves another image")


@operation("gate")
def deploy_as_pusher(world, rng):
    """The account that has pushed a refused image does not get it through a container runtime."""
    site, image = rng.choice(world.sites), world.ledger.images.image(rng)
    former = world.ledger.books[site.name].policy.get("signatures", [])
    set_rules(world, site, signatures=[{"repositories": ["gated/**"], "cosign": {"keys": [PUBLIC_KEY]}}])
    push(site, image, "unsigned")
    for reference, method in itertools.product(("unsigned", image.digest), ("HEAD", "GET")):
        agent = {"User-Agent": rng.choice(RUNTIMES)}
        response = site.client.request(method, f"/v2/{REPOSITORY}/manifests/{reference}", headers=agent)
        require(response.status == 403, f"{site.name} responds to {method} of an unsigned image by {agent} with {response}")
    set_rules(world, site, signatures=former)


@operation("gate")
def block_behind_edge(world, rng):
    """One site caches the other, and keeps to its refusal during an outage."""
    if "settings" not in world.features:
        return SKIPPED
    (site, edge), image = rng.sample(world.sites, 2), world.ledger.images.image(rng)
    login = {"username": credentials.USER, "password": credentials.PASSWORD} if world.authorization else {}
    world.apply_settings(edge, [{"kind": "Upstream", "name": "edge", "remoteurl": site.front.url, "namespaces": [], **login}])
    push(site, image, "edge")
    cached, references = f"edge/{REPOSITORY}", ("edge", image.digest)
    edge.client.pull(cached, "edge")
    set_rules(world, site, blocklist=[{"digest": image.digest, "repositories": ["gated/**"]}])
    reference = rng.choice(references)
    until(f"{edge.name} refuses a blocked image", lambda: edge.client.manifest(cached, reference).status == 403)
    with site.front.down():
        for it in references:
            require(edge.client.manifest(cached, it).status == 403, f"{edge.name} serves a blocked image in an outage")
    set_rules(world, site, blocklist=[])
    until(f"{edge.name} serves the image again", lambda: edge.client.manifest(cached, reference).ok)
    edge.admin("upstream", "delete", "edge")
    edge.admin("repository", "delete", cached, "--purge", "--yes")


@operation("gate")
def refuse_unscanned(world, rng):
    if "scanning" in world.features:
        return SKIPPED
    site = rng.choice(world.sites)
    set_rules(world, site, vulnerabilities=[{"repositories": ["gated/**"], "deny": "low"}])
    push(site, world.ledger.images.image(rng), "unscanned")
    maybe_kill(world, rng, site)
    expect_pull(world, site, "unscanned", "waiting")
    doctor.require_named(world, site, "scanner_missing", "no scanner is running")
    set_rules(world, site, vulnerabilities=[])
    doctor.require_ended(world, site, "scanner_missing")


@operation("gate", weight=2)
def hold_back(world, rng):
    """A cached tag always pulls whole, and never as an image that is too new."""
    if "cache" not in world.features:
        return SKIPPED
    site, tag = rng.choice(world.sites), f"held-{rng.getrandbits(32)}"
    old, new = world.ledger.images.image(rng), world.ledger.images.index(rng)
    push(world.upstream, old, tag)
    site.client.pull(CACHED, tag)
    set_rules(world, site, minimumage=[{"repositories": [CACHED], "age": f"{AGE_SECONDS}s"}])
    until(f"{site.name} admits {short(old.digest)}", lambda: site.client.manifest(CACHED, tag).ok)
    published = time.time()
    push(world.upstream, new, tag)
    site.client.pull(CACHED, tag)
    maybe_kill(world, rng, site)
    until(f"{site.name} moves {CACHED}:{tag}", lambda: site.client.pull(CACHED, tag) == new.digest)
    require(time.time() - published >= AGE_SECONDS, f"{site.name} served {short(new.digest)} too early")
    set_rules(world, site, minimumage=[])


@operation("gate")
def audit_everything(world, rng):
    """Rules in audit mode stay for the following operations, and must change none of their results."""
    site, rule = rng.choice(world.sites), {"repositories": ["**"], "mode": "audit"}
    set_rules(
        world,
        site,
        blocklist=[{**rule, "digest": rng.choice(sorted(world.ledger.images))}],
        minimumage=[{**rule, "age": "1h"}],
        vulnerabilities=[{**rule, "deny": "low"}],
    )
    site.admin("policy", "apply", "--dry-run", world.directory / "policy.yml")
