"""Checks that a site reports a fault while it lasts, and no longer."""

import json

import restores
from failure import Failure, until
from operations.collection import is_paused
from servers import PROBLEMS_FOUND, UNREACHABLE, text

# These describe how the test configures its sites.
CONFIGURED = {
    "anonymous_writes",
    "feature_level_low",
    "peer_port_open",
    "plaintext_credentials",
    "registry_open",
}


def are_supported(world):
    """Earlier releases have no conditions."""
    version = world.cluster.run("--version").stdout.split()[1]
    return [int(part) for part in version.split(".")[:2]] >= [0, 4]


def wait_for(site, what, accepts):
    """Waits until `doctor` through each running node lists faults that `accepts` returns true for."""
    faults = None

    def probe(node):
        nonlocal faults
        node.must_run()
        result = site.run("doctor", "--output=json", "--address", text(node.admin), allow=(PROBLEMS_FOUND, UNREACHABLE))
        if result.returncode == UNREACHABLE:
            return False
        faults = [it for it in json.loads(result.stdout)["conditions"] if it["name"] not in CONFIGURED]
        return accepts(faults)

    for node in site.running():
        try:
            until(f"{node.name} reports {what}", lambda node=node: probe(node))
        except Failure as error:
            raise Failure(f"{error}; its last conditions: {faults}") from None


def require_raised(site, name, node_id):
    wanted = (name, node_id)
    wait_for(site, f"{name} for node {node_id}", lambda faults: wanted in [(it["name"], it["node"]) for it in faults])


def is_unrepaired(world, site, condition):
    """Whether an earlier operation has deliberately left the cause of the condition in place."""
    name, cause = condition["name"], condition["cause"]
    if name == "gc_stalled":
        return is_paused(world, site) and "paused" in cause
    if name == "job_stuck":
        # Scan workers run only during a scanning operation.
        return "no worker has been seen" in cause
    if name == "replication_failing":
        flows = [it for it in world.ledger.flows if f"`{it.name}`" in cause]
        targets = [(world.ledger.books[it.target], f"{it.prefix}/app") for it in flows]
        if "is immutable" in cause:
            return any(book.rules("immutability", repository) for book, repository in targets)
        return "quota" in cause and any(book.has_quota(repository) for book, repository in targets)
    return name in ("blob_damaged", "verification_required") and restores.is_damaged(world, site)


def require_cleared(world, site):
    wait_for(site, "no fault", lambda faults: all(is_unrepaired(world, site, it) for it in faults))
