"""The pull gate with Docker and containerd: what they show, what they retry, and that pushes still work."""

import contextlib
import json
import secrets
import tempfile
import unittest
from pathlib import Path
from urllib.parse import urlencode

import content
import programs
from kit.nodes import Node
from scenarios import containerd, docker
from stage import Stage
from test_signatures import COSIGN_FORMATS, OFFLINE

CVE = "CVE-2099-0001"
SCANNED = {"vulnerabilities": [{"repositories": ["**"], "deny": "high"}]}
AGED = {"minimumage": [{"repositories": ["**"], "age": "72h"}]}


class Gate(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.secret = secrets.token_hex(32)
        (self.folder / "secret").write_text(self.secret)
        self.registry = stack.enter_context(Node(self.folder, f"scanning:\n  secretfile: {self.folder / 'secret'}\n"))
        tools = programs.find({"docker", "dockerd", "containerd", "ctr", "crane", "cosign"}, print)
        self.stage = Stage("gate", self.registry, self.folder, tools, None)
        stack.callback(self.stage.close)
        layout = self.stage.layout("layout")
        self.digest = layout.tag(layout.image([content.random_layer(1, 1024)]), "1")
        self.image = f"{self.registry.address}/app:1"
        self.stage.run("crane", "push", "layout", self.image)

    def call(self, method, operation, body=b"", **arguments):
        with contextlib.closing(self.registry.connect()) as connection:
            headers = {**self.registry.headers, "Authorization": f"Bearer {self.secret}"}
            connection.request(method, f"/api/v1/scanner/{operation}?{urlencode(arguments)}", body, headers)
            response = connection.getresponse()
            answer = response.read()
        self.assertLess(response.status, 300, answer)
        return answer

    def report_finding(self):
        """Takes the place of `roadstead scanner` for one job."""
        job = json.loads(self.call("POST", "jobs", scanner="trivy", database=1, lease_ms=60_000, accepts_retry="true"))
        findings = [{"VulnerabilityID": CVE, "Severity": "HIGH"}]
        body = json.dumps({"SchemaVersion": 2, "ArtifactName": "app", "Results": [{"Vulnerabilities": findings}]})
        lease = {name: job["job"][name] for name in ("repository", "digest", "lease")}
        self.call("PUT", "report", body.encode(), report_bytes=len(body), **lease)

    def check(self, pull, push, requests_while_waiting):
        """The runtime already has the image, so only the gate keeps a pull from succeeding."""

        def refused(reason):
            ran = self.stage.run(*pull, self.image, fails=True)
            self.assertIn(reason, ran.stderr)
            return [(it.method, it.status) for it in ran.requests if "/manifests/" in it.path]

        self.stage.run(*pull, self.image)
        self.registry.apply(blocklist=[{"digest": self.digest, "reason": "compromised release"}])
        refused("is blocked: compromised release")
        self.registry.apply(**SCANNED)
        self.assertEqual(refused("is waiting for its vulnerability scan"), requests_while_waiting)
        self.stage.run(*push, self.image)
        self.stage.run("crane", "push", "layout", self.image)
        self.report_finding()
        refused(f"{CVE} (high)")
        self.stage.run(*push, self.image)
        self.registry.apply(**AGED)
        refused("is too new")
        self.registry.apply()
        self.stage.run(*pull, self.image)

    def test_docker(self):
        client = docker.start(self.stage)
        self.check((*client, "pull"), (*client, "push"), [("HEAD", 429), ("GET", 429)])

    def test_docker_builds_a_list_of_images_that_wait_for_their_scan(self):
        client, name = docker.start(self.stage), f"{self.registry.address}/app:all"
        self.stage.run(*client, "pull", self.image)
        self.registry.apply(**SCANNED, **AGED)
        self.stage.run(*client, "push", self.image)
        self.stage.run(*client, "manifest", "create", "--insecure", name, self.image)
        self.stage.run(*client, "manifest", "push", "--insecure", name)

    def test_cosign_signs_an_image_that_is_refused(self):
        self.registry.apply(**SCANNED, **AGED)
        self.registry.client_variables["COSIGN_PASSWORD"] = "secret"
        self.stage.run("cosign", "generate-key-pair")
        for options in COSIGN_FORMATS.values():
            command = ("cosign", "sign", "--key=cosign.key", *OFFLINE, *options, f"{self.image}@{self.digest}")
            self.stage.run(*command, variables={"COSIGN_EXPERIMENTAL": "1"})
        self.assertIn("is too new", self.stage.run("crane", "manifest", self.image, fails=True).stderr)

    def test_containerd(self):
        client = (*containerd.start(self.stage), "images")
        self.check((*client, "pull", "--plain-http"), (*client, "push", "--plain-http"), [("HEAD", 429)] * 6)
