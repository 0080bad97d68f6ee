"""BuildKit and containerd 2 at the pull gate, directly and through the cache. Both require root."""

import json

import content
import credentials
import scanners
from kit.nodes import Node
from policy_case import REPOSITORY
from scanners import Advisory
from scanning_case import ScanningCase
from scenarios import buildkit, containerd, containerd2
from test_signatures import OFFLINE

SOURCE = ("--frontend=dockerfile.v0", "--local=context=context", "--local=dockerfile=context")
ATTESTED = ("--opt=platform=linux/amd64,linux/arm64", "--opt=attest:provenance=mode=max")


class Builders(ScanningCase):
    def cache(self) -> Node:
        """Starts a cache of the registry, without a policy of its own."""
        authority = credentials.certificate(self.directory)
        settings = f"proxy:\n  remoteurl: https://{self.registry.address}\n  ca: {authority}\n"
        return Node(self.directory / "cache", settings).start(self.addCleanup)

    def start_builder(self, cache: Node) -> None:
        self.name = f"{self.registry.address}/{REPOSITORY}"
        authority = credentials.certificate(self.directory)
        registries = {self.registry.address: f'http = false\n  ca = ["{authority}"]', cache.address: "http = true"}
        self.buildctl = buildkit.start(self.stage, registries)
        for path, data in scanners.FILES.items():
            (self.directory / "context/root" / path).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / "context/root" / path).write_bytes(data)

    def build(self, dockerfile: str, *options: str, **how) -> str:
        """Builds without a local cache, and returns the progress output."""
        self.stage.run(*self.buildctl, "prune", "--all")
        (self.directory / "context/Dockerfile").write_text(dockerfile)
        return self.stage.run(*self.buildctl, "build", "--progress=plain", *SOURCE, *options, **how).stderr

    def publish_build(self, tag: str, *options: str, output: str = "") -> str:
        image = f"--output=type=image,name={self.name}:{tag},push=true{output}"
        self.build(f"FROM scratch\nCOPY root /\nLABEL tag={tag}\n", *options, image, "--metadata-file=built.json")
        return json.loads((self.directory / "built.json").read_text())["containerimage.digest"]

    def build_on(self, base: str, **how) -> str:
        return self.build(f"FROM {base}\n", "--output=type=local,dest=files", variables=self.anonymous, **how)

    def test_buildkit_attestations(self) -> None:
        self.serve("trivy", tools=("buildkitd", "buildctl", "cosign"))
        cache = self.cache()
        self.start_builder(cache)
        self.deny()
        built = {it: self.publish_build(it, *ATTESTED, output=f",oci-artifact={it}") for it in ("true", "false")}
        self.assertIn("waiting for its vulnerability scan", self.build_on(f"{self.name}:true", fails=True))

        self.start_worker("trivy", Advisory("another"))
        for tag, digest in built.items():
            self.scans(digest)
            for node in (self.registry, cache):
                self.build_on(f"{node.address}/{REPOSITORY}:{tag}")
                self.assertEqual(node.check_whole(REPOSITORY, tag)[0], digest)

        self.stage.run("cosign", "generate-key-pair")
        self.require(cosign={"keys": ["cosign.pub"]})
        for tag in built:
            digest = self.publish_build(f"signed-{tag}", *ATTESTED, output=f",oci-artifact={tag}")
            for node in (self.registry, cache):
                refusal = self.build_on(f"{node.address}/{REPOSITORY}:signed-{tag}", fails=True)
                self.assertIn("no signature was found", refusal)
            self.stage.run("cosign", "sign", *OFFLINE, "--key=cosign.key", self.reference(digest))
            for node in (self.registry, cache):
                self.build_on(f"{node.address}/{REPOSITORY}:signed-{tag}")
                self.assertEqual(node.check_whole(REPOSITORY, f"signed-{tag}")[0], digest)

    def test_buildkit_caches(self) -> None:
        self.serve("trivy", tools=("buildkitd", "buildctl"))
        cache = self.cache()
        self.start_builder(cache)
        self.deny()
        self.start_worker("trivy", Advisory("demo"))
        dockerfile = "FROM scratch\nCOPY root /\n"
        for is_image in ("true", "false"):
            export = f"--export-cache=type=registry,ref={self.name}:{is_image},mode=max,image-manifest={is_image}"
            self.build(dockerfile, export)
            if is_image == "true":
                digest = self.stage.run("crane", "digest", f"{self.name}:{is_image}").stdout.strip()
                self.assertEqual(self.scans(digest)[0]["status"], "not_scannable")
            for node in (self.registry, cache):
                with self.subTest(is_image=is_image, is_cached=node is cache):
                    source = f"--import-cache=type=registry,ref={node.address}/{REPOSITORY}:{is_image}"
                    printed = self.build(dockerfile, source, "--output=type=local,dest=files", variables=self.anonymous)
                    self.assertNotIn("ERROR", printed)
                    self.assertIn("extracting sha256:", printed)
            # An export replaces the cache that it has just imported.
            self.build(f"{dockerfile}COPY Dockerfile /\n", export.replace("export", "import"), export)

    def test_parallel_fetch(self) -> None:
        self.serve("trivy", tools=containerd2.TOOLS)
        cache, ctr = self.cache(), containerd2.start(self.stage)
        large = content.random_layer(1, 5 * containerd2.CHUNK_BYTES)
        digest, vulnerable = self.push(layer=large), self.push(layer=content.layer(scanners.FILES))
        commands = {self.registry: (*ctr, "images", "pull"), cache: (*ctr, "images", "pull", containerd.PLAIN)}

        def pull(node: Node, tag: str, fails: bool = False) -> str:
            containerd.forget(self.stage, ctr)
            return self.stage.run(*commands[node], f"{node.address}/{REPOSITORY}:{tag}", fails=fails).stderr

        self.deny()
        self.assertIn("waiting for its vulnerability scan", pull(self.registry, "v1", fails=True))
        self.start_worker("trivy", Advisory("demo"))
        for scanned in (digest, vulnerable):
            self.scans(scanned)
        for node in commands:
            with self.subTest(is_cached=node is cache):
                self.assertIn(scanners.VULNERABILITY, pull(node, "v2", fails=True))
                pull(node, "v1")
                since = node.mark()
                pull(node, "v1")
                statuses = containerd2.layer_gets(node.requests(since, node.mark()), content.sha256(large.data))
                self.assertEqual(statuses, [206] * 6)
