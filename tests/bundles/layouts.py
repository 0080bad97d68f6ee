"""Reads and alters OCI layouts, and writes those of tools that the suite cannot run."""

import gzip
import io
import json
import tarfile
from pathlib import Path

import content
from kit.images import index_of

REF_NAME = "org.opencontainers.image.ref.name"
CONTAINERD_NAME = "io.containerd.image.name"


def entries(directory: Path) -> list[dict]:
    return json.loads((directory / "index.json").read_text())["manifests"]


def write_index(directory: Path, manifests: list[dict]) -> None:
    (directory / "index.json").write_bytes(content.to_json(index_of(manifests)))


def blob_path(directory: Path, digest: str) -> Path:
    return directory / "blobs" / digest.replace(":", "/")


def blobs(directory: Path) -> set[str]:
    return {f"sha256:{path.name}" for path in directory.glob("blobs/sha256/*")}


def named(descriptor: dict, annotations: dict[str, str]) -> dict:
    return {**{key: descriptor[key] for key in ("mediaType", "digest", "size")}, "annotations": annotations}


def files(directory: Path) -> dict[str, bytes]:
    paths = sorted(path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_bytes() for path in paths}


def flip(path: Path, offset: int) -> None:
    """Changes one byte of a file."""
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


def archive(members: dict[str, bytes], *extra: tarfile.TarInfo) -> bytes:
    """A tar file of `members`, followed by entries without content, such as links."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as writer:
        for name, data in members.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            writer.addfile(entry, io.BytesIO(data))
        for entry in extra:
            writer.addfile(entry)
    return out.getvalue()


def special(name: str, kind: bytes, target: str = "") -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.type, entry.linkname = kind, target
    return entry


def docker_save(layout: content.Layout, layers: list[content.Layer], names: list[str]) -> tuple[bytes, str]:
    """Returns what `docker save` writes since Docker 25, and the digest of the image.

    See `daemon/internal/image/tarexport/save.go` of moby/moby. Layers are not compressed, the OCI name
    is only the tag, and the older format's files are there too.
    """
    stored = [layout.blob(gzip.decompress(it.data), content.LAYER.removesuffix("+gzip")) for it in layers]
    image = layout.image_of(stored, [it.diff_id for it in layers])
    layout.blob(b'{"id":"legacy","os":"linux"}', "")
    listed = [named(image, {CONTAINERD_NAME: name, REF_NAME: name.rpartition(":")[2]}) for name in names]
    write_index(layout.folder, listed)
    config = json.loads(layout.path(image["digest"]).read_bytes())["config"]
    paths = [f"blobs/{it['digest'].replace(':', '/')}" for it in (config, *stored)]
    short = [name.removeprefix("docker.io/").removeprefix("library/") for name in names]
    legacy = [{"Config": paths[0], "RepoTags": short, "Layers": paths[1:]}]
    (layout.folder / "manifest.json").write_bytes(content.to_json(legacy))
    (layout.folder / "repositories").write_text("{}\n")
    directories = [special(name, tarfile.DIRTYPE) for name in ("blobs/", "blobs/sha256/")]
    return archive(files(layout.folder), *directories), image["digest"]


def hauler_entry(descriptor: dict, kind: str, name: str, host: str = "") -> dict:
    """An entry of a Hauler 2 store; see `pkg/store/store.go` of hauler-dev/hauler.

    A signature or referrer has the name of its image, and only `kind` tells them apart. Charts and
    files have no host.
    """
    annotations = {"kind": f"dev.hauler/{kind}", REF_NAME: name}
    if host:
        annotations |= dict.fromkeys((CONTAINERD_NAME, "hauler.dev/original-ref"), f"{host}/{name}")
    return named(descriptor, annotations)
