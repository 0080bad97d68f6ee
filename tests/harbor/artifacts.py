"""Small images, indexes, charts and attachments. The same arguments give the same digest."""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from content import CONFIG, LAYER, random_bytes, sha256, to_json
from kit.images import COSIGN_LAYER, EMPTY, SPDX, Json, descriptor, index_of, manifest_of

CHART = "application/vnd.cncf.helm.config.v1+json"
COSIGN_BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json"
NOTATION = "application/vnd.cncf.notary.signature"
HARBOR_SBOM = "application/vnd.goharbor.harbor.sbom.v1"


@dataclass
class Manifest:
    """A manifest with the blobs and manifests that it refers to."""

    body: bytes
    blobs: dict[str, bytes] = field(default_factory=dict)
    children: Sequence[Manifest] = ()

    def __post_init__(self) -> None:
        self.digest: str = sha256(self.body)
        self.fields: Json = json.loads(self.body)
        self.media_type: str = self.fields["mediaType"]

    @property
    def descriptor(self) -> Json:
        return descriptor(self.media_type, self.body)

    @property
    def config(self) -> Json:
        return json.loads(self.blobs[self.fields["config"]["digest"]]) if "config" in self.fields else {}

    @property
    def config_type(self) -> str:
        return self.fields.get("config", self.fields)["mediaType"]

    @property
    def artifact_type(self) -> str:
        return self.fields.get("artifactType", self.config_type)

    @property
    def layers(self) -> list[str]:
        return [layer["digest"] for layer in self.fields.get("layers", [])]

    @property
    def size(self) -> int:
        return len(self.body) + sum(map(len, self.blobs.values())) + sum(child.size for child in self.children)


def assemble(config_type: str, config: Json, layer_type: str, layer: bytes, /, **fields: Any) -> Manifest:
    """Builds a manifest with one layer. `fields` adds or replaces fields of the manifest."""
    encoded = to_json(config)
    body = manifest_of(descriptor(config_type, encoded), [descriptor(layer_type, layer)], **fields)
    return Manifest(to_json(body), {sha256(blob): blob for blob in (encoded, layer)})


def image(seed: str, size: int = 256, architecture: str = "amd64") -> Manifest:
    data = random_bytes(f"{seed} {architecture}", size)
    config = {"architecture": architecture, "os": "linux", "rootfs": {"type": "layers", "diff_ids": [sha256(data)]}}
    return assemble(CONFIG, config, LAYER, gzip.compress(data, 0, mtime=0))


def index(seed: str, architectures: Sequence[str] = ("amd64", "arm64")) -> Manifest:
    children = [image(seed, architecture=architecture) for architecture in architectures]
    entries = [
        {**it.descriptor, "platform": {key: it.config[key] for key in ("architecture", "os")}} for it in children
    ]
    return Manifest(to_json(index_of(entries)), children=children)


def chart(name: str, version: str) -> Manifest:
    config = {"apiVersion": "v2", "name": name, "version": version}
    archive = gzip.compress(to_json(config), mtime=0)
    return assemble(CHART, config, "application/vnd.cncf.helm.chart.content.v1.tar+gzip", archive)


def attachment(subject: Manifest, artifact_type: str = SPDX, seed: str = "") -> Manifest:
    """Builds a referrer. Harbor counts the types `COSIGN_BUNDLE` and `NOTATION` as signatures."""
    document = to_json({"about": subject.digest, "type": artifact_type, "seed": seed})
    return assemble(EMPTY, {}, artifact_type, document, artifactType=artifact_type, subject=subject.descriptor)


def tagged_signature(subject: Manifest, seed: str = "") -> Manifest:
    """Builds what cosign pushes under `signature_tag`. No key can verify it."""
    critical = {"type": "cosign container image signature", "image": {"docker-manifest-digest": subject.digest}}
    payload = to_json({"critical": critical, "optional": {"seed": seed}})
    annotations = {"dev.cosignproject.cosign/signature": base64.b64encode(random_bytes(seed, 64)).decode()}
    config = {"architecture": "", "os": "", "rootfs": {"type": "layers", "diff_ids": [sha256(payload)]}}
    layers = [{**descriptor(COSIGN_LAYER, payload), "annotations": annotations}]
    return assemble(CONFIG, config, COSIGN_LAYER, payload, layers=layers)


def signature_tag(subject: Manifest, suffix: str = "sig") -> str:
    return f"{subject.digest.replace(':', '-')}.{suffix}"
