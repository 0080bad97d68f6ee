"""Deleted signatures and clean-ups between two sites. Their repository is outside the ledger."""

import json

from failure import require, until
from images import Image, signature_tag
from kit.images import CONFIG, COSIGN_LAYER, INDEX, MANIFEST, descriptor, index_of, manifest_of
from operations import SKIPPED, operation
from operations.replication import active


class Link:
    """One repository at both ends of a rule that deletes."""

    def __init__(self, world, flow):
        self.world = world
        self.flow = flow
        self.source = world.registries[flow.source]
        self.target = world.registries[flow.target]
        self.repository = f"{flow.prefix}/revoked"
        self.tag = f"v{len(world.history)}"
        self.is_one_way = not any(it.is_active for it in world.ledger.flows_from(flow.target, self.repository))

    def put(self, site, tag, manifest):
        for blob in manifest.blobs:
            response = site.client.upload(self.repository, blob)
            require(response.ok, f"{site.name} answers an upload with {response}")
        response = site.client.put(self.repository, tag or manifest.digest, manifest)
        require(response.ok, f"{site.name} answers a push with {response}")
        return manifest

    def push(self, tag, note, **fields):
        """Pushes a manifest without blobs to the source."""
        body = json.dumps({**index_of([]), "annotations": {self.tag: note}, **fields}).encode()
        return self.put(self.source, tag, Image(INDEX, body))

    def delete(self, site, reference):
        response = site.client.request("DELETE", f"/v2/{self.repository}/manifests/{reference}")
        require(response.ok, f"{site.name} answers the deletion of {reference} with {response}")

    def has(self, site, references):
        return all(site.client.manifest(self.repository, it).ok for it in references)

    def replicate_until(self, description, condition):
        def replicate():
            # The opposite rule comes first, because it could bring an attachment back.
            opposite = [it for it in self.world.ledger.flows_from(self.flow.target, self.repository) if it.is_active]
            for rule in [*opposite, self.flow]:
                self.world.registries[rule.owner].admin("replication", "run", rule.name, allow=(1, 6, 7))
            return condition()

        until(description, replicate)
        self.world.ledger.changed.add(f"{self.flow.prefix}/app")


def signature_blobs(world, site):
    """The blobs of the signature lists that a site still has. A merged list has its own config."""
    responses = [site.client.manifest(*name) for name in world.notes.get("signature lists", ())]
    manifests = [json.loads(it.body) for it in responses if it.ok]
    return {it["digest"] for manifest in manifests for it in (manifest["config"], *manifest["layers"])}


def choose_link(world, rng):
    books = {site.name: world.ledger.books[site.name] for site in world.sites}
    flows = [flow for flow in active(world) if flow.deletes and {flow.source, flow.target} <= books.keys()]
    if not flows:
        return None
    link = Link(world, rng.choice(flows))
    sections = ("immutability", "retention")
    return None if any(book.rules(section, link.repository) for book in books.values() for section in sections) else link


@operation("replication")
def revoke_attachments(world, rng):
    """Both sites end without the deleted attachments."""
    if not (link := choose_link(world, rng)):
        return SKIPPED
    source, target = link.source, link.target

    def status(site, reference):
        return site.client.manifest(link.repository, reference).status

    image = link.push(link.tag, "image")
    revoked, kept = (link.push(None, note, subject=descriptor(INDEX, image.body)) for note in ("revoked", "kept"))
    references = [revoked.digest, signature_tag(image.digest)]
    link.push(references[1], "signature")
    link.replicate_until("the attachments arrive", lambda: all(status(target, it) == 200 for it in references))
    if rng.random() < 0.5:
        link.push(link.tag, "newer image")
    for reference in references:
        link.delete(source, reference)
    world.log(f"  {source.name} revokes the attachments of {link.repository}:{link.tag}")
    places = [(site, reference) for site in (source, target) for reference in references]
    link.replicate_until("the revocation arrives", lambda: all(status(*it) == 404 for it in places))
    require(status(target, kept.digest) == 200, f"{target.name} lost an attachment that was not revoked")
    return None


