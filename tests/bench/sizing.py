"""The size of the metadata per image."""

import os

from scale import scaled
from servers import running
from wire import MANIFEST, Batches, digest_of, manifest, request

REPOSITORIES = 50
SHARED_LAYERS = 7
NEW_LAYERS = 3


def uploads(repository, blobs):
    path = f"/v2/bench/app{repository}/blobs/uploads/?digest="
    return [(1, request("POST", path + digest_of(blob), blob, "application/octet-stream") + blob) for blob in blobs]


def sizing(report, directory):
    count = scaled(5000)
    bases = [[os.urandom(64) for _ in range(SHARED_LAYERS)] for _ in range(REPOSITORIES)]
    blobs = [upload for repository, base in enumerate(bases) for upload in uploads(repository, base)]
    manifests = []
    for number in range(count):
        repository = number % REPOSITORIES
        config, *layers = (os.urandom(64) for _ in range(1 + NEW_LAYERS))
        blobs += uploads(repository, [config, *layers])
        body = manifest(digest_of(config), len(config), [(digest_of(it), len(it)) for it in bases[repository] + layers])
        manifests.append((1, request("PUT", f"/v2/bench/app{repository}/manifests/v{number}", body, MANIFEST) + body))
    backup = directory / "sizing.backup"
    with running("roadstead", directory / "sizing") as server:
        batches = Batches(server.port, 32)
        batches.send(blobs)
        batches.send(manifests)
        batches.close()
        server.run("cluster", "backup", backup)
    report.row("metadata per ten-layer image, kB", {"roadstead": backup.stat().st_size / count / 1e3}, "{:.1f}")
