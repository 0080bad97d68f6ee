"""Tiny images, indexes and attachments."""

import json
import re
from dataclasses import dataclass, field

from kit.images import CONFIG, COSIGN_LAYER, EMPTY, LAYER, MANIFEST, SPDX, descriptor, index_of, manifest_of, sha256

BASE_LAYERS = [f"base layer {number}".encode() for number in range(3)]
ARCHITECTURES = ("amd64", "arm64")


def short(digest):
    return digest[7:15] if digest else "nothing"


def signature_tag(digest):
    return digest.replace(":", "-") + ".sig"


def signed_by(tag):
    """The digest that a cosign tag is attached to, or None for any other tag."""
    match = re.fullmatch(r"sha256-([0-9a-f]{64})\.sig", tag)
    return match and f"sha256:{match[1]}"


def is_fallback(tag):
    """Whether the tag lists referrers on a registry without the referrers API."""
    return bool(re.fullmatch(r"sha256-[0-9a-f]{64}", tag))


@dataclass(eq=False)
class Image:
    media_type: str
    body: bytes
    blobs: list = field(default_factory=list)
    children: list = field(default_factory=list)
    attachments: list = field(default_factory=list)
    # The digest that a signature or referrer is attached to.
    subject: str = ""
    is_referrer: bool = False
    is_platform: bool = False

    def __post_init__(self):
        self.digest = sha256(self.body)


class Catalog(dict):
    """Every manifest that the test has made, by digest."""

    def image(self, rng, size=64, base=None):
        layers = [base or rng.choice(BASE_LAYERS), rng.randbytes(size)]
        config = b'{"architecture":"amd64","os":"linux"}'
        return self._manifest(CONFIG, config, LAYER, layers)

    def of_layers(self, layers: list[bytes], version: str) -> Image:
        """An image that differs from others with these layers only in its manifest."""
        config = b'{"architecture":"amd64","os":"linux"}'
        return self._manifest(CONFIG, config, LAYER, layers, annotations={"org.opencontainers.image.version": version})

    def index(self, rng):
        """A multi-arch image. It may share a platform with an earlier one."""
        earlier = [image for image in self.values() if image.is_platform]
        children = [self.image(rng), rng.choice(earlier) if earlier and rng.random() < 0.4 else self.image(rng)]
        return self.of_platforms(children)

    def of_platforms(self, children: list[Image]) -> Image:
        """An index with one image for each of `ARCHITECTURES`."""
        entries = []
        for child, architecture in zip(children, ARCHITECTURES, strict=False):
            child.is_platform = True
            platform = {"architecture": architecture, "os": "linux"}
            entries.append({**descriptor(MANIFEST, child.body), "platform": platform})
        return self._add(index_of(entries), children=children)

    def signature(self, rng, subject):
        """What cosign pushes under `signature_tag`. No key made it."""
        critical = {"type": "cosign container image signature", "image": {"docker-manifest-digest": subject.digest}}
        payload = json.dumps({"critical": critical, "optional": {"nonce": rng.random()}}).encode()
        return self._attach(subject, self._manifest(CONFIG, b"{}", COSIGN_LAYER, [payload]))

    def referrer(self, rng, subject):
        document = json.dumps({"spdxVersion": "SPDX-2.3", "name": str(rng.random())}).encode()
        target = descriptor(subject.media_type, subject.body)
        image = self._manifest(EMPTY, b"{}", SPDX, [document], artifactType=SPDX, subject=target)
        image.is_referrer = True
        return self._attach(subject, image)

    def parts(self, digests):
        """These manifests and their platform manifests."""
        return set(digests) | {child.digest for digest in digests for child in self[digest].children}

    def units(self, digests):
        """These manifests with their platform manifests and everything attached to either."""
        parts = self.parts(digests)
        return parts | {attachment.digest for digest in parts for attachment in self[digest].attachments}

    def around(self, digests):
        """The units of these manifests and of the indexes that contain them."""
        return self.units({it for it in self if self.parts({it}) & digests}) if digests else set()

    def _attach(self, subject, image):
        image.subject = subject.digest
        subject.attachments.append(image)
        return image

    def _manifest(self, config_type, config, layer_type, layers, **more):
        descriptors = [descriptor(layer_type, layer) for layer in layers]
        return self._add(manifest_of(descriptor(config_type, config), descriptors, **more), blobs=[config, *layers])

    def _add(self, fields, **content):
        image = Image(fields["mediaType"], json.dumps(fields).encode(), **content)
        return self.setdefault(image.digest, image)
