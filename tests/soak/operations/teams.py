"""Teams and the platform do not undo each other, and credentials change without an interruption."""

import functools
import json
import time

import credentials
import verdicts
from browser import Browser, attribute
from failure import require
from operations import operation
from operations.settings import kill_leader
from servers import NOT_FOUND, REFUSED
from team import ALLOWED, FORBIDDEN, UNKNOWN, Team, basic
from world import CREATOR, DEVELOPER

DAY = 86400


def team_operation(case):
    """Registers a generator that takes a new team. Where it pauses, the leader may be killed."""

    @operation("teams")
    @functools.wraps(case)
    def run(world, rng):
        site = rng.choice(world.sites)
        world.settle()
        team = Team(world, rng, site)
        world.log(f"  {site.name} {team.name}")
        team.log_in()
        for _ in case(team):
            if rng.random() < 0.25:
                site.wait_for_archive()
                kill_leader(world, site)
        return team.remove()

    return run


@team_operation
def nest_private_project(team):
    team.apply_as_administrator(team.project(visibility="public"), team.project("/embargo"))
    public, private = team.push("/app"), team.push("/embargo/app")
    yield
    team.expect("an anonymous client", None, public, ALLOWED)
    team.expect("an anonymous client", None, private, UNKNOWN)
    team.expect("a stranger", basic(DEVELOPER, credentials.PASSWORD), private, FORBIDDEN)
    team.expect("the owner", basic(CREATOR, credentials.PASSWORD), private, ALLOWED)


@team_operation
def raise_delegated_quota(team):
    team.apply_as_administrator(team.project(delegated=True, quota="1Gi"))
    policy = {"immutability": [{"repositories": [f"{team.name}/**"], "tags": ["v*"]}]}
    team.apply(team.project(members=[team.owner, {"user": DEVELOPER, "role": "guest"}], policy=policy))
    path = team.push("/app")
    yield
    team.apply_as_administrator(team.project(delegated=True, quota="2Gi"))
    stored = team.site.json("get", "project", team.name)
    require(stored["quota"] == "2GiB", f"the quota was not raised: {stored}")
    team.expect("the team's guest", basic(DEVELOPER, credentials.PASSWORD), path, ALLOWED)
    team.push("/app", status=403)


@team_operation
def provision_by_script(team):
    """Recreates a group through the JSON API, and names it in a new delegated project."""
    site, group = team.site, f"{team.name}-guests"
    team.apply_as_administrator({"kind": "Group", "name": group})
    site.admin("group", "delete", group, allow=(NOT_FOUND,))
    response = site.client.request("PUT", f"/api/v1/groups/{group}", body=json.dumps({"members": [DEVELOPER]}).encode())
    require(response.ok, f"{site.name} does not create {group} again: {response}")
    team.apply_as_administrator(team.project(delegated=True, members=[team.owner, {"group": group, "role": "guest"}]))
    path = team.push("/app")
    yield
    team.expect("a guest of the first document", basic(DEVELOPER, credentials.PASSWORD), path, ALLOWED)
    site.admin("group", "delete", group, allow=(NOT_FOUND,))


@team_operation
def keep_two_documents(team):
    """Each party changes its own file and applies an export. Neither undoes the other."""
    site, name = team.site, team.name
    grants = [{"repository": f"{name}/**", "actions": ["pull"]}]
    own, platforms = ({"kind": "Robot", "name": f"{name}+{it}", "grants": grants} for it in ("ci", "k8s"))
    team.apply_as_administrator(team.project(delegated=True, quota="1Gi"), platforms)
    team.apply(team.project(members=[{"user": DEVELOPER, "role": "owner"}]), own)
    robot, path = team.robot("rotate"), team.push("/app")
    team.apply_as_administrator(site.json("get", "project", name), {**own, "disabled": True})
    yield
    site.admin("apply", "-f", team.file(team.project(members=[]), own), "--prune", "--as-team", name)
    team.expect("a removed owner", basic(DEVELOPER, credentials.PASSWORD), path, FORBIDDEN)
    team.expect("a disabled robot", robot, path, UNKNOWN)
    require(site.json("get", "project", name)["quota"] == "1GiB", "the team's document changed the quota")
    robots = [it["name"] for it in site.json("get", "robots", "--project", name)]
    require(platforms["name"] in robots, f"the team pruned the platform's robot: {robots}")
    team.apply({**own, "disabled": False})
    team.expect("an enabled robot", robot, path, ALLOWED)


@team_operation
def prune_beside_team(team):
    team.apply_as_administrator(team.project("-kept"))
    platform = team.world.directory / "platform.json"
    platform.write_text(json.dumps(team.site.json("get", "projects")))
    team.apply_as_administrator(team.project("-pruned"))
    team.apply(team.project())
    robot, path = team.robot("create"), team.push("/app")
    yield
    team.site.admin("apply", "-f", platform, "--prune")
    left = team.site.admin("get", "projects").stdout
    require(f"{team.name}-pruned" not in left, f"the platform's own project was not pruned: {left}")
    team.expect("the team's robot", robot, path, ALLOWED)


