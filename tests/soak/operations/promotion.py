"""`image copy` between the repositories of one site."""

import json
import random
import time

import writes
from failure import require
from images import Image, short, signature_tag
from ledger import Push
from operations import operation
from operations.content import MOVING_TAGS, any_tag, new_version, target_at
from operations.gate import push
from world import World

FEATURE = "promotion"
# `browse_as_member` expects a search for "app" to find every repository.
RELEASES = "local/app-releases"
REFUSED = 7


def new_image(world, rng):
    """An image that shares no manifest, so that it has only the attachments which the operation adds."""
    images = world.ledger.images
    while True:
        known = set(images)
        image = images.index(rng) if rng.random() < 0.5 else images.image(rng)
        if not images.parts({image.digest}) & known:
            return image


def attach(world, rng, site, repository, subject, is_signature):
    """Returns an attachment and its tag in a list, which is empty if the push was refused."""
    images = world.ledger.images
    attachment = images.signature(rng, subject) if is_signature else images.referrer(rng, subject)
    tag = signature_tag(subject.digest) if is_signature else None
    if is_signature:
        world.notes.setdefault("signed", set()).add((repository, subject.digest))
    return [(attachment, tag)] if writes.push(world, site, repository, attachment, tag) else []


def copy(world, site, source, target, expected):
    """Records the manifests and tags that the copy must write, and returns its result unless it was refused."""
    (repository, _, _), began = target.partition(":"), time.time()
    result = site.admin("image", "copy", source, target, "--output", "json", allow=(REFUSED,))
    world.log(f"  {site.name} image copy {source[:-56]} {target}: {result.stderr.strip() or 'ok'}")
    if result.returncode:
        book = world.ledger.books[site.name]
        is_over_quota = "quota" in result.stderr and book.has_quota(repository)
        is_immutable = "immutable" in result.stderr and book.rules("immutability", repository)
        require(is_over_quota or is_immutable, f"{site.name} refused a copy for no reason: {result.stderr}")
        world.ledger.changed.add(repository)
        return None
    for image, tag in expected:
        world.ledger.pushed(site.name, repository, tag, Push(image.digest, began), True, False)
        if tag and image.subject:
            world.notes["signed"].add((repository, image.subject))
    return json.loads(result.stdout)


@operation(FEATURE)
def copy_image(world, rng):
    """The copy must then pull whole, survive what a push survives, and reach the targets of rules."""
    site = rng.choice(world.sites)
    if (site, RELEASES) not in world.targets:
        world.targets.append((site, RELEASES))
    origin = target_at(world, rng, site)
    repository = rng.choice([name for registry, name in world.targets if registry is site and name != origin])
    image, tag = new_image(world, rng), any_tag(world, rng)
    if not writes.push(world, site, origin, image, new_version(world)):
        return None
    parts = [(it, None) for it in (*image.children, image)]
    for subject in (*image.children, image):
        if rng.random() < 0.5:
            parts += attach(world, rng, site, origin, subject, is_signature=rng.random() < 0.5)
    names = (site, f"{origin}@{image.digest}", f"{repository}:{tag}")
    if not (copied := copy(world, *names, [*parts, (image, tag)])):
        return None
    require(copied["manifests"] == len(parts), f"{site.name} copied another unit than {short(image.digest)}: {copied}")
    # Another site may move such a tag before the repeat.
    if tag in MOVING_TAGS:
        return None
    later = attach(world, rng, site, origin, image, is_signature=False) if rng.random() < 0.5 else []
    if again := copy(world, *names, later):
        require(later or not again["is_changed"], f"a repeated copy changed {repository}: {again}")
    return None


@operation(FEATURE, weight=0.5)
def copy_rewritten_signature(world: World, rng: random.Random) -> None:
    """A copy does not duplicate a signature whose descriptor has gained a field, and reports its revocation.

    The ledger has neither repository.
    """
    site = rng.choice(world.sites)
    image = world.ledger.images.image(rng)
    tag = signature_tag(image.digest)
    shared = world.ledger.images.signature(rng, image)
    (layer,) = json.loads(shared.body)["layers"]
    descriptors = {"signed/app": {**layer, "artifactType": "application/json"}, "signed/copy": layer}
    expected = [layer["digest"]]
    for repository, descriptor in descriptors.items():
        # Each repository also has its own signature, so the copy must merge the two manifests.
        own = world.ledger.images.signature(rng, image)
        manifest = json.loads(own.body)
        expected.append(manifest["layers"][0]["digest"])
        manifest["layers"].append(descriptor)
        push(site, image, "v1", repository)
        push(site, Image(own.media_type, json.dumps(manifest).encode(), own.blobs + shared.blobs), tag, repository)
    world.log(f"  {site.name} copies a rewritten signature of {short(image.digest)}")
    before = site.client.manifest("signed/copy", tag).body
    site.admin("image", "copy", "signed/app:v1", "signed/copy", "--dry-run")
    require(site.client.manifest("signed/copy", tag).body == before, f"a dry run changed {tag} at {site.name}")
    site.admin("image", "copy", "signed/app:v1", "signed/copy", "--require-pullable")
    site.client.pull("signed/copy", tag)
    merged = json.loads(site.client.manifest("signed/copy", tag).body)["layers"]
    require(sorted(it["digest"] for it in merged) == sorted(expected), f"{site.name} must store {expected} once: {merged}")
    site.admin("image", "delete", f"signed/app:{tag}", "--yes")
    again = json.loads(site.admin("image", "copy", "signed/app:v1", "signed/copy", "--output", "json").stdout)
    require(again["revoked_in_source"] == [f"signed/copy:{tag}"], f"{site.name} must report {tag} as revoked: {again}")
    for repository in descriptors:
        site.admin("repository", "delete", repository, "--purge", "--yes")
    site.wait_for_archive()
