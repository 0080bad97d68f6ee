"""Robot accounts and personal tokens. Anonymous clients and revoked credentials must never get in."""

import base64
import json
import random
import signal

import credentials
from browser import Browser, attribute
from failure import require, until
from operations import SKIPPED, carrier, invariant, operation
from servers import NOT_FOUND, PROBLEMS_FOUND, Site
from world import DEVELOPER, World

REPOSITORY = "local/app"
# A node slows down guessing, so only the newest revoked credentials are tried.
REVOKED_TRIED = 4
UNKNOWN_UPLOAD = "00000000-0000-4000-8000-000000000000"


def valid(world, site):
    """The Authorization headers that may work, by account."""
    return world.ledger.books[site.name].notes["credentials"]


def issued(world, site):
    return world.notes.setdefault(("credentials", site.name), [])


def check_access_test(world: World, site: Site, user: str, header: str, repository: str) -> None:
    """Through every node, `access test` must predict whether the user can read the repository."""
    response = site.client.request("GET", f"/v2/{repository}/tags/list", headers={"Authorization": header})
    require(response.status in (200, 401, 403, 404), f"{site.name} answers {user} in {repository} with {response}")
    expected = PROBLEMS_FOUND if response.status in (401, 403) else 0
    for node in site.running():
        code = site.through(node, "access", "test", user, "pull", repository, allow=(PROBLEMS_FOUND,))
        require(code == expected, f"{node.name}: {user} gets {response} in {repository}, but `access test` exits with {code}")
    check_access_list(site, user, repository, "pull", is_allowed=not expected)
    check_push_access(site, user, header, repository)


def check_access_list(site: Site, user: str, repository: str, action: str, *, is_allowed: bool) -> None:
    """`access list` must include the user exactly if a real request was allowed."""
    holders = site.json("access", "list", repository, "--action", action)["holders"]
    is_listed = any((it["name"] == user or it["kind"] == "everyone") and it["status"] == "active" for it in holders)
    require(is_listed == is_allowed, f"{site.name}: {action} by {user} in {repository} is allowed={is_allowed}, unlike {holders}")


def check_push_access(site: Site, user: str, header: str, repository: str) -> None:
    """Asking for the state of an unknown upload needs the right to push, and changes nothing."""
    response = site.client.request("GET", f"/v2/{repository}/blobs/uploads/{UNKNOWN_UPLOAD}", headers={"Authorization": header})
    require(response.status in (401, 403, 404), f"{site.name} answers {user} in {repository} with {response}")
    is_allowed = response.status == 404
    check_access_list(site, user, repository, "push", is_allowed=is_allowed)
    result = site.admin("access", "test", user, "push", f"{repository}:unused", "--output=json", allow=(PROBLEMS_FOUND,))
    require(json.loads(result.stdout)["has_access"] == is_allowed, f"{site.name}: {user} gets {response}, unlike {result.stdout}")


def sign_in(world, site, name, credential):
    basic = "Basic " + base64.b64encode(f"{credential['username']}:{credential['secret']}".encode()).decode()
    path = f"/v2/token?scope=repository:{REPOSITORY}:pull,push"
    response = site.client.request("GET", path, headers={"Authorization": basic})
    require(response.ok, f"{site.name} gives {name} no token: {response}")
    valid(world, site)[name] = [basic, "Bearer " + json.loads(response.body)["token"]]
    world.ledger.books[site.name].notes["issued"].update(dict.fromkeys(valid(world, site)[name]))
    issued(world, site).extend((name, header) for header in valid(world, site)[name])
    for header in valid(world, site)[name]:
        response = site.client.request("GET", f"/v2/{REPOSITORY}/tags/list", headers={"Authorization": header})
        require(response.status in (200, 404), f"{site.name} refuses {name}: {response}")
        response = site.client.request("GET", "/v2/private/app/tags/list", headers={"Authorization": header})
        require(response.status in (401, 403), f"{site.name} lets {name} exceed its grant: {response}")
    user = DEVELOPER if name == DEVELOPER else credential["username"]
    for repository in (REPOSITORY, "private/app"):
        check_access_test(world, site, user, basic, repository)


@operation("access", weight=2)
def create_robot(world, rng):
    site, name = rng.choice(world.sites), f"ci{len(world.history)}"
    world.log(f"  {site.name} robot create {name}")
    sign_in(world, site, name, site.json("robot", "create", name, "--grant", "local/**:pull,push"))


@operation("access")
def create_personal_token(world, rng):
    site = rng.choice(world.sites)
    if DEVELOPER in valid(world, site):
        return SKIPPED
    world.log(f"  {site.name}: {DEVELOPER} signs in and creates a token")
    browser = Browser(site.client)
    browser.submit("/ui/login", username=DEVELOPER, password=credentials.PASSWORD)
    limits = {"repositories": "local/**"} if len(world.history) % 2 else {}
    secret = attribute(browser.submit("/ui/tokens", description="soak", lifetime="86400", **limits), "data-copy")
    sign_in(world, site, DEVELOPER, {"username": "token", "secret": secret})


