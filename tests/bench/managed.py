"""Roadstead nodes with users, metrics and an admin address each, on a directory or an object store."""

import contextlib
import json
import re
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import credentials
from kit.probes import LEADS, fetched
from nodes import Cluster
from servers import Measured, ran, roadstead
from wire import Answer, Connection, request

Settings = dict[str, Any]


def authorized(head: bytes, authorization: str | None) -> bytes:
    return head[:-2] + f"Authorization: {authorization}\r\n\r\n".encode() if authorization else head


def users(directory: Path, *names: str) -> Settings:
    """The settings for users who have only the access that projects give them."""
    path = directory / "users.htpasswd"
    path.write_text("".join(f"{name}:{credentials.HASH}\n" for name in names))
    return {"auth": {"htpasswd": {"realm": "bench", "path": str(path)}}, "access": {"rules": []}}


class Client(Connection):
    """A connection that sends the same credentials with every request."""

    def __init__(self, port: int, authorization: str | None) -> None:
        super().__init__(port)
        self.authorization = authorization

    def ask(self, head: bytes, body: bytes = b"", expect: int | None = None) -> Answer:
        return super().ask(authorized(head, self.authorization), body, expect)

    def get(self, path: str, expect: int | None = 200) -> Answer:
        return self.ask(request("GET", path), expect=expect)


class Managed(Cluster):
    """One node or three. `settings` are the sections of the configuration that they share."""

    name = "roadstead"
    ports_each = 4

    def __init__(self, directory: Path, size: int, settings: Settings) -> None:
        super().__init__(directory)
        self.ports = self.ports[:size]
        self.settings = settings

    def configure(self, number: int) -> Path:
        own = self.folder / str(number)
        http, debug, peer, admin = (f"127.0.0.1:{port}" for port in self.ports[number])
        cluster = {"datadir": str(own / "metadata"), "admin": {"addr": admin}}
        if len(self.ports) > 1:
            cluster.update(listen=peer, members=[f"127.0.0.1:{ports[2]}" for ports in self.ports])
        config = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(self.folder / "blobs")}},
            "http": {"addr": http, "debug": {"addr": debug, "prometheus": {"enabled": True}}},
            "cluster": cluster,
            **self.settings,
        }
        (own / "config").write_text(json.dumps(config, indent=2))
        return own / "config"

    def spawn(self, number: int) -> Measured:
        config = self.configure(number)
        return Measured(self.name, config.parent, self.ports[number][0], [roadstead(), "serve", str(config)], "/readyz")

    def reload(self) -> None:
        """Makes every node read the current `settings`."""
        for number, node in self.nodes.items():
            self.configure(number)
            node.send_signal(signal.SIGHUP)

    def metrics(self, number: int) -> str:
        return fetched(self.ports[number][1], "/metrics")

    def metric(self, series: str) -> float:
        """The leader's value of a series, which is 0 until it is exported."""
        found = re.search(rf"^{re.escape(series)} (\S+)", self.metrics(self.leader()), re.MULTILINE)
        return float(found[1]) if found else 0

    def leads(self, number: int) -> bool:
        return LEADS in self.metrics(number)

    def command(self, *arguments: str) -> str:
        return ran([roadstead(), *arguments, "--address", f"127.0.0.1:{self.ports[self.leader()][3]}"])

    def json(self, *arguments: str) -> Any:
        return json.loads(self.command(*arguments, "--output=json"))

    def apply(self, *documents: Settings) -> None:
        path = self.folder / "resources.json"
        path.write_text(json.dumps(documents))
        self.command("apply", "-f", str(path))


@contextlib.contextmanager
def managed(directory: Path, size: int, settings: Settings) -> Iterator[Managed]:
    """Runs new nodes in a directory that is removed afterwards."""
    nodes = Managed(directory, size, settings)
    try:
        nodes.start(*range(size))
        nodes.leader()
        yield nodes
    finally:
        nodes.cut_off()
        shutil.rmtree(directory, ignore_errors=True)
