"""The text of a node's configuration file."""

from __future__ import annotations

from pathlib import Path


def filesystem(directory: Path) -> str:
    return f"  filesystem:\n    rootdirectory: {directory}"


def configuration(port: int, storage: str, settings: str = "") -> str:
    """`storage` has the lines of that section. `settings` continues the `http` section or adds other sections."""
    return f"version: 0.1\nstorage:\n{storage}\n  delete:\n    enabled: true\nhttp:\n  addr: 127.0.0.1:{port}\n{settings}"


def member_settings(name: str, datadir: Path, debug: int, peer: int, peers: list[int]) -> str:
    """Returns `settings` for a member that exports metrics. They end in the `cluster` section."""
    return f"""\
  debug:
    addr: 127.0.0.1:{debug}
    prometheus:
      enabled: true
cluster:
  name: {name}
  datadir: {datadir}
  listen: 127.0.0.1:{peer}
  members: [{", ".join(f"127.0.0.1:{port}" for port in peers)}]
  admin:
    addr: 127.0.0.1:0
"""
