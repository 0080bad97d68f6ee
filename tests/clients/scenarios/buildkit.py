"""BuildKit: pushes with attestations, and exports and imports its cache."""

import json

import content

TOOLS = ("buildkitd", "buildctl", "busybox")
CANNOT = dict.fromkeys(content.SHAPES, "BuildKit pushes only what it builds")
ATTESTATION = "application/vnd.docker.attestation.manifest.v1+json"

CONFIG = """root = "{folder}/root"
[grpc]
  address = ["unix://{folder}/buildkit.sock"]
[otel]
  socketPath = "{folder}/otel.sock"
[cdi]
  disabled = true
[worker.oci]
  snapshotter = "native"
  networkMode = "host"
[worker.containerd]
  enabled = false
"""
# Only a cache with mode=max contains the first stage.
DOCKERFILE = """FROM scratch AS first
COPY busybox data /
FROM scratch
COPY --from=first /data /
COPY text /
"""


def start(stage, registries: dict[str, str]):
    """Starts a daemon with these settings for each registry, and returns the command for it."""
    config, socket = stage.folder / "buildkitd.toml", stage.folder / "buildkit.sock"
    sections = [f'[registry."{address}"]\n  {settings}\n' for address, settings in registries.items()]
    config.write_text(CONFIG.format(folder=stage.folder) + "".join(sections))
    buildctl = ("buildctl", "--addr", f"unix://{socket}")
    stage.hide(*buildctl[1:])

    def is_ready():
        return socket.exists() and stage.succeeds(*buildctl, "debug", "workers")

    stage.daemon(is_ready, stage.tool("buildkitd"), "--config", config)
    return buildctl


def play(stage):
    buildctl = start(stage, {stage.address: "http = true"})
    context = stage.folder / stage.context("context", "hello", content.random_bytes(1, 1 << 20))
    (context / "Dockerfile").write_text(DOCKERFILE)

    def build(*options):
        source = ("--frontend", "dockerfile.v0", "--local", "context=context", "--local", "dockerfile=context")
        return stage.run(*buildctl, "build", "--progress", "plain", *source, *options)

    def prune():
        stage.run(*buildctl, "prune", "--all", show=False)

    attestations(stage, build)
    caches(stage, build, prune)

    stage.heading("Build on a pushed image")
    prune()
    (context / "Dockerfile").write_text(f"FROM {stage.address}/attested/true:1\nCOPY text /again\n")
    build("--output", f"type=image,name={stage.address}/derived:1,push=true")
    stage.digest("derived", "1")
    build("--output", "type=local,dest=files")
    stage.expect("pulled file", (stage.folder / "files/data").read_bytes(), (context / "data").read_bytes())


def attestations(stage, build):
    for is_artifact in ("true", "false"):
        stage.heading(f"Push two platforms with provenance, oci-artifact={is_artifact}")
        name = f"attested/{is_artifact}"
        output = f"type=image,name={stage.address}/{name}:1,push=true,oci-artifact={is_artifact}"
        options = ("--opt", "platform=linux/amd64,linux/arm64", "--opt", "attest:provenance=mode=max")
        build(*options, "--output", output, "--metadata-file", "built.json")
        built = json.loads((stage.folder / "built.json").read_text())
        stage.expect("digest", stage.digest(name, "1"), built["containerimage.digest"])
        children = stage.registry.manifest(name, "1").json()["manifests"]
        images = [it["digest"] for it in children if it["platform"]["os"] == "linux"]
        subjects = [it["annotations"]["vnd.docker.reference.digest"] for it in children if it["digest"] not in images]
        stage.expect("attested images", (len(images), sorted(subjects)), (2, sorted(images)))
        for image in images:
            expected = [ATTESTATION] if is_artifact == "true" else []
            stage.expect("referrers", stage.registry.referrers(name, image), expected)


def caches(stage, build, prune):
    """The cache is either an image manifest or an index that lists blobs."""
    for is_image, field in (("true", "layers"), ("false", "manifests")):
        stage.heading(f"Export and import a cache, image-manifest={is_image}")
        name = f"cache/{is_image}"
        cache = f"type=registry,ref={stage.address}/{name}:cache"
        prune()
        build("--export-cache", f"{cache},mode=max,image-manifest={is_image}")
        blobs = stage.registry.manifest(name, "cache").json()[field]
        layers = {it["digest"] for it in blobs if "layer" in it["mediaType"]}
        stage.expect("layers in the cache", len(layers), 3)
        for blob in blobs:
            stage.registry.check_blob(name, blob["digest"], blob["size"])
        prune()
        ran = build("--import-cache", cache, "--output", f"type=local,dest=cached-{is_image}")
        fetched = {it.path.rpartition("/")[2] for it in ran.requests if it.method == "GET" and it.status == 200}
        stage.expect("layers of the last stage taken from the cache", len(fetched & layers), 2)
        stage.expect("file from the cache", (stage.folder / f"cached-{is_image}/text").read_text(), "hello\n")
