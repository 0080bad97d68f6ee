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
from kit.clusters import Cluster
from kit.configuration import storage_settings
from kit.nodes import Node
from processes import stop

# Local reads may be stale, as documented, and could not be told from wrong ones.
MEMBER = {"name": "conformance", "drain": {"notice": "0s"}, "reads": {"local_after": "10m"}}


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


def storage(data, follows_redirects):
    """The lines of the configuration that say where blobs go: the same for every node."""
    store = os.environ.get("CONFORMANCE_STORE", "filesystem")
    if store == "filesystem":
        return f"  filesystem:\n    rootdirectory: {data}"
    if store != "bucket":
        raise Problem(f"CONFORMANCE_STORE={store} is neither filesystem nor bucket")
    lines = storeconfig.lines(root=f"conformance/{secrets.token_hex(4)}")
    if not follows_redirects:
        lines += ["  redirect:", "    disable: true"]
    return "\n".join(lines)


def prepared(program, run, count, folder, results):
    """Returns nodes that are not started yet. Their configurations and logs are among the results."""
    settings = storage_settings(storage(folder / "data", run.follows_redirects))
    names = ["registry"] if count == 1 else [f"node{number}" for number in range(count)]
    cluster = Cluster("the cluster", [Node(results / name, settings, program, name=name) for name in names])
    for node in cluster.nodes:
        node.ready_path = os.environ.get("CONFORMANCE_READY_PATH", "/readyz")
        node.datadir = folder / "metadata" / node.name
        node.use_datadir()
        if count > 1:
            node.export_metrics()
        elif mode := auth_mode():
            node.settings = credentials.tls_settings(folder) + credentials.auth_settings(folder, mode) + settings
            node.ca = credentials.certificate(folder)
        if run.validation_disabled:
            node.sections["validation"] = {"disabled": True}
    if count > 1:
        cluster.join(**MEMBER)
    return cluster


@contextlib.contextmanager
def serving(program, run, count, folder, results):
    """Fresh nodes that are ready to answer."""
    cluster = prepared(program, run, count, folder, results)
    try:
        cluster.start()
        yield cluster
        for node in cluster.nodes:
            node.must_run()
    finally:
        for node in cluster.nodes:
            # In an orderly shutdown, the last members would wait for a successor to the leader.
            stop(node) if count == 1 else node.end()
