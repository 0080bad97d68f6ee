"""Images that are reported after their removal. They have a repository and a source outside the ledger."""

import contextlib
import json

import doctor
import restores
from failure import require, until
from images import signature_tag
from operations import SKIPPED, operation
from operations.collection import force, is_paused
from operations.gate import push, set_rules
from operations.policies import run_retention

REPOSITORY, TAG, SOURCE = "running/app", "v1", "edge"
NAME = f"{REPOSITORY}:{TAG}"


def any_site(world, rng):
    found = [it for it in world.sites if not is_paused(world, it) and not restores.is_damaged(world, it)]
    return rng.choice(found) if found else None


def report(world, site, text):
    world.log(f"  {site.name} {SOURCE} reports {text[:80]}")
    path = world.directory / "report"
    path.write_text(text)
    return site.json("in-use", "report", "--source", SOURCE, path)


@contextlib.contextmanager
def signed_index(world, rng, site):
    """Yields a reference to a new image, which must pull whole after the block."""
    index = world.ledger.images.index(rng)
    tags = {TAG: index, signature_tag(index.digest): world.ledger.images.signature(rng, index)}
    for tag, image in tags.items():
        push(site, image, tag, REPOSITORY)
    site.admin("in-use", "bind", SOURCE, "--repository", REPOSITORY)
    yield rng.choice([NAME, f"{REPOSITORY}@{index.digest}", f"{REPOSITORY}@{index.children[0].digest}"])
    for tag, image in tags.items():
        require(site.client.pull(REPOSITORY, tag) == image.digest, f"{site.name} has another {REPOSITORY}:{tag}")
    doctor.require_ended(world, site, "in_use_trashed", REPOSITORY)
    site.admin("in-use", "delete", SOURCE)
    site.admin("repository", "delete", REPOSITORY, "--purge", "--yes")


def expire(world, rng, site):
    rules = world.ledger.books[site.name].policy.get("retention", [])
    set_rules(world, site, retention=[*rules, {"repositories": [REPOSITORY], "keep": {"nothing": True}}])
    run_retention(world, rng, site)
    set_rules(world, site, retention=rules)


@operation("in-use")
def report_after_retention(world, rng):
    if not (site := any_site(world, rng)):
        return SKIPPED
    with signed_index(world, rng, site) as reference:
        expire(world, rng, site)
        require(site.client.manifest(REPOSITORY, TAG).ok, f"retention did not wait for a report at {site.name}")
        report(world, site, f"{REPOSITORY}:absent")
        expire(world, rng, site)
        require(site.client.manifest(REPOSITORY, TAG).status == 404, f"retention kept {NAME} at {site.name}")
        report(world, site, reference)
        until(f"{site.name} brings {NAME} back", lambda: site.client.manifest(REPOSITORY, TAG).ok)


@operation("in-use")
def collect_deleted_image_in_use(world, rng):
    """What a person deleted stays in the trash, even through forced collection."""
    if not (site := any_site(world, rng)):
        return SKIPPED
    with signed_index(world, rng, site) as reference:
        site.admin("image", "delete", NAME, "--yes")
        require(report(world, site, reference)["trashed"], f"{site.name} does not warn that {NAME} is in the trash")
        force(world, site)
        require(site.client.manifest(REPOSITORY, TAG).status == 404, f"{site.name} undid the deletion of {NAME}")
        doctor.require_named(world, site, "in_use_trashed", NAME)
        site.admin("trash", "restore", NAME)


@operation("in-use", weight=0.5)
def report_custom_workloads(world, rng):
    """The image of any kind of workload counts, and an object without one is reported."""
    if not (site := any_site(world, rng)):
        return SKIPPED
    with signed_index(world, rng, site) as reference:
        spec = {"template": {"spec": {"containers": [{"image": reference}]}}}
        service = {"apiVersion": "serving.knative.dev/v1", "kind": "Service", "spec": spec}
        opaque = {"apiVersion": "example.test/v1", "kind": "Database", "metadata": {"name": "orders"}}
        report(world, site, json.dumps({"kind": "List", "items": [service, opaque]}))
        doctor.require_named(world, site, "in_use_incomplete", "orders")
        expire(world, rng, site)
        report(world, site, json.dumps(service))
        doctor.require_ended(world, site, "in_use_incomplete")
