"""Real clients at a site that has one platform of a signed index from BuildKit. Run it with tests/clients/mirror."""

import contextlib
import functools
import json
import platform
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path

import condatools
import programs
from kit.nodes import Node
from scenarios import containerd, containerd2, docker, podman
from stage import Ran, Stage
from test_signatures import OFFLINE

OWN, OTHER = ("arm64", "amd64") if platform.machine() == "aarch64" else ("amd64", "arm64")
NOT_COPIED = f"this site does not copy the platform linux/{OTHER}"
# The two forms in which BuildKit stores an attestation.
REPOSITORIES = {"listed": "false", "referring": "true"}
COSIGN_VARIABLES = {"COSIGN_PASSWORD": "secret"}


@functools.cache
def tools() -> dict[str, str]:
    names = {"docker", "dockerd", "dockerd29", "containerd", "ctr", *containerd2.TOOLS, "podman", "cosign", "busybox"}
    programs.check_machine(names)
    return {**programs.find(names, print), "buildx": str(condatools.installed("docker-buildx"))}


class Sites(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.source = self.stack.enter_context(Node(self.folder / "source"))
        self.plant = self.stack.enter_context(Node(self.folder / "plant"))
        self.signer = self.stage("signer")
        self.digests = self.build()

    def stage(self, name: str, **replaced: str) -> Stage:
        """Each client has its own daemon and store."""
        folder = Path(tempfile.mkdtemp(prefix=name, dir=self.folder))
        stage = Stage(name, self.plant, folder, {**tools(), **replaced}, None)
        self.stack.callback(stage.close)
        return stage

    def docker_with_snapshotter(self) -> tuple[Stage, tuple[str, ...]]:
        stage = self.stage("snap", dockerd=tools()["dockerd29"])
        socket = containerd2.start(stage)[-1]
        options = ("--containerd", socket, "--feature", "containerd-snapshotter", "--userland-proxy=false")
        client = docker.start(stage, *options)
        self.assertIn("io.containerd.snapshotter", stage.run(*client, "info").stdout)
        return stage, client

    def cosign(self, *arguments: str) -> Ran:
        return self.signer.run("cosign", *arguments, variables=COSIGN_VARIABLES)

    def build(self) -> dict[str, str]:
        """Pushes and signs an index with provenance in each repository. Returns their digests."""
        stage, client = self.docker_with_snapshotter()
        context = stage.folder / stage.context("app", "hello")
        self.cosign("generate-key-pair")
        digests = {}
        for name, is_artifact in REPOSITORIES.items():
            (context / "Dockerfile").write_text(f"FROM scratch\nARG TARGETARCH\nCOPY text /{name}-$TARGETARCH\n")
            image = f"{self.source.address}/{name}"
            output = f"--output=type=image,name={image}:1,push=true,oci-artifact={is_artifact}"
            options = (f"--platform=linux/{OWN},linux/{OTHER}", "--provenance=mode=max", output)
            stage.run("buildx", "build", *options, context, variables={"DOCKER_HOST": client[-1]})
            index = self.source.manifest(name, "1")
            self.assertEqual([it["platform"]["os"] for it in index.json()["manifests"]].count("unknown"), 2)
            self.cosign("sign", *OFFLINE, "--recursive", "--key=cosign.key", f"{image}@{index.digest}")
            digests[name] = index.digest
        stage.close()
        return digests

    def child(self, name: str, architecture: str) -> str:
        children = self.source.manifest(name, "1").json()["manifests"]
        return next(str(it["digest"]) for it in children if it["platform"]["architecture"] == architecture)

    def replicate(self, *architectures: str) -> None:
        rule = {"kind": "ReplicationRule", "name": "plant", "direction": "pull", "manual": True}
        filters = {"repositories": list(REPOSITORIES), "platforms": [f"linux/{it}" for it in architectures]}
        document = {**rule, **filters, "url": f"http://{self.source.address}"}
        self.plant.run("apply", "--file=-", stdin=json.dumps(document))
        self.plant.run("replication", "run")
        self.plant.run("replication", "run", "--check")

    def carry(self, *architectures: str) -> None:
        bundle = self.folder / "-".join(architectures)
        self.source.run("bundle", "create", "**", "-o", bundle, *(f"--platform=linux/{it}" for it in architectures))
        self.plant.run("bundle", "import", bundle)

    def pulls(self) -> dict[str, tuple[Stage, tuple[str, ...]]]:
        """Starts each runtime, and returns the command with which it pulls."""
        classic, old, new, pod = (self.stage(name) for name in ("classic", "ctr", "ctr2", "podman"))
        snapshotter, client = self.docker_with_snapshotter()
        pull = ("images", "pull", containerd.PLAIN)
        return {
            "Docker's classic store": (classic, (*docker.start(classic), "pull")),
            "Docker's containerd store": (snapshotter, (*client, "pull")),
            "containerd 1": (old, (*containerd.start(old), *pull)),
            "containerd 2": (new, (*containerd2.start(new), *pull, "--skip-metadata")),
            "Podman": (pod, (*podman.start(pod), "pull", podman.PLAIN)),
        }

    def verify(self, name: str, architecture: str) -> None:
        for reference in (":1", f"@{self.child(name, architecture)}"):
            self.cosign("verify", "--insecure-ignore-tlog", "--key=cosign.pub", f"{self.plant.address}/{name}{reference}")

    def check(self, copy: Callable[..., None]) -> None:
        copy(OWN)
        self.plant.run("verify")
        self.plant.apply(signatures=[{"repositories": ["**"], "cosign": {"keys": [self.public_key()]}}])
        pulls = self.pulls()
        for name, digest in self.digests.items():
            image = f"{self.plant.address}/{name}:1"
            self.assertEqual(self.plant.manifest(name, "1").digest, digest)
            self.assertEqual(self.plant.referrers(name, self.child(name, OTHER)), [])
            self.verify(name, OWN)
            for runtime, (stage, pull) in pulls.items():
                with self.subTest(runtime, repository=name):
                    refused = stage.run(*pull, f"--platform=linux/{OTHER}", image, fails=True)
                    self.assertIn(NOT_COPIED, refused.stderr)
                    stage.run(*pull, image)
        stage, pull = pulls["containerd 2"]
        self.assertIn("pass --skip-metadata", stage.run(*pull[:-1], image, fails=True).stderr)

        copy(OWN, OTHER)
        for name in REPOSITORIES:
            self.verify(name, OTHER)
            for runtime, (stage, pull) in pulls.items():
                with self.subTest(runtime, repository=name, is_widened=True):
                    stage.run(*pull, f"--platform=linux/{OTHER}", f"{self.plant.address}/{name}:1")

    def public_key(self) -> str:
        return (self.signer.folder / "cosign.pub").read_text()

    def test_a_rule(self) -> None:
        self.check(self.replicate)

    def test_a_bundle(self) -> None:
        self.check(self.carry)
