"""Pushes and deletes that record their outcome in the ledger."""

import time

from failure import require
from images import short, signature_tag
from ledger import Push


def push(world, registry, repository, image, tag=None, interruption=None):
    """Pushes an image with its platforms, and returns whether it was acknowledged.

    `interruption` is called between the last blob and the manifest.
    """
    if not upload(world, registry, repository, image):
        return False
    if interruption:
        interruption()
    return put(world, registry, repository, image, tag, may_lack_content=bool(interruption)).ok


def upload(world, registry, repository, image):
    """Pushes everything that the image's manifest refers to."""
    if not all(push(world, registry, repository, child) for child in image.children):
        return False
    for blob in image.blobs:
        response = registry.client.upload(repository, blob)
        if not response.ok:
            world.log(f"  {registry.name} {repository}: blob upload: {response}")
            explain(world, registry, repository, response)
            return False
    return True


def put(world, registry, repository, image, tag, may_lack_content=False):
    write = Push(image.digest, time.time())
    response = registry.client.put(repository, tag or image.digest, image)
    kind = "index" if image.children else f"attachment of {short(image.subject)}" if image.subject else "image"
    name = f":{tag[:15]}" if tag else ""
    world.log(f"  {registry.name} PUT {repository}{name} = {short(image.digest)} ({kind}): {response}")
    world.counts["acknowledged" if response.ok else "not acknowledged"] += 1
    if response.ok or response.is_in_doubt:
        world.ledger.pushed(registry.name, repository, tag, write, response.ok, response.is_in_doubt)
    # A replicated delete can remove a shared platform manifest while its index is being pushed.
    released = world.ledger.state(registry.name, repository).released
    may_lack_content = may_lack_content or any(child.digest in released for child in image.children)
    if not response.ok and not (may_lack_content and b"BLOB_UNKNOWN" in response.body):
        explain(world, registry, repository, response)
    return response


def sign(world, rng, registry, repository, image):
    """Attaches a cosign signature or a referrer."""
    images, signed = world.ledger.images, world.notes.setdefault("signed", set())
    if (repository, image.digest) not in signed and (rng.random() < 0.6 or not registry.has_referrers_api):
        signed.add((repository, image.digest))
        push(world, registry, repository, images.signature(rng, image), signature_tag(image.digest))
    elif registry.has_referrers_api:
        push(world, registry, repository, images.referrer(rng, image))


def delete(world, registry, repository, reference):
    """Deletes a tag, or a manifest with its tags."""
    ledger = world.ledger
    ledger.spread()
    state, is_digest = ledger.state(registry.name, repository), ":" in reference
    tags = [tag for tag in state.named() if reference in state.digests(tag)] if is_digest else [reference]
    is_exact = not is_digest or all(state.digests(tag) <= {reference, None} for tag in tags)
    response = registry.client.request("DELETE", f"/v2/{repository}/manifests/{reference}")
    name = f"@{short(reference)}" if is_digest else f":{reference}"
    world.log(f"  {registry.name} DELETE {repository}{name}: {response}")
    if response.ok or response.is_in_doubt:
        # A deletion by digest may or may not have met a tag that is being copied.
        is_certain = response.ok and is_exact and not any(None in state.permitted(tag) for tag in tags if is_digest)
        ledger.removed(
            registry.name, repository, tags, [reference] if is_digest else [], is_certain, response.is_in_doubt
        )
    if not response.ok and response.status != 404:
        explain(world, registry, repository, response)


def explain(world, registry, repository, response):
    """Fails unless a fault or a policy explains why a write was not acknowledged."""
    book = world.ledger.books[registry.name]
    has_policy = book.has_quota(repository) or book.rules("immutability", repository)
    is_explained = (response.is_unavailable and not registry.client.retries) or (response.status == 403 and has_policy)
    require(is_explained, f"{registry.name} refused a write to {repository} for no reason: {response}")
