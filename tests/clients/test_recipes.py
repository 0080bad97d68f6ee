"""Follows docs/guides/integrations.md, with the blocks that the page itself contains."""

import base64
import hmac
import json
import os
import queue
import re
import shlex
import subprocess
import threading
from collections.abc import Callable
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import condatools
import content
import gotools
from credentials import basic
from kit.images import index_of
from kit.nodes import Node
from policy_case import PolicyCase
from tokens import Signer

ROOT = Path(__file__).resolve().parents[2]
GUIDE = ROOT / "docs/guides/integrations.md"
HOST = "registry.example.com"


def blocks(heading: str) -> list[str]:
    section = GUIDE.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)


class Recipes(PolicyCase):
    def setUp(self) -> None:
        self.start(settings="policy:\n  watchers: [robot+updater]\n")
        layout = self.stage.layout("layout")
        self.digest = layout.tag(layout.image([content.random_layer(1, 64)]), "1")

    def listen(self, respond: Callable[[BaseHTTPRequestHandler, bytes], bytes]) -> str:
        """Starts a server whose `respond(handler, body)` returns the body of a 200. Returns its URL."""

        class Handler(BaseHTTPRequestHandler):
            def handle_request(self) -> None:
                body = respond(self, self.rfile.read(int(self.headers["Content-Length"] or 0)))
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(body)

            do_GET = do_POST = handle_request

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def node(self, settings: str) -> Node:
        return Node(self.directory / "node", settings).start(self.addCleanup)

    def trusting(self, heading: str) -> tuple[Node, Signer, str]:
        """Starts a registry with a recipe's settings, but with the keys of its issuer from a file."""
        (settings, job), signer = blocks(heading), Signer(self.directory)
        return self.node(settings.replace("  audience:", f"  jwks: {signer.jwks}\n      audience:")), signer, job

    def run_job(self, node: Node, script: str, fails: bool, **variables: str) -> None:
        """Runs the steps of a job, with crane in place of Docker."""
        crane = self.stage.tool("crane")
        docker = f"""docker() {{
            case $1 in login) {crane} auth "$@" ;; push) {crane} push layout "$2" ;; esac
        }}\n"""
        script = re.sub(rf"(?<!audience=){HOST}", node.address, script)
        ran = self.stage.run("bash", "-eo", "pipefail", "-c", docker + script, variables=variables, fails=fails)
        self.assertRegex(ran.stderr, "UNAUTHORIZED|403 Forbidden" if fails else self.digest)

    def test_github_actions(self) -> None:
        node, signer, workflow = self.trusting("GitHub Actions")
        (self.directory / "workflow.yml").write_text(workflow)
        self.stage.run(condatools.installed("actionlint"), "workflow.yml")
        script = workflow.partition("- run: |\n")[2]
        own = {"repository": "example/app", "repository_owner_id": "1234567", "ref": "refs/heads/main"}
        for other in ({}, {"ref": "refs/pull/1/merge"}, {"repository_owner_id": "1"}, {"repository": "example/web"}):
            claims = {"iss": "https://token.actions.githubusercontent.com", "sub": "repo:example/app", **own, **other}

            def issue(request: BaseHTTPRequestHandler, _body: bytes, claims: dict = claims) -> bytes:
                audience = request.path.partition("&audience=")[2]
                return json.dumps({"value": signer.sign(aud=audience, **claims)}).encode()

            variables = {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.listen(issue)}/?api-version=2.0", "GITHUB_SHA": "1"}
            self.run_job(node, script, bool(other), ACTIONS_ID_TOKEN_REQUEST_TOKEN="request", **variables)

    def test_gitlab_ci(self) -> None:
        node, signer, job = self.trusting("GitLab CI")
        (audience,), script = re.findall(r"aud: (\S+)", job), "\n".join(re.findall("    - (.*)", job))
        own = {"project_path": "example/app", "namespace_id": "1234567", "ref_protected": "true"}
        own.update(iss="https://gitlab.com", sub="project_path:example/app:ref_type:branch:ref:main")
        for other in ({}, {"ref_protected": "false"}, {"namespace_id": "1"}, {"project_path": "example/web"}):
            token = signer.sign(aud=audience, **{**own, **other})
            self.run_job(node, script, bool(other), REGISTRY_TOKEN=token, CI_COMMIT_SHA="1")

    def create_updater(self) -> str:
        """Pushes two releases, and returns the secret of the recipe's robot."""
        for tag in ("1.0.0", "1.1.0"):
            self.stage.run("crane", "push", "layout", f"{self.registry.address}/team/app:{tag}")
        command = shlex.split(blocks("An account for updaters")[0].splitlines()[0])[1:]
        return self.registry.json(*command)["secret"]

    def test_the_updater_reads_tags_and_push_times(self) -> None:
        self.registry.headers["Authorization"] = basic("robot+updater", self.create_updater())
        self.assertEqual(self.registry.tags("team/app"), ["1.0.0", "1.1.0"])
        self.registry.check_whole("team/app", "1.1.0")
        url = json.loads(blocks("Renovate")[0])["customDatasources"]["roadstead"]["defaultRegistryUrlTemplate"]
        newest = json.loads(self.registry.get(re.sub("{{.*}}", "team/app", url.partition(HOST)[2]))[1])["items"][0]
        self.assertEqual((newest["tag"], newest["digest"]), ("1.1.0", self.digest))
        self.assertGreater(newest["pushed_at_unix_ms"], 0)

    def test_renovate(self) -> None:
        subprocess.run([ROOT / "deploy/setup", "renovate"], check=True)
        renovate = gotools.cache() / "tools/renovate/renovate"
        text = blocks("Renovate")[0].replace("SECRET", self.create_updater())
        config = json.loads(text.replace(HOST, self.registry.address))
        (self.directory / "Dockerfile").write_text(f"FROM {self.registry.address}/team/app:1.0.0\n")
        # Renovate may contact nothing but the registry.
        config["hostRules"][0]["enabled"] = True
        config["hostRules"].insert(0, {"enabled": False})
        plain = {"hostRules": config["hostRules"]}
        brief = {**json.loads(json.dumps(config).replace("3 days", "1 second")), "minimumReleaseAgeBuffer": "0 seconds"}
        for settings, is_pending in ((plain, False), (config, True), (brief, False)):
            settings = {**settings, "onboarding": False, "requireConfig": "ignored", "enabledManagers": ["dockerfile"]}
            variables = {"RENOVATE_CONFIG": json.dumps(settings), "LOG_LEVEL": "debug", "LOG_FORMAT": "json"}
            variables["NODE_EXTRA_CA_CERTS"] = self.registry.client_variables["SSL_CERT_FILE"]
            ran = self.stage.run(renovate, "--platform=local", variables=variables)
            (found,) = [json.loads(it) for it in ran.stdout.splitlines() if "packageFiles with updates" in it]
            dependency = found["config"]["dockerfile"][0]["deps"][0]
            updates = [(it["newValue"], it.get("pendingChecks", False)) for it in dependency["updates"]]
            self.assertEqual(updates, [("1.1.0", is_pending)], dependency)

    def notified(self, heading: str) -> tuple[str, Message, bytes]:
        """Applies a recipe's webhook and pushes a tag. Returns the path, headers and body of the first event."""
        (self.directory / "keys").write_bytes(base64.b64encode(os.urandom(32)))
        self.sender = self.node(f"  host: https://{HOST}\nsecrets:\n  keyfile: {self.directory}/keys\n")
        events: queue.Queue = queue.Queue()
        url = self.listen(lambda request, body: events.put((request.path, request.headers, body)) or b"ok")
        (self.directory / "hook.yml").write_text(re.sub("https://[^/]+", url, blocks(heading)[-1]))
        self.sender.run("apply", "-f", self.directory / "hook.yml")
        # An empty index needs no upload, whose URL would name `http.host`.
        index = content.to_json(index_of([]))
        for name in ("other/app", "team/app"):
            pushed = self.sender.upload(f"{name}:1.2.0", index, content.INDEX)
            self.assertEqual(pushed[0], 201, pushed)
        return events.get(timeout=60)

    def test_flux(self) -> None:
        """See `internal/server/receiver_handlers.go` of fluxcd/notification-controller."""
        path, headers, body = self.notified("Flux")
        signature = "sha256=" + hmac.digest(b"RECEIVER_TOKEN", body, "sha256").hex()
        self.assertEqual((path, headers["X-Signature"]), ("/hook/PATH", signature))

    def test_image_updater(self) -> None:
        """See `pkg/webhook/harbor.go` of argoproj-labs/argocd-image-updater."""
        path, headers, body = self.notified("Argo CD Image Updater")
        self.assertEqual((path, headers["Authorization"]), ("/webhook?type=harbor", "HARBOR_SECRET"))
        self.assertIn("application/json", headers["Content-Type"])
        event = json.loads(body)
        resource, repository = event["event_data"]["resources"][0], event["event_data"]["repository"]
        self.assertEqual((event["type"], repository["repo_full_name"]), ("PUSH_ARTIFACT", "team/app"))
        self.assertEqual((resource["tag"], resource["resource_url"]), ("1.2.0", f"{HOST}/team/app:1.2.0"))

    def test_slack(self) -> None:
        path, _, body = self.notified("Slack")
        self.assertEqual(path, "/services/T000/B000/TOKEN")
        self.assertIn("team/app:1.2.0", json.loads(body)["text"])
        self.sender.run("webhook", "test", "slack")
