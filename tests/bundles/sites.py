"""Registries with TLS, users and a remote admin port, and the machine from which their users work."""

import base64
import contextlib
import http.client
import json
import os
import select
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Optional

import content
import credentials
import gotools
from logins import SecureRegistry
from registry import MANIFEST_TYPES, free_port
from stage import ENDED_WITHIN

TARGET = os.environ.get("CARGO_TARGET_DIR") or gotools.cache() / "target"
BINARY = Path(os.environ.get("ROADSTEAD") or Path(TARGET, "debug", "roadstead")).absolute()

ADMIN = credentials.USER
# Has no administrative role. May push to `*/open`, and pull from `*/shared`.
MEMBER = "bob"
# May only pull, so that no exemption of the pull gate applies.
RUNTIME = "runtime"
# Has not logged in, but is on the node and trusts its certificate.
NOBODY = "nobody"
RULES = [
    {"repositories": ["**"], "actions": ["admin"], "users": [ADMIN]},
    {"repositories": ["*/open"], "actions": ["push"], "users": [MEMBER]},
    {"repositories": ["*/shared"], "actions": ["pull"], "users": [MEMBER]},
    {"repositories": ["**"], "actions": ["pull"], "users": [RUNTIME]},
]


def basic(user: str) -> str:
    return base64.b64encode(f"{user}:{credentials.PASSWORD}".encode()).decode()


class Site(SecureRegistry):
    """Commands run in `directory`. They have only what `roadstead login` saved, including the CA."""

    def __init__(self, directory: Path, settings: str = "") -> None:
        directory.mkdir()
        super().__init__(BINARY, directory, "htpasswd")
        self.directory = self.home = directory
        self._connection = None
        self.local, self.remote = (f"127.0.0.1:{free_port()}" for _ in range(2))
        users = (ADMIN, MEMBER, RUNTIME)
        (directory / "htpasswd").write_text("".join(f"{user}:{credentials.HASH}\n" for user in users))
        cluster = {"admin": {"addr": self.local, "listen": self.remote}}
        self.settings += f"access: {json.dumps({'rules': RULES})}\ncluster: {json.dumps(cluster)}\n{settings}"

    def __enter__(self) -> "Site":
        with contextlib.ExitStack() as stack:
            stack.push(super().__enter__())
            self.log_in(ADMIN)
            # Without a role, only the members of a project can log in.
            project = {"kind": "Project", "name": "members", "members": [{"user": MEMBER, "role": "guest"}]}
            self.run("apply", "-f", "-", stdin=json.dumps(project))
            self.log_in(MEMBER)
            stack.pop_all()
        return self

    def connect(self) -> http.client.HTTPConnection:
        """Reuses one connection, because a TLS handshake costs more than most requests."""
        kept = self._connection
        # A connection that is readable between requests has been closed by the node.
        if kept is None or kept.sock is None or select.select([kept.sock], [], [], 0)[0]:
            self._connection = super().connect()
            self._connection.close = lambda: None
        return self._connection

    def log_in(self, user: str) -> None:
        options = ("--ca", credentials.certificate(self.home), "--username", user, "--password-stdin")
        self.run("login", f"https://{self.remote}", *options, user=user, stdin=credentials.PASSWORD)

    def environment(self, user: str = ADMIN) -> dict[str, str]:
        variables = {"PATH": os.environ["PATH"], "ROADSTEAD_CONTEXTS": str(self.home / f"{user}.json")}
        if user == NOBODY:
            variables.update(ROADSTEAD_ADMIN_ADDR=self.local, SSL_CERT_FILE=str(credentials.certificate(self.home)))
        return variables

    def spawn(self, *arguments, user: str = ADMIN, **streams) -> subprocess.Popen:
        environment = {**self.environment(user), "TMPDIR": str(self.directory), "TERM": "xterm"}
        return subprocess.Popen([BINARY, *map(str, arguments)], cwd=self.directory, env=environment, **streams)

    def run(self, *arguments, status: int = 0, user: str = ADMIN, stdin: str = "") -> subprocess.CompletedProcess:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with self.spawn(*arguments, user=user, text=True, **pipes) as process:
            try:
                stdout, stderr = process.communicate(stdin, ENDED_WITHIN)
            finally:
                process.kill()
        command = " ".join(map(str, arguments))
        assert process.returncode == status, f"`{command}` exited with {process.returncode}:\n{stdout}{stderr}"
        return subprocess.CompletedProcess(arguments, status, stdout, stderr)

    def json(self, *arguments, **options) -> dict:
        return json.loads(self.run(*arguments, "--output=json", **options).stdout)

    def apply(self, **policy) -> None:
        path = self.home / "policy.yml"
        path.write_text(json.dumps(policy))
        self.run("policy", "apply", path)

    @contextlib.contextmanager
    def acting_as(self, user: str) -> Iterator[None]:
        """Within the block, HTTP requests have this user's credentials."""
        self.headers["Authorization"] = f"Basic {basic(user)}"
        try:
            yield
        finally:
            self.headers["Authorization"] = credentials.BASIC

    def pull(self, repository: str, reference: str) -> tuple[int, str]:
        """Returns the status and body of a runtime's request for a manifest."""
        with self.acting_as(RUNTIME):
            status, _, body = self.ask("GET", f"/v2/{repository}/manifests/{reference}", MANIFEST_TYPES)
        return status, body.decode()

    def push(self, layout: content.Layout, descriptor: dict, repository: str, tag: Optional[str] = None) -> None:
        """Pushes a manifest of a layout with everything that it names."""
        body = layout.path(descriptor["digest"]).read_bytes()
        manifest = json.loads(body)
        for child in manifest.get("manifests", []):
            self.push(layout, child, repository)
        for blob in [manifest["config"], *manifest["layers"]] if "config" in manifest else []:
            data = layout.path(blob["digest"]).read_bytes()
            self._write(
                "POST", f"{repository}/blobs/uploads/?digest={blob['digest']}", data, "application/octet-stream"
            )
        self._write("PUT", f"{repository}/manifests/{tag or descriptor['digest']}", body, descriptor["mediaType"])

    def _write(self, method: str, path: str, body: bytes, media_type: str) -> None:
        status, _, answer = self.ask(method, f"/v2/{path}", headers={"Content-Type": media_type}, body=body)
        assert status == 201, f"{method} {path} returned {status}: {answer}"

    def push_times(self, repository: str) -> dict[str, int]:
        items = json.loads(self.get(f"/api/v1/tags?repository={repository}")[1])["items"]
        return {item["tag"]: item["pushed_at_unix_ms"] for item in items}
