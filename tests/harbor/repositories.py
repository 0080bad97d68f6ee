"""The artifacts and tags of one Harbor repository."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from artifacts import COSIGN_BUNDLE, COSIGN_LAYER, HARBOR_SBOM, NOTATION, Manifest

# Harbor reports this as the pull time of what was never pulled.
NEVER = datetime(1, 1, 1, tzinfo=UTC)
ACCESSORY_TYPES = {COSIGN_BUNDLE: "signature.cosign", NOTATION: "signature.notation", HARBOR_SBOM: "sbom.harbor"}
SIGNATURE_TAG = re.compile(r"sha256-([0-9a-f]{64})\.sig")


def now() -> datetime:
    return datetime.now(UTC)


def days_ago(days: float) -> datetime:
    return (now() - timedelta(days=days)).replace(microsecond=0)


def timestamp(time: datetime) -> str:
    return time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@dataclass
class Artifact:
    id: int
    manifest: Manifest
    pushed: datetime
    pulled: datetime = NEVER
    # The digest of the artifact that this one is an accessory of, and Harbor's name for the relation.
    subject: str = ""
    accessory_type: str = ""
    # The worst finding of the last scan, such as "None" or "High". Empty if there was no scan.
    severity: str = ""
    labels: list[dict] = field(default_factory=list)
    tags: dict[str, Tag] = field(default_factory=dict)


@dataclass
class Tag:
    id: int
    name: str
    digest: str
    pushed: datetime
    pulled: datetime = NEVER


@dataclass
class Repository:
    id: int
    name: str
    created: datetime
    # Shared by all repositories, because an artifact's ID is unique in the whole site.
    ids: Iterator[int]
    description: str = ""
    pull_count: int = 0
    artifacts: dict[str, Artifact] = field(default_factory=dict)
    tags: dict[str, Tag] = field(default_factory=dict)
    blobs: dict[str, bytes] = field(default_factory=dict)
    # The tags that the upstream of a proxy cache has.
    upstream_tags: list[str] = field(default_factory=list)
    _accessories: dict[str, dict[str, Artifact]] = field(default_factory=dict)
    _parents: dict[str, set[str]] = field(default_factory=dict)

    def find(self, reference: str) -> Artifact | None:
        return self.artifacts.get(self.tags[reference].digest if reference in self.tags else reference)

    def accessories(self, digest: str) -> list[Artifact]:
        return list(self._accessories.get(digest, {}).values())

    def listed(self, with_platforms: bool = False, with_accessories: bool = False) -> list[Artifact]:
        """Omits accessories, and the untagged manifests of an index."""
        visible = (it for it in self.artifacts.values() if with_accessories or not it.subject)
        return [it for it in visible if with_platforms or it.tags or not self._parents.get(it.manifest.digest)]

    def add(self, manifest: Manifest, pushed: datetime) -> Artifact:
        if manifest.digest not in self.artifacts:
            for child in manifest.children:
                self.add(child, pushed)
                self._parents.setdefault(child.digest, set()).add(manifest.digest)
            self.blobs.update(manifest.blobs)
            artifact = self.artifacts[manifest.digest] = Artifact(next(self.ids), manifest, pushed)
            if subject := manifest.fields.get("subject"):
                self._attach(
                    artifact, subject["digest"], ACCESSORY_TYPES.get(manifest.artifact_type, "subject.accessory")
                )
        return self.artifacts[manifest.digest]

    def tag(self, name: str, artifact: Artifact, pushed: datetime) -> Tag:
        """Creates or moves a tag. A moved tag keeps its ID and its pull time."""
        digest = artifact.manifest.digest
        tag = self.tags.get(name) or Tag(next(self.ids), name, digest, pushed)
        if tag.digest != digest:
            del self.artifacts[tag.digest].tags[name]
            tag.digest, tag.pushed = digest, pushed
        self.tags[name] = artifact.tags[name] = tag
        is_signature = any(it["mediaType"] == COSIGN_LAYER for it in artifact.manifest.fields.get("layers", []))
        if is_signature and (signed := SIGNATURE_TAG.fullmatch(name)):
            self._attach(artifact, f"sha256:{signed[1]}", "signature.cosign")
        return tag

    def delete(self, reference: str) -> None:
        """Deletes a tag, or an artifact with its tags, its accessories and the manifests that only it needs."""
        if tag := self.tags.pop(reference, None):
            del self.artifacts[tag.digest].tags[reference]
            return
        artifact = self.artifacts.pop(reference)
        for name in artifact.tags:
            del self.tags[name]
        self._accessories.get(artifact.subject, {}).pop(reference, None)
        for accessory in self.accessories(reference):
            self.delete(accessory.manifest.digest)
        for child in artifact.manifest.children:
            self._parents[child.digest].discard(reference)
            if not self._parents[child.digest] and not self.artifacts[child.digest].tags:
                self.delete(child.digest)

    def _attach(self, artifact: Artifact, subject: str, accessory_type: str) -> None:
        artifact.subject, artifact.accessory_type = subject, accessory_type
        self._accessories.setdefault(subject, {})[artifact.manifest.digest] = artifact
