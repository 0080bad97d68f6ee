"""The requests in a node's access log."""

import re
from dataclasses import dataclass

from gotools import Problem

# Apache's combined format.
LINE = re.compile(r'\S+ \S+ \S+ \[[^]]*\] "(\S+) (\S+) \S+" (\d+) (\d+) "(?:[^"\\]|\\.)*" "((?:[^"\\]|\\.)*)"$')


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    status: int
    agent: str

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query(self) -> str:
        return self.target.partition("?")[2]

    def stored_a_blob(self) -> bool:
        """Whether the request sent a blob that was stored. A mount sends none."""
        if self.status != 201 or "/blobs/uploads" not in self.path:
            return False
        return self.method == "PUT" or "mount=" not in self.query


def parse(line: str) -> Request:
    if not (match := LINE.match(line)):
        raise Problem(f"a line of the access log is not in the combined format: {line!r}")
    return Request(match[1], match[2], int(match[3]), match[5])