@operation("access")
def reuse_name(world: World, _rng: random.Random) -> None:
    """A personal token outlasts the absence of its user's htpasswd entry, unless another entry returns."""
    site, name, path = world.cluster, f"leaver{len(world.history)}", world.directory / "htpasswd"
    others = path.read_text()
    world.log(f"  {site.name}: {name} leaves the htpasswd file twice")

    def write(entry: str) -> None:
        def is_noted() -> bool:
            rosters = [json.loads((it.datadir / "htpasswd-users.json").read_text()) for it in site.running()]
            return all((name in it["present"]) == bool(entry) and not (entry and name in it["absent"]) for it in rosters)

        path.with_suffix(".new").write_text(others + entry)
        path.with_suffix(".new").replace(path)
        until(f"{site.name} rereads the htpasswd file", is_noted)

    write(f"{name}:{credentials.HASH}\n")
    browser = Browser(site.client)
    browser.submit("/ui/login", username=name, password=credentials.PASSWORD)
    secret = attribute(browser.submit("/ui/tokens", description="soak", lifetime="86400"), "data-copy")
    headers = {"Authorization": "Basic " + base64.b64encode(f"token:{secret}".encode()).decode()}
    successor = site.run("htpasswd", name, stdin=credentials.PASSWORD).stdout
    for entry, statuses in ((f"{name}:{credentials.HASH}\n", (200,)), (successor, (401, 429))):
        write("")
        write(entry)
        response = site.client.request("GET", "/v2/", headers=headers)
        require(response.status in statuses, f"{site.name} answers the token of {name} with {response}")
    write("")


@operation("access", weight=3)
def revoke(world, rng):
    sites = [site for site in world.sites if valid(world, site)]
    if not sites:
        return SKIPPED
    site = rng.choice(sites)
    name, verb = rng.choice(sorted(valid(world, site))), rng.choice(["revoke", "rotate"])
    world.log(f"  {site.name} {'user revoke' if name == DEVELOPER else f'robot {verb}'} {name}")
    del valid(world, site)[name]
    if name == DEVELOPER:
        site.admin("user", "revoke", name)
    elif verb == "rotate":
        # A restore may have carried its revocation forward from an abandoned state.
        result = site.admin("robot", "rotate", name, "--expires=24h", "--output=json", allow=(NOT_FOUND,))
        if not result.returncode:
            sign_in(world, site, name, json.loads(result.stdout))
    else:
        site.admin("robot", "delete", name, allow=(NOT_FOUND,))


@operation("access")
def audit_access(world, rng):
    """After any restart, restore or upgrade, the audit log must say who has access."""
    site = rng.choice(world.sites)
    world.log(f"  {site.name} audit list --action RecordAccess")
    entries = until(f"{site.name} records access", lambda: site.json("audit", "list", "--action=RecordAccess")["entries"])
    record = json.loads(entries[0]["detail"].partition(" settings=")[2])
    require(DEVELOPER in record["htpasswd"] and record["access"]["rules"], f"{site.name} recorded {record}")
    require(credentials.HASH not in json.dumps(entries), f"{site.name} recorded a password hash")


@operation("access")
def forget_login(world: World, rng: random.Random) -> None:
    """A node that starts without its login must serve nothing, after any restore or upgrade."""
    site = rng.choice(world.sites)
    node = rng.choice(site.running())
    world.log(f"  restart {node.name} without auth and access")
    settings = site.settings(node)
    del settings["auth"], settings["access"]
    # The remote admin port requires access rules.
    settings["cluster"]["admin"].pop("listen", None)
    node.end(signal.SIGTERM)
    with site.avoiding(node):
        node.serve(settings)
        until(f"{node.name} has started", lambda: node.must_run() or "storage opened" in node.output())
        response = site.client.send(node.address, "GET", "/v2/")
        require(response.status == 503, f"{node.name} has no login, but answers with {response}")
        node.end(signal.SIGTERM)
        site.start()
    world.ledger.changed.update(world.repositories(site))


@carrier
def carry_credentials(world, site, replaced):
    accounts = valid(world, site)
    for name, headers in list(accounts.items()):
        current = replaced.notes["credentials"].get(name, [])
        can_return = name != DEVELOPER
        if can_return and (not headers or set(headers) - replaced.notes["issued"].keys()):
            # The replaced state never had this credential, so it cannot tell which secret is the last.
            accounts[name] = [header for owner, header in issued(world, site) if owner == name]
        else:
            accounts[name] = [it for it in current if name != DEVELOPER or it in headers]
        # A project's robot can return with its project, without a secret.
        if not accounts[name] and "+" not in name:
            del accounts[name]


@invariant
def strangers_stay_out(world):
    for site in world.sites if world.authorization else []:
        revoked = [it for it in issued(world, site) if it[1] not in valid(world, site).get(it[0], [])]
        # Without quorum every request waits for its timeout.
        if len(site.running()) * 2 <= len(site.nodes) or not site.running():
            continue
        node = site.running()[len(world.history) % len(site.running())]
        for name, header in [("anonymous", None), *revoked[-REVOKED_TRIED:]]:
            method, path = [("GET", "tags/list"), ("POST", "blobs/uploads/")][len(world.history) // 3 % 2]
            headers = {"Authorization": header} if header else {}
            response = site.client.send(node.address, method, f"/v2/{REPOSITORY}/{path}", headers=headers)
            require(
                response.status in (401, 403, 429) or response.is_unavailable,
                f"{node.name} let {name} in: {method} {path} returned {response}",
            )