@team_operation
def renew_and_overlap(team):
    team.apply(team.project())
    first, path = team.robot("create", "--expires=24h"), team.push("/app")
    second = team.robot("rotate", "--overlap=1h")
    team.run("robot", "renew", f"{team.name}+ci", "--expires=30d")
    yield
    (robot,) = [it for it in team.site.json("robot", "list")["robots"] if it["name"] == f"{team.name}+ci"]
    require(robot["expires_at_unix_ms"] / 1000 > time.time() + 29 * DAY, f"the renewal is lost: {robot}")
    for header in (first, second):
        team.expect("a secret during an overlap", header, path, ALLOWED)
    team.expect("the newest secret", team.robot("rotate"), path, ALLOWED)
    for header in (first, second):
        team.expect("a replaced secret", header, path, UNKNOWN)


@team_operation
def add_robot_as_member(team):
    team.apply(team.project(), team.project("-base"))
    robot, path = team.robot("create"), team.push("-base/app")
    team.expect("another project's robot", robot, path, FORBIDDEN)
    base = team.project("-base", members=[team.owner, {"user": f"robot+{team.name}+ci", "role": "guest"}])
    team.apply(base)
    yield
    team.expect("a robot that is a member", robot, path, ALLOWED)
    team.run("robot", "delete", f"{team.name}+ci")
    successor = team.robot("create")
    team.apply(base)
    team.expect("a new robot of a member's name", successor, path, FORBIDDEN)


@team_operation
def change_own_password(team):
    password = f"the password of {team.name}"
    team.run("user", "password", stdin=f"{credentials.PASSWORD}\n{password}\n")
    yield
    team.apply_as_administrator(team.user)
    team.expect("the user's own password", basic(CREATOR, password), "/v2/", ALLOWED)
    team.expect("the former password", basic(CREATOR, credentials.PASSWORD), "/v2/", UNKNOWN)
    team.apply_as_administrator({"kind": "User", "name": CREATOR, "password": f"not {password}"})
    team.apply_as_administrator(team.user)
    team.expect("a password that was reset", basic(CREATOR, f"not {password}"), "/v2/", ALLOWED)


@team_operation
def reset_password(team):
    browser = Browser(team.site.client)
    browser.submit("/ui/login", username=CREATOR, password=credentials.PASSWORD)
    token = basic("token", attribute(browser.submit("/ui/tokens", description="soak", lifetime=str(DAY)), "data-copy"))
    yield
    team.apply_as_administrator(team.user)
    team.expect("a token whose user was applied again", token, "/v2/", ALLOWED)
    team.apply_as_administrator({"kind": "User", "name": CREATOR, "password": f"the password of {team.name}"})
    team.expect("a token from before a reset", token, "/v2/", UNKNOWN)


def check_usage(team: Team, used: int, pending: int) -> None:
    """`usage` and the JSON API must report these sizes in bytes, and the storage page must list the project."""
    site = team.site
    (row,) = (it for it in site.json("usage", team.name)["prefixes"] if it["prefix"] == team.name)
    expected = f"{site.name} {team.name} has {used} used and {pending} pending bytes"
    require((row["used_bytes"], row["pending_bytes"]) == (used, pending), f"{expected}, but `usage` reports {row}")
    for _ in site.nodes:
        summary = verdicts.read(site, "project-summary", project=team.name)
        require((summary["used"], summary["pending"]) == (used, pending), f"{expected}, but the API reports {summary}")
    browser = Browser(site.client)
    browser.submit("/ui/login", username=credentials.USER, password=credentials.PASSWORD)
    for _ in site.nodes:
        page = browser.send("GET", "/ui/admin/storage")
        require(team.name.encode() in page.body, f"the storage page of {site.name} lacks {team.name}: {page}")


@team_operation
def push_after_quota_refusal(team):
    images, quota = team.world.ledger.images, 4096
    team.apply_as_administrator(team.project(quota=quota))
    # Each blob fits, but their sum does not.
    refused = images.image(team.rng, quota - 1)
    team.push("/app", refused, status=403)
    yield
    team.push("/app", small := images.image(team.rng, quota // 2))
    require(team.site.client.pull(f"{team.name}/app", "v1") == small.digest, "the image that fits is not served")
    pending = set(refused.blobs) - set(small.blobs)
    check_usage(team, used=sum(map(len, small.blobs)), pending=sum(map(len, pending)))


@team_operation
def use_cli_as_member(team):
    roles = {"": "maintainer", "-other": "guest"}
    team.apply_as_administrator(*(team.project(it, members=[{"user": CREATOR, "role": roles[it]}]) for it in roles))
    paths, repository = [team.push(f"{it}/app") for it in roles], f"{team.name}/app"
    for noun in ("tag", "image"):
        require("v1" in team.run(noun, "list", repository).stdout, f"a member's `{noun} list` lacks the tag")
    team.run("tag", "history", f"{repository}:v1")
    team.run("image", "delete", f"{team.name}-other/app:v1", "--yes", allow=(REFUSED,))
    team.run("image", "delete", f"{repository}:v1", "--yes")
    team.expect("a pull of a deleted image", credentials.BASIC, paths[0], (404,))
    yield
    team.run("trash", "restore", f"{repository}:v1")
    for path in paths:
        team.expect("the administrator", credentials.BASIC, path, ALLOWED)
