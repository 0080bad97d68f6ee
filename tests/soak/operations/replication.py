"""Replication: new rules, reconciliation and broken links. The ledger follows the copies."""

import contextlib
import json

import doctor
import writes
from failure import require, until
from images import Image, signature_tag
from kit.images import INDEX, descriptor, index_of
from operations import SKIPPED, operation, traffic
from operations.content import any_tag, new_version


def active(world):
    return [flow for flow in world.ledger.flows if flow.is_active]


def remote(world, flow):
    return world.registries[flow.target if flow.direction == "push" else flow.source]


@operation("replication", weight=4)
def add_rules(world, rng):
    """Adds the rules to sites that already have images."""
    if active(world) or world.counts["acknowledged"] < 8:
        return SKIPPED
    world.settle()
    for flow in world.ledger.flows:
        flow.is_active = True
    for site in world.sites:
        if any(flow.owner == site.name for flow in world.ledger.flows):
            site.restart()
        world.ledger.changed.update(world.repositories(site))


@operation("replication", weight=2)
def reconcile(world, rng):
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    options = ["--dry-run"] if rng.random() < 0.2 else []
    result = world.registries[flow.owner].admin("replication", "run", flow.name, *options, allow=(1,))
    world.log(f"  {flow.owner} replication run {flow.name} {' '.join(options)}: exit {result.returncode}")
    world.ledger.changed.add(f"{flow.prefix}/app")


@operation("replication")
def revoke_attachments(world, rng):
    """Both sites end without the deleted attachments. These have no blobs, and are outside the ledger."""
    sites = {site.name: site for site in world.sites if world.ledger.books[site.name].has_trash}
    flows = [flow for flow in active(world) if flow.deletes and {flow.source, flow.target} <= sites.keys()]
    if not flows or not world.is_at_least(0, 5):
        return SKIPPED
    flow, name = rng.choice(flows), f"v{len(world.history)}"
    source, target, repository = sites[flow.source], sites[flow.target], f"{flow.prefix}/revoked"
    books = [world.ledger.books[site] for site in sites]
    if any(book.rules(section, repository) for book in books for section in ("immutability", "retention")):
        return SKIPPED

    def push(tag, note, **fields):
        manifest = Image(INDEX, json.dumps({**index_of([]), "annotations": {name: note}, **fields}).encode())
        response = source.client.put(repository, tag or manifest.digest, manifest)
        require(response.ok, f"{source.name} answers a push with {response}")
        return manifest

    def replicate():
        # The opposite rule comes first, because it could bring an attachment back.
        for rule in [*(it for it in world.ledger.flows_from(flow.target, repository) if it.is_active), flow]:
            world.registries[rule.owner].admin("replication", "run", rule.name, allow=(1, 6, 7))

    def status(site, reference):
        return site.client.manifest(repository, reference).status

    image = push(name, "image")
    revoked, kept = (push(None, note, subject=descriptor(INDEX, image.body)) for note in ("revoked", "kept"))
    references = [revoked.digest, signature_tag(image.digest)]
    push(references[1], "signature")
    until("the attachments arrive", lambda: replicate() or all(status(target, it) == 200 for it in references))
    if rng.random() < 0.5:
        push(name, "newer image")
    for reference in references:
        response = source.client.request("DELETE", f"/v2/{repository}/manifests/{reference}")
        require(response.ok, f"{source.name} answers the deletion of an attachment with {response}")
    world.log(f"  {source.name} revokes the attachments of {repository}:{name}")
    places = [(site, reference) for site in (source, target) for reference in references]
    until("the revocation arrives", lambda: replicate() or all(status(*it) == 404 for it in places))
    require(status(target, kept.digest) == 200, f"{target.name} lost an attachment that was not revoked")
    world.ledger.changed.add(f"{flow.prefix}/app")
    return None


@operation("replication", weight=1.5)
def partition(world, rng):
    """Clients write at all sites while no rule reaches its remote."""
    if not active(world):
        return SKIPPED
    with contextlib.ExitStack() as stack:
        for registry in {remote(world, flow) for flow in active(world)}:
            stack.enter_context(registry.front.down())
        traffic(world, rng, 4)
        flow, image = rng.choice(active(world)), world.ledger.images.image(rng)
        source = world.registries[flow.source]
        if flow.direction == "push" and writes.push(world, source, f"{flow.prefix}/app", image, new_version(world)):
            doctor.require_named(world, source, "replication_failing", f"`{flow.name}`")


@operation("replication")
def cut_transfers(world, rng):
    """Connections end in the middle of a layer."""
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    image = world.ledger.images.image(rng, size=200_000)
    with remote(world, flow).front.cutting(rng.randint(70_000, 150_000)):
        writes.push(world, world.registries[flow.source], f"{flow.prefix}/app", image, any_tag(world, rng))
        result = world.registries[flow.owner].admin("replication", "run", flow.name, allow=(1,))
        world.log(f"  {flow.owner} replication run {flow.name}: exit {result.returncode}")
