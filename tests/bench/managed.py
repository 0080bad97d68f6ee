"""Roadstead nodes with users, metrics and an admin address each, on a directory or an object store."""

import contextlib
import json
import signal
from pathlib import Path
from typing import Any

import credentials
from nodes import Roadsteads, started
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


class Managed(Roadsteads):
    """One node or three. `sections` are the parts of the configuration that they share."""

    settings = {}

    def __init__(self, directory: Path, size: int, sections: Settings) -> None:
        super().__init__(directory, size)
        self.sections = sections
        for node in self.nodes:
            del node.sections["storage"]["delete"]
            node.sections.update(sections)

    def reload(self) -> None:
        """Makes every node read the current `sections`."""
        for node in self.nodes:
            node.configure({**node.sections, **self.sections})
            node.send_signal(signal.SIGHUP)

    def metric(self, series: str) -> float:
        """The leader's value of a series, which is 0 until it is exported."""
        return self.leader().metrics().get(series, 0)

    def apply(self, *documents: Settings) -> None:
        path = self.folder / "resources.json"
        path.write_text(json.dumps(documents))
        self.leader().run("apply", "-f", path)


def managed(directory: Path, size: int, sections: Settings) -> contextlib.AbstractContextManager[Managed]:
    return started(Managed(directory, size, sections))
