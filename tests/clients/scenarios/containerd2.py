"""containerd 2 with parallel fetch, directly and through the pull-through cache.

It requests each chunk of a layer with `Range: bytes=N-`, and closes the connection after the chunk.
"""

import content
from kit.nodes import Node

from . import containerd
from .containerd import PLAIN

TOOLS = ("containerd2", "ctr2")
CANNOT = {}
CHUNK_BYTES = 1 << 20
CHUNKS = 12

CONFIG = """version = 3
root = "{folder}/root"
state = "{folder}/state"
imports = []
disabled_plugins = [
  "io.containerd.cri.v1.images",
  "io.containerd.cri.v1.runtime",
  "io.containerd.internal.v1.opt",
  "io.containerd.nri.v1.nri",
]
[grpc]
  address = "{folder}/containerd.sock"
[plugins."io.containerd.transfer.v1.local"]
  max_concurrent_downloads = 6
  concurrent_layer_fetch_buffer = {chunk_bytes}
"""


def start(stage):
    """Starts a daemon and returns the command for it."""
    config, socket = stage.folder / "containerd.toml", stage.folder / "containerd.sock"
    config.write_text(CONFIG.format(folder=stage.folder, chunk_bytes=CHUNK_BYTES))
    ctr = ("ctr2", "--address", str(socket))
    stage.hide(*ctr[1:])

    def is_ready():
        return socket.exists() and stage.succeeds(*ctr, "version")

    stage.daemon(is_ready, stage.tool("containerd2"), "--config", config)
    return ctr


def layer_gets(requests, layer):
    return [it.status for it in requests if it.method == "GET" and it.path.endswith(layer)]


def play(stage):
    ctr = start(stage)
    layout = stage.layout("layout")
    # The archive's headers add a short last chunk.
    large = content.random_layer(1, (CHUNKS - 1) * CHUNK_BYTES)
    layer = content.sha256(large.data)
    digest = layout.tag(layout.image([large, content.random_layer(2, 1000)]), "1")
    image = f"{stage.address}/team/app:1"

    stage.heading("Push, and pull in chunks")
    containerd.bring(stage, ctr, "layout", f"{stage.address}/team/app", "1")
    stage.expect("blobs sent", stage.run(*ctr, "images", "push", PLAIN, image).blobs_sent(), 3)
    stage.expect("digest", stage.digest("team/app", "1"), digest)
    containerd.forget(stage, ctr)
    ran = stage.run(*ctr, "images", "pull", PLAIN, image)
    stage.expect("responses for the layer", layer_gets(ran.requests, layer), [206] * CHUNKS)
    containerd.expect_kept(stage, ctr, image, digest)

    stage.heading("Pull through an empty cache, then through a filled one")
    settings = f"proxy:\n  remoteurl: http://{stage.address}\n"
    with Node(stage.folder / "cache", settings, stage.registry.binary) as cache:
        cached = f"{cache.address}/team/app:1"
        # An empty cache ignores `bytes=0-`, so containerd uses one request.
        for upstream_gets, expected in ((1, [200]), (0, [206] * CHUNKS)):
            containerd.forget(stage, ctr)
            since = cache.mark()
            ran = stage.run(*ctr, "images", "pull", PLAIN, cached)
            containerd.expect_kept(stage, ctr, cached, digest)
            stage.expect("upstream GETs of the layer", len(layer_gets(ran.requests, layer)), upstream_gets)
            statuses = layer_gets(cache.requests(since, cache.mark()), layer)
            stage.expect("the cache's responses for the layer", statuses, expected)
        stage.expect("failures of the cache", cache.stop(), [])

    containerd.forget(stage, ctr)
    containerd.shapes(stage, ctr)
