"""The requests and responses of the mock."""

from __future__ import annotations

import json
import urllib.parse
from dataclasses import dataclass, field
from typing import Any

CODES = {
    400: "BAD_REQUEST",
    401: "UNAUTHORIZED",
    403: "FORBIDDEN",
    404: "NOT_FOUND",
    405: "METHOD_NOT_ALLOWED",
    412: "PROJECTPOLICYVIOLATION",
    422: "UNPROCESSABLE_ENTITY",
}


@dataclass
class Request:
    method: str
    # The path and query as sent.
    target: str
    # Names are in lower case.
    headers: dict[str, str]
    # Zero until there is a response, and if the connection was dropped.
    status: int = 0

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query(self) -> dict[str, str]:
        return dict(urllib.parse.parse_qsl(self.target.partition("?")[2]))

    @property
    def agent(self) -> str:
        return self.headers.get("user-agent", "")


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


def json_response(value: Any, headers: dict[str, str] | None = None, status: int = 200) -> Response:
    return Response(status, json.dumps(value).encode(), {"Content-Type": "application/json", **(headers or {})})


class Refusal(Exception):
    """Ends a request with an error in Harbor's format."""

    def __init__(self, status: int, message: str, code: str = "", headers: dict[str, str] | None = None) -> None:
        super().__init__(message)
        self.response = json_response(
            {"errors": [{"code": code or CODES[status], "message": message}]}, headers, status
        )
