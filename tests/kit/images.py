"""Digests, descriptors and manifests of synthetic images."""

import hashlib
from typing import Any

Json = dict[str, Any]

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
UNCOMPRESSED_LAYER = "application/vnd.oci.image.layer.v1.tar"
EMPTY = "application/vnd.oci.empty.v1+json"
COSIGN_LAYER = "application/vnd.dev.cosign.simplesigning.v1+json"
SPDX = "application/spdx+json"


def sha256(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def descriptor(media_type: str, data: bytes) -> Json:
    return {"mediaType": media_type, "digest": sha256(data), "size": len(data)}


def manifest_of(config: Json, layers: list[Json], /, **fields: Any) -> Json:
    """Builds a manifest from descriptors. `fields` adds or replaces fields."""
    return {"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers, **fields}


def index_of(manifests: list[Json]) -> Json:
    return {"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}
