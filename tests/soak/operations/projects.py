"""Projects with members, robots and policies. A change must be in effect on every node at once."""

import json

import credentials
from failure import require
from operations import SKIPPED, carrier, invariant, operation
from operations.access import check_access_test, sign_in, valid
from operations.policies import random_policy, run_retention
from servers import NOT_FOUND

MEMBER = "pat"
BASIC = credentials.basic(MEMBER)
ROBOT = "local+ci"


def roles(world, site):
    """The member's role by project. A restore brings back earlier ones."""
    return world.ledger.books[site.name].notes["roles"]


def member(world, site):
    return world.ledger.books[site.name].notes["member"]


def prefixes(world, site):
    return sorted({name.split("/")[0] for name in world.repositories(site)})


def apply(world, site, *documents):
    path = world.directory / "resources.json"
    path.write_text(json.dumps(documents))
    site.admin("apply", "-f", path)
    again = site.json("apply", "-f", path)["results"]
    require(all(it["effect"] == "unchanged" for it in again), f"{site.name}: a second apply changed {again}")


@operation("projects", weight=4)
def apply_project(world, rng):
    site = rng.choice(world.sites)
    name, role = rng.choice(["local", *prefixes(world, site)]), rng.choice([None, "guest", "developer", "owner"])
    policy = random_policy(rng, [name])
    for rule in policy["retention"]:
        if "untagged" in rule:
            rule["untagged"] = "2h"
    world.settle()
    world.log(f"  {site.name} project {name}: {MEMBER} is {role}, policy {json.dumps(policy)}")
    members = [{"user": MEMBER, "role": role}] if role else []
    apply(
        world,
        site,
        {"kind": "User", "name": MEMBER, "passwordhash": credentials.HASH, "disabled": False},
        {"kind": "Project", "name": name, "members": members, "policy": policy},
    )
    world.ledger.spread()
    world.ledger.books[site.name].projects[name] = policy
    roles(world, site)[name] = role
    member(world, site)["is_disabled"] = False
    if name == "local" and not valid(world, site).get(ROBOT):
        apply(world, site, {"kind": "Robot", "name": ROBOT, "grants": [{"repository": "local/**", "actions": ["push"]}]})
        sign_in(world, site, ROBOT, site.json("robot", "rotate", ROBOT, "--expires=24h"))
    members_have_their_roles(world)
    check_access_test(world, site, MEMBER, BASIC, f"{name}/none")
    if rng.random() < 0.5:
        run_retention(world, rng, site)


@operation("projects")
def delete_project(world, rng):
    """The ledger still expects every image."""
    choices = [(site, name) for site in world.sites for name in sorted(world.ledger.books[site.name].projects)]
    if not choices:
        return SKIPPED
    site, name = rng.choice(choices)
    world.settle()
    world.log(f"  {site.name} project delete {name}")
    site.admin("project", "delete", name, allow=(NOT_FOUND,))
    world.ledger.spread()
    del world.ledger.books[site.name].projects[name]
    roles(world, site).pop(name, None)
    if name == "local":
        valid(world, site).pop(ROBOT, None)
    world.distrust(site)


@operation("projects")
def delete_member(world, rng):
    """A later `apply_project` creates the user again, without the other memberships."""
    if not (choices := [site for site in world.sites if roles(world, site)]):
        return SKIPPED
    site = rng.choice(choices)
    world.log(f"  {site.name} user delete {MEMBER}")
    site.admin("user", "delete", MEMBER, allow=(NOT_FOUND,))
    roles(world, site).clear()
    world.notes["member deleted", site.name] = True


@carrier
def carry_deletion(world, site, replaced):
    """Only a user who was deleted may return disabled. trust.py checks that such a user does."""
    if roles(world, site) and world.notes.get(("member deleted", site.name)):
        member(world, site)["is_disabled"] = site.json("get", "user", MEMBER).get("disabled", False)


@invariant
def members_have_their_roles(world):
    for site in world.sites if "projects" in world.features else []:
        # Without quorum every request waits for its timeout.
        if len(site.running()) * 2 <= len(site.nodes):
            continue
        for node in site.running():
            for name in {"local", *roles(world, site)} - {"cache"}:
                path, role = f"/v2/{name}/none/tags/list", roles(world, site).get(name)
                role = None if member(world, site).get("is_disabled") else role
                response = site.client.send(node.address, "GET", path, headers={"Authorization": BASIC})
                require(
                    response.status in ((404,) if role else (401, 403, 429)) or response.is_unavailable,
                    f"{node.name}: {MEMBER} is {role} in {name}, but got {response}",
                )
