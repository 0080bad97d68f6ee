"""The SBOMs that the real buildx and cosign attest. Run it with tests/clients/mirror."""

import contextlib
import json
import tempfile
import unittest
from pathlib import Path
from typing import Any

import programs
from kit.nodes import Node
from scenarios import containerd2, docker
from stage import Stage
from test_platforms import COSIGN_VARIABLES, OTHER, OWN, tools
from test_signatures import OFFLINE

SPDX_TYPE = "https://spdx.dev/Document"
SPDX = {
    "spdxVersion": "SPDX-2.3",
    "SPDXID": "SPDXRef-DOCUMENT",
    "packages": [{"name": "openssl", "SPDXID": "SPDXRef-openssl", "versionInfo": "3.0"}],
}
CYCLONEDX = {"bomFormat": "CycloneDX", "components": [{"group": "@angular", "name": "core"}]}
# BuildKit's default generator is on Docker Hub. This one follows the same protocol.
GENERATOR = """FROM scratch
COPY busybox text /
CMD ["/busybox", "sh", "-c", "/busybox cp /text $BUILDKIT_SCAN_DESTINATION/sbom.spdx.json"]
"""


class Contents(unittest.TestCase):
    def setUp(self) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.node = stack.enter_context(Node(folder / "node"))
        found = {**tools(), **programs.find({"crane"}, print), "dockerd": tools()["dockerd29"]}
        self.stage = Stage("contents", self.node, folder, found, None)
        stack.callback(self.stage.close)

    def get(self, path: str) -> Any:
        status, body = self.node.get(path)
        self.assertEqual(status, 200, body)
        return json.loads(body)

    def check(self, name: str, file: dict[str, Any], package: str) -> list[str]:
        """Checks the packages and the download of each SBOM of an image, and returns their platforms."""
        sboms = self.get(f"/api/v1/sboms?repository={name}&reference=1")
        for sbom in sboms:
            digest, blob = sbom["digest"], sbom["blob"]
            packages = self.get(f"/api/v1/sboms/packages?repository={name}&digest={digest}&blob={blob}")
            self.assertEqual([it["name"] for it in packages["items"]], [package])
            downloaded = self.get(f"/ui/sbom/{name}@{digest}?blob={blob}")
            self.assertLessEqual(file.keys(), downloaded.keys())
        self.assertIn(package, self.node.get(f"/ui/r/{name}:1?tab=sbom")[1].decode())
        return [it["platform"] for it in sboms]

    def test_buildx(self) -> None:
        stage, address = self.stage, self.node.address
        socket = containerd2.start(stage)[-1]
        options = ("--containerd", socket, "--feature", "containerd-snapshotter", "--userland-proxy=false")
        # The generator needs the default bridge, which stays in the network namespace of the suite.
        variables = {"DOCKER_HOST": docker.start(stage, *options, "--bridge=")[-1]}
        statement = {"_type": "https://in-toto.io/Statement/v0.1", "predicateType": SPDX_TYPE, "predicate": SPDX}
        generator = stage.folder / stage.context("generator", json.dumps(statement))
        (generator / "Dockerfile").write_text(GENERATOR)
        stage.run("buildx", "build", "--push", f"--tag={address}/generator:1", generator, variables=variables)

        platforms = [f"linux/{OWN}", f"linux/{OTHER}"]
        options = (f"--platform={','.join(platforms)}", f"--sbom=generator={address}/generator:1")
        for name in ("false", "true"):
            with self.subTest(is_artifact=name):
                output = f"--output=type=image,name={address}/{name}:1,push=true,oci-artifact={name}"
                stage.run("buildx", "build", *options, output, stage.context("app", name), variables=variables)
                self.assertCountEqual(self.check(name, SPDX, "openssl"), platforms)
                attachments = self.get(f"/api/v1/artifact?repository={name}&reference=1")["attachments"]
                self.assertCountEqual([it["platform"] for it in attachments], platforms)
                self.assertIn("Attestation: Provenance, SBOM", self.node.get(f"/ui/r/{name}:1")[1].decode())

    def test_cosign(self) -> None:
        stage = self.stage
        stage.run("cosign", "generate-key-pair", variables=COSIGN_VARIABLES)
        layout = stage.layout("layout")
        layout.tag(layout.image([]), "1")
        kinds = (("spdxjson", SPDX, "openssl"), ("spdx", SPDX, "openssl"), ("cyclonedx", CYCLONEDX, "@angular/core"))
        for kind, file, package in kinds:
            (stage.folder / "sbom.json").write_text(json.dumps(file))
            for is_bundle in ("false", "true"):
                with self.subTest(kind=kind, is_bundle=is_bundle):
                    name = f"{kind}/{is_bundle}"
                    image = f"{self.node.address}/{name}:1"
                    stage.run("crane", "push", "layout", image)
                    options = (f"--new-bundle-format={is_bundle}", f"--type={kind}", "--predicate=sbom.json")
                    stage.run("cosign", "attest", *OFFLINE, *options, "--key=cosign.key", image, variables=COSIGN_VARIABLES)
                    self.assertEqual(self.check(name, file, package), [None])
