"""The demo's teams, images and rules. Every step can be repeated, so an interrupted run needs no cleanup."""

from __future__ import annotations

import base64
import gzip
import io
import json
import random
import secrets
import tarfile
from pathlib import Path

from client import Client, Json, execute, sha256

CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
INDEX = "application/vnd.oci.image.index.v1+json"

USERS = {"alice": "owns shop", "bob": "develops in shop", "carol": "owns platform and analytics"}
RESOURCES: list[Json] = [
    {"kind": "Group", "name": "shop-developers", "members": ["alice", "bob"]},
    {
        "kind": "Project",
        "name": "shop",
        "description": "The online shop",
        "quota": "20MiB",
        "members": [{"user": "alice", "role": "owner"}, {"group": "shop-developers", "role": "developer"}],
        "policy": {
            "retention": [{"repositories": ["shop/**"], "tags": ["build-*"], "keep": {"last": 3}}],
            "immutability": [{"repositories": ["shop/**"], "tags": ["v*"]}],
        },
    },
    {
        "kind": "Project",
        "name": "platform",
        "description": "Signed base images for all teams",
        "visibility": "internal",
        "members": [{"user": "carol", "role": "owner"}],
    },
    {
        "kind": "Project",
        "name": "analytics",
        "description": "Reports and batch jobs",
        "quota": "1GiB",
        "members": [{"user": "carol", "role": "owner"}, {"user": "alice", "role": "guest"}],
    },
    {"kind": "Robot", "name": "shop+ci", "grants": [{"repository": "shop/**", "actions": ["push"]}]},
    {"kind": "Robot", "name": "shop+k8s", "grants": [{"repository": "shop/**", "actions": ["pull"]}]},
]
# The packages that an image claims to have. `scanner` has findings for version 1.0 of each.
OLD = {"sample-tls": "1.0", "sample-zip": "1.0", "sample-xml": "1.0", "sample-shell": "1.0"}
PATCHED = {**OLD, "sample-tls": "1.1", "sample-zip": "1.1"}
CURRENT = dict.fromkeys(OLD, "1.1")


def roadstead(*arguments: str, stdin: str = "") -> None:
    execute("./roadstead", *arguments, stdin=stdin)


def password(user: str) -> str:
    file = Path(f"{user}-password")
    if not file.exists():
        file.write_text(secrets.token_hex(16) + "\n")
    return file.read_text().strip()


def archive(name: str, content: bytes) -> bytes:
    buffer, entry = io.BytesIO(), tarfile.TarInfo(name)
    entry.size = len(content)
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def image(client: Client, repository: str, tags: list[str], packages: dict[str, str], kib: int, architecture: str = "amd64") -> Json:
    """Pushes an image with a list of packages and `kib` KiB of filler. Equal arguments give an equal digest."""
    base = archive("sample-packages.json", json.dumps(packages).encode())
    app = archive("app", random.Random(f"{repository} {tags} {architecture}").randbytes(kib << 10))
    platform = {"os": "linux", "architecture": architecture}
    labels = {"org.opencontainers.image.description": "A sample that does not run"}
    config = {
        **platform,
        "config": {"Entrypoint": ["/app"], "User": "65532", "Labels": labels},
        "history": [{"created_by": "COPY sample-packages.json /"}, {"created_by": "COPY app /"}],
        "rootfs": {"type": "layers", "diff_ids": [sha256(base), sha256(app)]},
    }
    layers = [client.blob(repository, LAYER, gzip.compress(layer, 1, mtime=0)) for layer in (base, app)]
    config_blob = client.blob(repository, CONFIG, json.dumps(config).encode())
    return {**client.manifest(repository, tags, config=config_blob, layers=layers), "platform": platform}


def index(client: Client, repository: str, tags: list[str], packages: dict[str, str], kib: int) -> Json:
    images = [image(client, repository, [], packages, kib, architecture) for architecture in ("amd64", "arm64")]
    return client.manifest(repository, tags, INDEX, manifests=images)


