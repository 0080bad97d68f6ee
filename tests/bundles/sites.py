"""Registries with TLS, users and a remote admin port, and the machine from which their users work."""

import contextlib
import http.client
import json
import select
from collections.abc import Iterator
from pathlib import Path

import content
import credentials
from kit.client import MANIFEST_TYPES
from kit.ports import free_address
from kit.processes import BINARY
from logins import SecureRegistry

ADMIN = credentials.USER
# Has no administrative role. May push to `*/open`, and pull from `*/shared`.
MEMBER = "bob"
# May only pull, so that no exemption of the pull gate applies.
RUNTIME = "runtime"
RULES = [
    {"repositories": ["**"], "actions": ["admin"], "users": [ADMIN]},
    {"repositories": ["*/open"], "actions": ["push"], "users": [MEMBER]},
    {"repositories": ["*/shared"], "actions": ["pull"], "users": [MEMBER]},
    {"repositories": ["**"], "actions": ["pull"], "users": [RUNTIME]},
]


class Site(SecureRegistry):
    """Commands run in `directory`. They have only what `roadstead login` saved, including the CA."""

    user = ADMIN

    def __init__(self, directory: Path, settings: str = "") -> None:
        super().__init__(BINARY, directory, "htpasswd")
        self._connection = None
        self.remote = self.cluster["admin"]["listen"] = free_address()
        users = (ADMIN, MEMBER, RUNTIME)
        (directory / "htpasswd").write_text("".join(f"{user}:{credentials.HASH}\n" for user in users))
        self.settings += f"access: {json.dumps({'rules': RULES})}\n{settings}"

    def __enter__(self) -> Site:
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

    @contextlib.contextmanager
    def acting_as(self, user: str) -> Iterator[None]:
        """Within the block, HTTP requests have this user's credentials."""
        self.headers["Authorization"] = credentials.basic(user)
        try:
            yield
        finally:
            self.headers["Authorization"] = credentials.BASIC

    def pull(self, repository: str, reference: str) -> tuple[int, str]:
        """Returns the status and body of a runtime's request for a manifest."""
        with self.acting_as(RUNTIME):
            status, _, body = self.ask("GET", f"/v2/{repository}/manifests/{reference}", MANIFEST_TYPES)
        return status, body.decode()

    def push(self, layout: content.Layout, descriptor: dict, repository: str, tag: str | None = None) -> None:
        """Pushes a manifest of a layout with everything that it names."""
        body = layout.path(descriptor["digest"]).read_bytes()
        manifest = json.loads(body)
        for child in manifest.get("manifests", []):
            self.push(layout, child, repository)
        parts = [manifest["config"], *manifest["layers"]] if "config" in manifest else []
        blobs = [layout.path(part["digest"]).read_bytes() for part in parts]
        status, response = self.upload(f"{repository}:{tag or ''}", body, descriptor["mediaType"], *blobs)
        assert status == 201, f"the push to {repository} returned {status}: {response}"

    def push_times(self, repository: str) -> dict[str, int]:
        items = json.loads(self.get(f"/api/v1/tags?repository={repository}")[1])["items"]
        return {item["tag"]: item["pushed_at_unix_ms"] for item in items}
