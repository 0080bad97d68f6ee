"""What clients do: push, sign, move tags and delete."""

import writes
from operations import CONTENT, SKIPPED, operation

MOVING_TAGS = ("latest", "main")


def new_version(world):
    """A new tag. The names sort in another order than they are pushed, as v9 and v10 do."""
    number = world.notes["version"] = world.notes.get("version", 0) + 1
    return f"v{number * 37 % 101}.{number}"


def any_tag(world, rng):
    return rng.choice(MOVING_TAGS) if rng.random() < 0.4 else new_version(world)


def new_image(world, rng):
    images = world.ledger.images
    return images.index(rng) if rng.random() < 0.2 else images.image(rng)


def target_at(world, rng, site):
    return rng.choice([repository for registry, repository in world.targets if registry is site])


def existing(world, rng):
    """A registry, a repository and its images, or None while there are no images."""
    found = [(*target, world.ledger.stable(target[0].name, target[1])) for target in world.targets]
    found = [entry for entry in found if entry[2]]
    return rng.choice(found) if found else None


@operation(CONTENT, weight=5)
def push(world, rng):
    registry, repository = rng.choice(world.targets)
    image = new_image(world, rng)
    tag = any_tag(world, rng) if rng.random() < 0.9 else None
    if writes.push(world, registry, repository, image, tag) and rng.random() < 0.4:
        writes.sign(world, rng, registry, repository, image)


@operation(CONTENT, weight=1.5)
def push_releases(world, rng, target=None):
    registry, repository = target or rng.choice(world.targets)
    for _ in range(3):
        if not writes.push(world, registry, repository, world.ledger.images.image(rng), new_version(world)):
            break


@operation(CONTENT)
def push_twice(world, rng):
    """Moves a tag again before replication can have copied its first value."""
    registry, repository = rng.choice(world.targets)
    tag, images = rng.choice(MOVING_TAGS), [world.ledger.images.image(rng) for _ in range(2)]
    if all(writes.upload(world, registry, repository, image) for image in images):
        for image in images:
            writes.put(world, registry, repository, image, tag)


@operation(CONTENT, weight=1.5)
def retag(world, rng):
    """Points a new or existing tag at an earlier image or at one of its platforms."""
    if not (found := existing(world, rng)):
        return SKIPPED
    registry, repository, images = found
    tags = world.ledger.state(registry.name, repository).named()
    tag = rng.choice(tags) if tags and rng.random() < 0.5 else any_tag(world, rng)
    writes.push(world, registry, repository, rng.choice(images), tag)


@operation(CONTENT)
def promote(world, rng):
    """Pushes an image to a second repository, so that both share its blobs."""
    if not (found := existing(world, rng)):
        return SKIPPED
    registry, repository = rng.choice(world.targets)
    image = rng.choice(found[2])
    if any(world.ledger.state(it.name, repository).released for it in world.holders(repository)):
        return SKIPPED
    writes.push(world, registry, repository, image, new_version(world))


@operation(CONTENT)
def sign(world, rng):
    if not (found := existing(world, rng)):
        return SKIPPED
    registry, repository, images = found
    writes.sign(world, rng, registry, repository, rng.choice(images))


@operation(CONTENT, weight=2)
def delete(world, rng):
    if not (found := existing(world, rng)):
        return SKIPPED
    registry, repository, images = found
    # Distribution 2 cannot delete a tag alone. Deleting a platform manifest would break its index.
    tags = world.ledger.state(registry.name, repository).named() if registry in world.sites else []
    references = tags + [image.digest for image in images if not image.is_platform]
    if not references:
        return SKIPPED
    writes.delete(world, registry, repository, rng.choice(references))
