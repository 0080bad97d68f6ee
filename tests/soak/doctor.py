"""Waits for the conditions that `doctor` reports."""

import json

from failure import Failure, until
from servers import PROBLEMS_FOUND, UNREACHABLE

# These describe how the test configures its sites.
CONFIGURED = {
    "anonymous_writes",
    "credential_expiring",
    "feature_level_low",
    "peer_port_open",
    "plaintext_credentials",
    "registry_open",
}


def wait_for(site, what, accepts):
    """Waits until `doctor` through each running node lists faults that `accepts` returns true for."""
    faults = None

    def probe(node):
        nonlocal faults
        node.must_run()
        result = site.run("doctor", "--output=json", "--address", node.admin, allow=(PROBLEMS_FOUND, UNREACHABLE))
        if result.returncode == UNREACHABLE:
            return False
        faults = [it for it in json.loads(result.stdout)["conditions"] if it["name"] not in CONFIGURED]
        return accepts(faults)

    for node in site.running():
        try:
            until(f"{node.name} reports {what}", lambda node=node: probe(node))
        except Failure as error:
            raise Failure(f"{error}; its last conditions: {faults}") from None


def names(faults, name, subject):
    return any(it["name"] == name and subject in it["cause"] for it in faults)


def require_named(world, site, name, subject="", unless=lambda: False):
    """Every node must report the condition, with `subject` in its cause."""
    wait_for(site, f"{name} {subject}".strip(), lambda faults: names(faults, name, subject) or unless())


def require_ended(world, site, name, subject=""):
    wait_for(site, f"no {name} {subject}".strip(), lambda faults: not names(faults, name, subject))
