"""The registry under test: one node, or several of one cluster, each a process of its own on loopback.

It is not what the tool talks to when there are several: see balancer.py and retrying.py.
"""

import contextlib
import os
import secrets
from pathlib import Path

import storeconfig
import credentials
from gotools import Problem, cache
from kit.configuration import configuration, filesystem, member_settings
from kit.ports import free_ports
from kit.probes import LEADS, fetched
from processes import Process

# Continues the `cluster` section. Local reads may be stale, as documented, and could not be told from wrong ones.
MEMBER = "  drain:\n    notice: 0s\n  reads:\n    local_after: 10m\n"


def auth_mode() -> str:
    """One of `credentials.MODES`, or empty for plain HTTP without authentication."""
    mode = os.environ.get("CONFORMANCE_AUTH", "")
    if mode and mode not in credentials.MODES:
        raise Problem(f"CONFORMANCE_AUTH must be one of {', '.join(credentials.MODES)}")
    return mode


def binary():
    given = os.environ.get("CONFORMANCE_REGISTRY") or os.environ.get("ROADSTEAD")
    target = os.environ.get("CARGO_TARGET_DIR") or cache() / "target"
    found = Path(given) if given else Path(target) / "release" / "roadstead"
    if not os.access(found, os.X_OK):
        raise Problem(f"there is no registry to test at {found}; `make conformance` builds it")
    return found.resolve()


# --- Its configuration ---------------------------------------------------------------------------


def storage(data, follows_redirects):
    """The lines of the configuration that say where blobs go: the same for every node."""
    store = os.environ.get("CONFORMANCE_STORE", "filesystem")
    if store == "filesystem":
        return filesystem(data)
    if store != "bucket":
        raise Problem(f"CONFORMANCE_STORE={store} is neither filesystem nor bucket")
    lines = storeconfig.lines(root=f"conformance/{secrets.token_hex(4)}")
    if not follows_redirects:
        lines += ["  redirect:", "    disable: true"]
    return "\n".join(lines)


# --- Its processes -------------------------------------------------------------------------------


class Member(Process):
    def __init__(self, name, command, folder, log, port, debug):
        super().__init__(name, command, log, cwd=folder)
        self.port, self._debug = port, debug

    def become_ready(self):
        self.wait_for_path(self._debug if auth_mode() else self.port, os.environ.get("CONFORMANCE_READY_PATH", "/readyz"))

    def leads(self):
        return LEADS in fetched(self._debug, "/metrics", timeout=5)


def prepared(program, run, count, folder, results):
    """The nodes, not started yet, with their configurations among the results."""
    store = storage(folder / "data", run.follows_redirects)
    ports = free_ports(3 * count)
    for number in range(count):
        port, debug = ports[count + number], ports[2 * count + number]
        name = "the registry" if count == 1 else f"node{number}"
        file = "registry" if count == 1 else name
        datadir = folder / "metadata" / file
        settings = f"cluster:\n  datadir: {datadir}\n"
        if count > 1:
            settings = member_settings("conformance", datadir, debug, ports[number], ports[:count]) + MEMBER
        elif mode := auth_mode():
            secure = credentials.tls_settings(folder) + credentials.auth_settings(folder, mode)
            settings = f"  debug:\n    addr: 127.0.0.1:{debug}\n{secure}\n{settings}"
        if run.validation_disabled:
            settings += "validation:\n  disabled: true\n"
        path = results / ("config.yml" if count == 1 else f"{file}.yml")
        path.write_text(configuration(port, store, settings))
        command = [str(program), "serve", str(path)]
        yield Member(name, command, folder, results / f"{file}.log", port, debug)


@contextlib.contextmanager
def serving(program, run, count, folder, results):
    """Fresh nodes that are ready to answer."""
    nodes = list(prepared(program, run, count, folder, results))
    try:
        for node in nodes:
            node.start()
        for node in nodes:
            node.become_ready()
        yield nodes
        for node in nodes:
            node.must_run()
    finally:
        for node in nodes:
            # Of a cluster that goes as a whole, the last wait for somebody to lead after them.
            node.stop() if count == 1 else node.end()
