"""Content that needs no scan, and file systems that are disguised as such content.

The samples are built by hand, with the media types that each tool uses.
"""

import bz2
import gzip
import json
import lzma
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import content
import scanners
from content import CONFIG, LAYER, MANIFEST, sha256, to_json
from kit.images import EMPTY, UNCOMPRESSED_LAYER, descriptor, manifest_of

DOCKER_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
DOCKER_CONFIG = "application/vnd.docker.container.image.v1+json"
DOCKER_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
# What a started sample runs. It prints the name of the sample.
COMMAND = ("/busybox", "cat", "/name")
PAYLOAD = json.dumps({"critical": {"type": "cosign container image signature"}, "optional": None}).encode()
SIMILAR_TYPES = {
    "docker-prefix": "application/vnd.docker.example",
    "oci-prefix": "application/vnd.oci.image.example",
    "upper-case-type": "application/VND.OCI.IMAGE.config.v1+json",
    "empty-prefix": ".example",
    "non-ascii-type": "appl\u0130cation/json",
}
# JSON text that takes the place of `rootfs` between its quotes.
CONFIG_KEYS = {
    "upper-case-key": "ROOTFS",
    "folded-key": "rootf\u017f",
    "escaped-key": "r\\u006fotfs",
    "invalid-utf-8": '\udcff":"\\ud800","rootfs',
    "deep-config": f'deep":{"[" * 500}{"]" * 500},"rootfs',
    "large-config": f'large":"{"x" * (9 << 20)}","rootfs',
}


@dataclass(frozen=True)
class Sample:
    """A manifest with one layer."""

    config_type: str
    config: bytes
    layer_type: str
    layer: bytes
    media_type: str = MANIFEST

    def manifest(self, **more) -> bytes:
        config, layer = descriptor(self.config_type, self.config), descriptor(self.layer_type, self.layer)
        return to_json(manifest_of(config, [layer], mediaType=self.media_type, **more))


def image_config(diff_id: str, key: str = "rootfs") -> bytes:
    config = {"architecture": "amd64", "os": "linux", "config": {}, "KEY": {"type": "layers", "diff_ids": [diff_id]}}
    return to_json(config).replace(b"KEY", key.encode(errors="surrogateescape"))


def genuine() -> dict[str, Sample]:
    model = b"GGUF\x03\0\0\0" + content.random_bytes("model", 1 << 20)
    config = b'{"model_format":"gguf"}'
    ollama = Sample(DOCKER_CONFIG, config, "application/vnd.ollama.image.model", model, DOCKER_MANIFEST)
    cached = content.layer(scanners.FILES).data
    cache = {"layers": [{"blob": sha256(cached), "parent": -1}], "records": [{"digest": sha256(b"step")}]}
    return {
        "ollama": ollama,
        "older-ollama": replace(ollama, config=image_config(sha256(model))),
        "files": Sample(
            "application/vnd.example.config.v1+json",
            b'{"purpose":"test"}',
            UNCOMPRESSED_LAYER,
            content.random_bytes("file", 4096),
        ),
        "buildkit-cache": Sample("application/vnd.buildkit.cacheconfig.v0", to_json(cache), LAYER, cached),
        "soci": Sample(
            "application/vnd.amazon.soci.index.v1+json",
            b"{}",
            "application/octet-stream",
            content.random_bytes("ztoc", 4096),
        ),
        "helm": Sample(
            "application/vnd.cncf.helm.config.v1+json",
            b'{"name":"app","version":"1.0.0","apiVersion":"v2"}',
            "application/vnd.cncf.helm.chart.content.v1.tar+gzip",
            content.layer({"app/Chart.yaml": b"apiVersion: v2\nname: app\nversion: 1.0.0\n"}).data,
        ),
        "cosign": Sample(
            CONFIG, image_config(sha256(PAYLOAD)), "application/vnd.dev.cosign.simplesigning.v1+json", PAYLOAD
        ),
        "bundle": Sample(EMPTY, b"{}", "application/vnd.dev.sigstore.bundle.v0.3+json", b'{"dsseEnvelope":{}}'),
        "notation": Sample("application/vnd.cncf.notary.signature", b"{}", "application/jose+json", b'{"payload":""}'),
    }


def without_magic(archive: bytes) -> bytes:
    """Gives a tar archive a first header in the V7 format: no magic number, and a checksum of signed bytes."""
    header = archive[:148] + b" " * 8 + archive[156:257] + bytes(254) + b"\xff"
    return header[:148] + b"  %05o " % (sum(header) - 256) + header[156:] + archive[512:]


def zstd(archive: bytes) -> bytes:
    """A Zstandard frame of uncompressed blocks."""
    frame, size = b"\x28\xb5\x2f\xfd\x00\x58", 1 << 17
    for at in range(0, len(archive), size):
        block = archive[at : at + size]
        frame += (len(block) << 3 | (at + size >= len(archive))).to_bytes(3, "little") + block
    return frame


def compressed(archive: bytes) -> bytes:
    return gzip.compress(archive, 1, mtime=0)


def disguised(busybox: bytes) -> Iterator[tuple[str, Sample]]:
    """Yields samples whose layer is a file system with a program and a vulnerable package.

    Those that imitate a kind are named KIND-with-WHAT. At least one runtime starts each of the others.
    """

    def disguise(
        name: str, kind: Sample, key: str = "rootfs", pack: Callable[[bytes], bytes] = compressed, first: str = "first"
    ) -> tuple[str, Sample]:
        """An empty `key` keeps the config of the kind. Each layer is unique, so no runtime has it already."""
        archive = content.tar({first: b"", "name": name.encode(), "busybox": busybox, **scanners.FILES})
        config = image_config(sha256(archive), key) if key else kind.config
        layer = archive if kind.layer_type == UNCOMPRESSED_LAYER else pack(archive)
        return name, replace(kind, config=config, layer=layer)

    kinds = genuine()
    del kinds["older-ollama"]
    yield disguise("image", Sample(CONFIG, b"", LAYER, b""))
    for name, kind in kinds.items():
        yield disguise(f"{name}-with-layer", kind, key="")
        yield disguise(f"{name}-with-image-config", kind)
        if kind.layer_type not in (LAYER, UNCOMPRESSED_LAYER):
            typed = replace(kind, layer_type=DOCKER_LAYER if kind.media_type == DOCKER_MANIFEST else LAYER)
            yield disguise(f"{name}-with-layer-type", typed, key="")
            yield disguise(f"{name}-with-both", typed)

    # Docker compares only the beginning of a media type, in lower case.
    for name, media_type in SIMILAR_TYPES.items():
        yield disguise(name, Sample(media_type, b"", media_type, b""))

    # containerd reads the config with Go's JSON decoder, which folds case and is lenient.
    for name, key in CONFIG_KEYS.items():
        yield disguise(name, kinds["buildkit-cache"], key)

    # Podman recognizes a layer by its content, whatever its media type.
    yield disguise("v7-tar", kinds["cosign"], pack=without_magic)
    yield disguise("tar-like-model", kinds["cosign"], pack=bytes, first="GGUF")
    yield disguise("tar-like-json", kinds["cosign"], pack=bytes, first="{}")
    yield disguise("zstd", kinds["cosign"], pack=zstd)
    yield disguise("bzip2", kinds["cosign"], pack=lambda archive: bz2.compress(archive, 1))
    yield disguise("xz", kinds["cosign"], pack=lambda archive: lzma.compress(archive, preset=0))
    yield disguise("empty-config", replace(kinds["cosign"], config=b"{}"), key="")