def chart(client: Client, repository: str, version: str) -> None:
    name = repository.rpartition("/")[2]
    metadata = json.dumps({"apiVersion": "v2", "name": name, "version": version, "description": "A sample chart"}).encode()
    package = gzip.compress(archive(f"{name}/Chart.yaml", metadata), mtime=0)
    config = client.blob(repository, "application/vnd.cncf.helm.config.v1+json", metadata)
    layer = client.blob(repository, "application/vnd.cncf.helm.chart.content.v1.tar+gzip", package)
    client.manifest(repository, [version], config=config, layers=[layer])


def sign(client: Client, repository: str, subject: Json) -> None:
    """Attaches a signature in cosign's format."""
    critical = {
        "identity": {"docker-reference": f"{client.address}/{repository}"},
        "image": {"docker-manifest-digest": subject["digest"]},
        "type": "cosign container image signature",
    }
    payload = json.dumps({"critical": critical, "optional": None})
    signature = execute("openssl", "dgst", "-sha256", "-sign", "signing.key", stdin=payload)
    layer = client.blob(repository, "application/vnd.dev.cosign.simplesigning.v1+json", payload.encode())
    layer["annotations"] = {"dev.cosignproject.cosign/signature": base64.b64encode(signature).decode()}
    config = client.blob(repository, "application/vnd.dev.cosign.artifact.sig.v1+json", b"{}")
    client.manifest(repository, [], config=config, layers=[layer], subject=subject)


def add_teams() -> None:
    users = [{"kind": "User", "name": name, "password": password(name)} for name in USERS]
    roadstead("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, users + RESOURCES)))


def add_signed_images(client: Client) -> None:
    if not Path("signing.pub").exists():
        execute("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", "signing.key")
        execute("openssl", "pkey", "-in", "signing.key", "-pubout", "-out", "signing.pub")
    sign(client, "platform/base", index(client, "platform/base", ["12", "latest"], CURRENT, 300))
    sign(client, "platform/base", image(client, "platform/base", ["11"], OLD, 250))
    image(client, "platform/base", ["unsigned"], CURRENT, 100)
    rule = {"repositories": ["platform/**"], "cosign": {"keys": ["signing.pub"]}}
    Path("policy.json").write_text(json.dumps({"signatures": [rule]}))
    roadstead("policy", "apply", "policy.json")


def add_live_images(client: Client) -> None:
    for build in range(101, 106):
        image(client, "shop/checkout", [f"build-{build}"], PATCHED, 150)
    checkout = image(client, "shop/checkout", ["v2.3.0"], OLD, 400)
    index(client, "shop/checkout", ["v2.4.1", "latest"], PATCHED, 450)
    cart = image(client, "shop/cart", ["v1.0.0", "latest"], CURRENT, 350)
    image(client, "analytics/reports", ["2.0"], OLD, 900)
    chart(client, "shop/charts/checkout", "1.2.0")
    running = [f"shop/checkout@{checkout['digest']}", f"shop/cart@{cart['digest']}"]
    roadstead("in-use", "report", "--source=sample-cluster", "-", stdin="\n".join(running))


def add_removed_images(client: Client) -> None:
    """Leaves an untagged image, one in the trash, and one that waits for garbage collection."""
    image(client, "analytics/reports", [], PATCHED, 850)
    image(client, "shop/cart", ["pr-17"], CURRENT, 700)
    roadstead("image", "delete", "shop/cart:pr-17", "--yes")
    image(client, "shop/cart", ["pr-16"], CURRENT, 500)
    roadstead("image", "delete", "shop/cart:pr-16", "--yes")
    roadstead("trash", "purge", "shop/cart:pr-16", "--yes")


def fill(client: Client) -> None:
    add_teams()
    add_signed_images(client)
    add_live_images(client)
    add_removed_images(client)
