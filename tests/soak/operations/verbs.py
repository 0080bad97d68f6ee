"""The CLI's verbs for resources and members. Each change is in effect on every node at once."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import credentials
from failure import require
from operations.teams import team_operation
from servers import NOT_FOUND, REFUSED
from team import ALLOWED, FORBIDDEN, UNKNOWN, Team, basic
from world import CREATOR, DEVELOPER


@team_operation
def edit_members(team: Team) -> Iterator[None]:
    """An owner and an administrator edit at the same time, and neither undoes the other."""
    site, name, guest = team.site, team.name, basic(DEVELOPER, credentials.PASSWORD)
    team.apply_as_administrator(team.project(delegated=team.rng.random() < 0.5, quota="1Gi"))
    platform = site.json("get", "project", name, "--part", "platform")
    path = team.push("/app")
    with ThreadPoolExecutor() as pool:
        other = pool.submit(site.admin, "project", "add-member", name, "oidc:other", "--role=guest")
        team.run("project", "add-member", name, DEVELOPER, "--role=guest")
        other.result()
    yield
    members = {member["user"] for member in site.json("project", "show", name)["members"]}
    require(members == {CREATOR, DEVELOPER, "oidc:other"}, f"{name} has the members {members}")
    team.expect("a new member", guest, path, ALLOWED)
    # A repeated command finds that its first attempt has succeeded.
    team.run("project", "remove-member", name, DEVELOPER, "oidc:other", allow=(NOT_FOUND,))
    yield
    team.expect("a former member", guest, path, FORBIDDEN)
    now = site.json("get", "project", name, "--part", "platform")
    require(now == platform, f"the platform's part of {name} changed from {platform} to {now}")


@team_operation
def create_and_delete(team: Team) -> Iterator[None]:
    """A group and a robot give access from their creation until their deletion."""
    site, name, guest = team.site, team.name, basic(DEVELOPER, credentials.PASSWORD)
    group = f"{name}-guests"
    team.apply_as_administrator(team.project())
    path = team.push("/app")
    site.admin("group", "create", group, allow=(REFUSED,))
    site.admin("group", "add-member", group, DEVELOPER)
    team.run("project", "add-member", name, "--group", group, "--role=guest")
    robot = team.robot("create")
    yield
    require(group in [it["name"] for it in site.json("group", "list")], f"{site.name} does not list {group}")
    team.expect("a member of the group", guest, path, ALLOWED)
    team.expect("the robot", robot, path, ALLOWED)
    removal = team.rng.choice([("delete", group), ("remove-member", group, DEVELOPER)])
    site.admin("group", *removal, allow=(NOT_FOUND,))
    team.run("robot", "delete", f"{name}+ci", allow=(NOT_FOUND,))
    yield
    team.expect("a former member of the group", guest, path, FORBIDDEN)
    team.expect("the deleted robot", robot, path, UNKNOWN)
    site.admin("group", "delete", group, allow=(NOT_FOUND,))


@team_operation
def update_and_token(team: Team) -> Iterator[None]:
    """An update changes one setting, and a personal token works until it is deleted."""
    site, name = team.site, team.name
    team.apply_as_administrator(team.project(quota="1Gi"))
    path = team.push("/app")
    robot = team.robot("create")
    created = team.run("token", "create", name, "--grant", f"{name}/**:pull", "--output=json")
    token = basic("token", json.loads(created.stdout)["secret"])
    expected = {**site.json("get", "project", name), "description": "updated"}
    team.run("project", "update", name, "--description=updated")
    team.run("robot", "update", f"{name}+ci", "--disabled")
    yield
    now = site.json("get", "project", name)
    require(now == expected, f"an update turned {name} into {now}, not {expected}")
    team.expect("the disabled robot", robot, path, UNKNOWN)
    team.expect("the token", token, path, ALLOWED)
    team.run("robot", "update", f"{name}+ci", "--disabled=false")
    for listed in json.loads(team.run("token", "list", "--output=json").stdout)["tokens"]:
        team.run("token", "delete", listed["id"], allow=(NOT_FOUND,))
    yield
    team.expect("the enabled robot", robot, path, ALLOWED)
    team.expect("the deleted token", token, path, UNKNOWN)