@operation("replication")
def revoke_one_signer(world, rng):
    """The target deletes cosign's tag and signs again, and the source then adds to the old list."""
    link = choose_link(world, rng)
    if not link or any(world.ledger.books[site.name].has_quota(link.repository) for site in world.sites):
        return SKIPPED
    tag = signature_tag(link.push(link.tag, "image").digest)
    payload = json.dumps({"nonce": rng.random()}).encode()

    def sign(site, *names):
        layers = [{**descriptor(COSIGN_LAYER, payload), "annotations": {"signer": name}} for name in names]
        body = json.dumps(manifest_of(descriptor(CONFIG, payload), layers)).encode()
        digest = link.put(site, tag, Image(MANIFEST, body, [payload])).digest
        world.notes.setdefault("signature lists", set()).update((link.repository, it) for it in (tag, digest))

    def signers():
        response = link.target.client.manifest(link.repository, tag)
        return {layer["annotations"]["signer"] for layer in json.loads(response.body)["layers"]} if response.ok else set()

    sign(link.source, "revoked")
    link.replicate_until("the signatures arrive", signers)
    world.log(f"  {link.target.name} revokes one signer of {link.repository}:{link.tag}")
    link.delete(link.target, tag)
    sign(link.target, "kept")
    sign(link.source, "revoked", "added")
    link.replicate_until("the new signature arrives", lambda: "added" in signers())
    require(signers() == {"kept", "added"}, f"{link.target.name} has the signers {signers()}")
    return None


def signed_image(link):
    """Returns the digest of a new image, and the names of its signatures in both forms, once the target has them."""
    image = link.push(link.tag, "image")
    signatures = [link.push(None, "signature", subject=descriptor(INDEX, image.body)).digest, signature_tag(image.digest)]
    link.push(signatures[1], "list")
    link.replicate_until("the image arrives", lambda: link.has(link.target, [link.tag, *signatures]))
    return image.digest, signatures


@operation("replication", weight=3)
def clean_up_while_running(world, rng):
    """The source deletes an image that the target runs, in any order. It stays signed until it is blocked."""
    if not (link := choose_link(world, rng)):
        return SKIPPED
    target, (digest, signatures) = link.target, signed_image(link)
    name, report = f"{link.repository}@{digest}", world.directory / "report"
    report.write_text(name)
    target.admin("in-use", "bind", "cleaned", "--repository", link.repository)
    target.admin("in-use", "report", "--source", "cleaned", report)
    script = [rng.choice([link.tag, digest]), *signatures]
    rng.shuffle(script)
    world.log(f"  {link.source.name} cleans up {name}: {' '.join(it[:12] for it in script)}")
    for reference in script:
        # In two-way replication, the image can return before the script has ended.
        link.delete(link.source, reference)
        if link.is_one_way and rng.random() < 0.5:
            link.replicate_until("the rule runs", lambda: True)
    if link.is_one_way:
        link.replicate_until("the image is signed", lambda: link.has(target, [link.tag, *signatures]))
    require(target.json("image", "block", name, "--reason", "cleaned up")["used_by"], f"{target.name} names no workload")
    require(target.client.manifest(link.repository, digest).status == 403, f"{target.name} serves the blocked {name}")
    target.admin("image", "unblock", name)
    require(link.has(target, [digest]), f"{target.name} does not serve the unblocked {name}")
    target.admin("in-use", "delete", "cleaned")
    link.replicate_until("the rule runs", lambda: True)
    return None


@operation("replication", weight=3)
def clean_up_at_the_target(world, rng):
    """An image that the target has deleted returns with its signatures, whichever went first."""
    if not (link := choose_link(world, rng)) or not link.is_one_way:
        return SKIPPED
    digest, signatures = signed_image(link)
    world.log(f"  {link.target.name} cleans up {link.repository}:{link.tag}")
    for reference in [*signatures, rng.choice([link.tag, digest])]:
        link.delete(link.target, reference)
    link.replicate_until("the image returns signed", lambda: link.has(link.target, [link.tag, *signatures]))
    return None
