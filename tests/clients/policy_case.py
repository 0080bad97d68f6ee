"""A test case with a registry that has TLS, access rules and a policy."""

import contextlib
import json
import tempfile
import unittest
from pathlib import Path

import content
import credentials
import programs
from kit.client import MANIFEST_TYPES
from kit.processes import BINARY
from logins import SecureRegistry, log_in
from stage import Stage

REPOSITORY = "public/app"


class PolicyCase(unittest.TestCase):
    """Clients run as a user who may push. Pulls are checked anonymously."""

    def start(self, *tools: str, settings: str = "", has_tls: bool = True) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.registry = SecureRegistry(BINARY, self.directory, "access", has_tls)
        self.registry.settings += settings
        del self.registry.headers["Authorization"]
        stack.enter_context(self.registry)
        self.stage = Stage(self.id(), self.registry, self.directory, programs.find({"crane", *tools}, print), None)
        stack.callback(self.stage.close)
        self.registry.client_variables["COSIGN_PASSWORD"] = "secret"
        self.anonymous = {"DOCKER_CONFIG": str(self.directory / "anonymous"), "HOME": str(self.directory)}
        self.pushes = 0
        log_in(self.stage, "crane", "auth", validates=False)

    def require(self, **rule) -> None:
        self.registry.apply(signatures=[{"repositories": ["public/**"], **rule}])

    def reference(self, digest: str) -> str:
        return f"{self.registry.address}/{REPOSITORY}@{digest}"

    def push(self, *, platforms: tuple[str, ...] = (), layer: content.Layer | None = None) -> str:
        """Pushes a new image, or an index of `platforms`, and returns its digest."""
        self.pushes += 1
        tag = f"v{self.pushes}"
        layout = self.stage.layout(tag)
        layers = [layer or content.random_layer(self.pushes, 64)]
        images = [layout.image(layers, platform, tag) for platform in platforms or ["amd64"]]
        digest = layout.tag(layout.index(images) if platforms else images[0], tag)
        self.stage.run("crane", "push", tag, f"{self.registry.address}/{REPOSITORY}:{tag}")
        return digest

    def upload(self, manifest: bytes, media_type: str, *blobs: bytes, tag: str = "") -> str:
        """Pushes content exactly as given, which clients might refuse to do. Returns the digest of the manifest."""
        name = f"{REPOSITORY}:{tag}"
        status, body = self.registry.upload(name, manifest, media_type, *blobs, Authorization=credentials.BASIC)
        self.assertEqual(status, 201, body)
        return content.sha256(manifest)

    def pull(self, reference: str) -> tuple[int, str]:
        """Returns the status and body for a client without exemptions. Without a token, any refusal would be 401."""
        token = json.loads(self.registry.get(f"/v2/token?scope=repository:{REPOSITORY}:pull")[1])["token"]
        path, headers = f"/v2/{REPOSITORY}/manifests/{reference}", {"Authorization": f"Bearer {token}"}
        status, _, body = self.registry.ask("GET", path, MANIFEST_TYPES, headers)
        return status, body.decode()

    def referrers(self, digest: str) -> list[dict]:
        return json.loads(self.registry.get(f"/v2/{REPOSITORY}/referrers/{digest}")[1])["manifests"]

    def assert_allowed(self, reference: str) -> None:
        status, body = self.registry.get(f"/v2/{REPOSITORY}/manifests/{reference}")
        self.assertEqual(status, 200, body)
        self.registry.check_whole(REPOSITORY, reference)

    def assert_denied(self, digest: str, reason: str) -> None:
        command = ("crane", "manifest", self.reference(digest))
        printed = self.stage.run(*command, variables=self.anonymous, fails=True).stderr
        self.assertIn("DENIED", printed)
        self.assertIn(reason, printed)
