"""Checks that a site reports a fault while it lasts, and no longer."""

import re
import shutil

import restores
from doctor import wait_for
from operations.collection import is_paused

DISK_LOW_SHARE = 0.15


def require_raised(site, pattern, node_id):
    def is_raised(faults):
        return any(re.fullmatch(pattern, it["name"]) and it["node"] == node_id for it in faults)

    wait_for(site, f"{pattern} for node {node_id}", is_raised)


def is_unrepaired(world, site, condition):
    """Whether an earlier operation has deliberately left the cause of the condition in place."""
    name, cause = condition["name"], condition["cause"]
    if name == "disk_low":
        # The machine's own disk can be this full.
        disk = shutil.disk_usage(world.directory)
        return disk.free < disk.total * DISK_LOW_SHARE
    if name == "gc_stalled":
        return is_paused(world, site) and "paused" in cause
    # Scan workers run only during a scanning operation, which leaves Trivy alone, with a recent database.
    if name == "job_stuck":
        return "scanning" in world.features and bool(re.search("no (trivy )?worker has been seen", cause))
    if name == "scanner_missing":
        return bool(world.ledger.books[site.name].section("vulnerabilities"))
    if name == "replication_failing" and "no longer lists" in cause:
        # The only repository of a rule has been deleted at its source.
        return True
    if name == "replication_failing" and "which was deleted at the source" in cause:
        # The target's ledger has reported the image as in use.
        return "in-use" in world.features
    if name == "replication_failing":
        flows = [it for it in world.ledger.flows if f"`{it.name}`" in cause]
        targets = [(world.ledger.books[it.target], f"{it.prefix}/app") for it in flows]
        if "is immutable" in cause:
            return any(book.rules("immutability", repository) for book, repository in targets)
        return "quota" in cause and any(book.has_quota(repository) for book, repository in targets)
    if name == "allowance_full":
        # The blobs of refused pushes stay pending, and a few of them fill the allowance of a small quota.
        quotas = world.ledger.books[site.name].section("quotas")
        return any(cause.startswith(f"in {quota['prefix']}, the blobs of") for quota in quotas)
    if name == "in_use_trashed":
        repository, digest = re.search(r"(\S+)@(sha256:\w+)", condition["remedy"]).groups()
        book = world.ledger.books[site.name]
        may_stay = "cannot return" not in cause or book.has_quota(repository) or restores.is_damaged(world, site)
        return may_stay and digest in world.ledger.images.around(book.repositories[repository].in_use)
    return name in ("blob_damaged", "verification_required") and restores.is_damaged(world, site)


def require_cleared(world, site):
    wait_for(site, "no fault", lambda faults: all(is_unrepaired(world, site, it) for it in faults))
