"""Retention, immutable tags and quotas."""

import json
from typing import Any

from failure import require, until
from operations import operation
from operations.collection import refusals
from operations.content import push_releases
from servers import Site
from world import World


def selective_rules(rng, prefix):
    """Rules with selectors. They may overlap each other and a plain rule."""
    rules = []
    for _ in range(rng.randint(1, 2)):
        keep = {"last": rng.randint(1, 2), "count": rng.choice(["tags", "images"])}
        more = rng.choice([{}, {"tags": ["v*"]}, {"tags": ["v?.*", "main"]}, {"exclude": [f"{prefix}/app"]}])
        rules.append({"repositories": [f"{prefix}/**"], "keep": keep, **more})
    return rules + ([{"repositories": [f"{prefix}/**"], "untagged": "1h"}] if rng.random() < 0.3 else [])


def random_policy(rng, prefixes):
    policy = {"retention": [], "immutability": [], "quotas": []}
    for prefix in prefixes:
        repositories = [f"{prefix}/**"]
        if is_selective := rng.random() < 0.4:
            policy["retention"] += selective_rules(rng, prefix)
        if rng.random() < (0.2 if is_selective else 0.75):
            more = rng.choice([{}, {}, {}, {}, {"tags": ["latest"]}, {"pushedwithin": "1h"}, {"pulledwithin": "2h"}])
            policy["retention"].append({"repositories": repositories, "keep": {"last": rng.randint(1, 3), **more}})
        if rng.random() < 0.25:
            policy["immutability"].append(
                {"repositories": repositories, "tags": [rng.choice(["v*", "v*", "v?.*", "main"])]}
            )
        if rng.random() < 0.1:
            policy["quotas"].append({"prefix": prefix, "size": rng.choice([512, 2048])})
    return policy


def apply(world, site, policy):
    world.settle()
    path = world.directory / "policy.yml"
    is_resource = len(world.history) % 2
    path.write_text(json.dumps({"kind": "Policy", **policy} if is_resource else policy))
    world.log(f"  {site.name} policy {json.dumps({name: rules for name, rules in policy.items() if rules})}")
    site.admin(*(("apply", "-f") if is_resource else ("policy", "apply")), path)
    world.ledger.spread()
    world.ledger.books[site.name].policy = policy


def preview(world: World, site: Site, policy: dict[str, Any]) -> dict[str, Any]:
    """Returns the dry run of a policy, which `policy apply` and `apply` must report identically."""
    plain_file = world.directory / "preview.json"
    plain_file.write_text(json.dumps(policy))
    resource_file = world.directory / "preview-resource.json"
    resource_file.write_text(json.dumps({"kind": "Policy", **policy}))

    def compare() -> dict[str, Any] | None:
        direct = site.json("policy", "apply", plain_file, "--dry-run")
        resource = site.json("apply", "-f", resource_file, "--dry-run")["policy"]
        if direct == resource:
            return direct
        # Replication can change the images between two commands.
        has_changed = direct != site.json("policy", "apply", plain_file, "--dry-run")
        require(has_changed, f"{site.name}: `policy apply` previews {direct}, but `apply` previews {resource}")
        return None

    return until(f"both dry runs of a policy agree at {site.name}", compare)


@operation("policies")
def change_policy(world, rng, site=None):
    site = site or rng.choice(world.sites)
    prefixes = [name.split("/")[0] for name in world.repositories(site)]
    policy = random_policy(rng, prefixes)
    preview(world, site, policy)
    apply(world, site, policy)


@operation("policies", weight=3)
def run_retention(world, rng, site=None):
    site, ledger = site or rng.choice(world.sites), world.ledger
    if not ledger.books[site.name].policy and not ledger.books[site.name].projects:
        change_policy(world, rng, site)
    # Retention matters most among copies.
    if (incoming := [flow for flow in ledger.flows if flow.target == site.name]) and rng.random() < 0.5:
        flow = rng.choice(incoming)
        push_releases(world, rng, (world.registries[flow.source], f"{flow.prefix}/app"))
    world.settle()
    ledger.spread()
    book = ledger.books[site.name]
    expired = {
        name: [tag for tag in state.named() if book.may_expire(name, tag) and not state.is_protected(tag, ledger.images)]
        for name, state in ((name, book.repositories[name]) for name in world.repositories(site))
    }
    before = {(name, tag): book.repositories[name].digests(tag) for name, tags in expired.items() for tag in tags}
    if rng.random() < 0.2:
        site.admin("retention", "preview")
    site.admin("retention", "run", allow=refusals(world, site))
    for repository, tags in expired.items():
        if tags:
            world.log(f"  {site.name} may expire {repository}: {' '.join(tags)}")
        digests = {digest for tag in tags for digest in book.repositories[repository].digests(tag) if digest}
        ledger.removed(site.name, repository, tags, digests, is_expiry=True)
    world.settle()
    for flow in incoming:
        check_not_copied_again(world, flow, before)


def check_not_copied_again(world, flow, before):
    """A reconciliation must not bring back a tag that the target's retention has just removed."""
    target = world.registries[flow.target]
    removed = {
        (repository, tag): digests
        for (repository, tag), digests in before.items()
        if flow.covers(repository) and len(digests) == 1 and tag not in target.client.tags(repository)
    }
    if not flow.is_active or not removed:
        return
    world.registries[flow.owner].admin("replication", "run", flow.name, allow=(1,))
    for (repository, tag), digests in removed.items():
        world.ledger.changed.add(repository)
        response = target.client.manifest(repository, tag, "HEAD")
        require(
            not response.ok or response.headers["docker-content-digest"] not in digests,
            f"rule {flow.name} copied {repository}:{tag} again after retention removed it at {target.name}",
        )
