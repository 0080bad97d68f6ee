"""`ollama push` and `ollama pull`, with a model that has only a header and random weights."""

import struct
from pathlib import Path

import condatools
import content
from kit.nodes import Node
from kit.ports import free_port, is_listening
from policy_case import PolicyCase
from proxies import PrefixProxy
from tokens import Signer

# Ollama downloads a larger blob in several ranges.
PART_BYTES = 100_000_000


def gguf(size: int) -> bytes:
    """A GGUF file with one tensor of 32-bit floats."""

    def text(value: str) -> bytes:
        return struct.pack("<Q", len(value)) + value.encode()

    header = b"GGUF" + struct.pack("<IQQ", 3, 1, 1)
    header += text("general.architecture") + struct.pack("<I", 8) + text("llama")
    header += text("token_embd.weight") + struct.pack("<IQIQ", 1, size // 4, 0, 0)
    return header + bytes(-len(header) % 32) + content.random_bytes(size, size)


class Ollama(PolicyCase):
    def setUp(self) -> None:
        self.start(has_tls=False)
        self.program, port = condatools.installed("ollama"), free_port()
        # Without OLLAMA_NO_CLOUD, the server contacts its publisher.
        self.registry.client_variables.update(OLLAMA_HOST=f"127.0.0.1:{port}", OLLAMA_NO_CLOUD="1")
        self.stage.daemon(lambda: is_listening(port), self.program, "serve")

    def node(self, name: str, settings: str = "") -> Node:
        return Node(self.directory / name, settings).start(self.addCleanup)

    def proxy(self, node: Node, **options) -> PrefixProxy:
        proxy = PrefixProxy(node.port, **options)
        self.addCleanup(proxy.close)
        return proxy

    def publish(self, name: str, size: int = 1 << 20) -> None:
        """Pushes a new model, and removes it locally."""
        (self.directory / "model.gguf").write_bytes(gguf(size))
        (self.directory / "Modelfile").write_text("FROM ./model.gguf\n")
        self.stage.run(self.program, "create", name)
        self.stage.run(self.program, "push", "--insecure", name)
        self.stage.run(self.program, "rm", name)

    def blobs(self) -> list[Path]:
        return list((self.stage.home / ".ollama/models/blobs").glob("sha256-*"))

    def assert_pulls(self, name: str) -> None:
        self.assertEqual(self.blobs(), [])
        self.stage.run(self.program, "pull", "--insecure", name)
        self.assertIn((self.directory / "model.gguf").read_bytes(), [it.read_bytes() for it in self.blobs()])
        self.stage.run(self.program, "rm", name)

    def refusal(self, name: str) -> str:
        return self.stage.run(self.program, "pull", "--insecure", name, fails=True).stderr

    def test_pull_in_ranges_directly_and_through_the_cache(self) -> None:
        origin = self.node("origin")
        self.publish(f"{origin.address}/team/model:1", PART_BYTES + (1 << 20))
        cache = self.node("cache", f"proxy:\n  remoteurl: http://{origin.address}\n")
        small = self.node("small", f"proxy:\n  remoteurl: http://{origin.address}\n  spoolsize: 1MiB\n")
        for node in (origin, cache, cache, small):
            self.assert_pulls(f"{node.address}/team/model:1")
        self.assertEqual([node.stop() for node in (cache, small, origin)], [[], [], []])

    def test_pull_behind_a_proxy_that_adds_a_prefix(self) -> None:
        origin = self.node("origin")
        self.publish(f"{origin.address}/team/model:1")
        cache = self.node("cache", f"  prefix: /models/\nproxy:\n  remoteurl: http://{origin.address}\n")
        self.assert_pulls(f"{self.proxy(cache, prefix='/models').address}/team/model:1")

    def test_access_rules_and_the_gate(self) -> None:
        signed_in = self.proxy(self.registry, is_signed_in=True)
        for project in ("public", "team"):
            self.publish(f"{signed_in.address}/{project}/model:1")
        self.assert_pulls(f"{self.registry.address}/public/model:1")
        self.assertIn("unauthorized", self.refusal(f"{self.registry.address}/team/model:1"))
        self.assert_pulls(f"{signed_in.address}/team/model:1")
        self.registry.apply(minimumage=[{"repositories": ["**"], "age": "72h"}])
        self.assertIn("is too new", self.refusal(f"{self.registry.address}/public/model:1"))

    def test_pull_with_a_token_server_that_accepts_its_key(self) -> None:
        origin, signer, port = self.node("origin"), Signer(self.directory), free_port()
        self.publish(f"{origin.address}/team/model:1")
        token = f"realm: 'http://127.0.0.1:{port}/token', service: registry, issuer: test, jwks: {signer.jwks}"
        cache = self.node("cache", f"auth:\n  token: {{{token}}}\nproxy:\n  remoteurl: http://{origin.address}\n")
        access = [{"type": "repository", "name": "team/model", "actions": ["pull"]}]
        issued = signer.sign(iss="test", aud="registry", sub="workstation", access=access)
        self.assert_pulls(f"{self.proxy(cache, port=port, token=issued).address}/team/model:1")
