"""A repository of many images that share their layers, outside the ledger."""

import random
from concurrent.futures import ThreadPoolExecutor

from failure import require
from images import MANIFEST, Catalog
from servers import Site

IMAGES, LAYERS = 30, 5
# Together, the tags are more than one command removes or restores.
TAGS_PER_IMAGE = 10
# Enough concurrent pushes that they wait for each other to share a commit.
WRITERS = 12


def push(site: Site, repository: str, rng: random.Random) -> dict[str, str]:
    """Fills the repository, and returns the digest of each tag."""
    catalog, layers, tags = Catalog(), [rng.randbytes(64) for _ in range(LAYERS)], {}
    images = [catalog.of_layers(layers, str(number)) for number in range(IMAGES)]
    for blob in images[0].blobs:
        response = site.client.upload(repository, blob)
        require(response.ok, f"{site.name} refuses a blob in {repository}: {response}")

    def put(number: int) -> None:
        image = images[number]
        names = [f"build-{number}.{alias}" for alias in range(TAGS_PER_IMAGE)]
        path = f"/v2/{repository}/manifests/{image.digest}?" + "&".join(f"tag={name}" for name in names)
        response = site.client.request("PUT", path, image.body, {"Content-Type": MANIFEST})
        require(response.ok, f"{site.name} answers a push to {repository} with {response}")
        tags.update(dict.fromkeys(names, image.digest))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(put, range(IMAGES)))
    return tags
