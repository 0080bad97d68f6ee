"""The administrator's forms, submitted through any node. Each changes only what it shows."""

import base64
import random
import re

import credentials
from browser import Browser, attribute
from failure import require
from operations import SKIPPED, operation
from operations.cache import ORIGIN, publish
from operations.collection import is_paused, note_forced
from servers import Site
from world import DEVELOPER, World


def sign_in(world: World, site: Site) -> Browser | None:
    """Returns None unless the site has users."""
    if not world.authorization:
        return None
    browser = Browser(site.client)
    browser.submit("/ui/login", username=credentials.USER, password=credentials.PASSWORD)
    return browser


def edit(browser: Browser, path: str, fields: dict[str, str]) -> str:
    version = attribute(browser.send("GET", path), 'name="version" value')
    return str(browser.submit(path, version=version, **fields).body.decode())


@operation("jsonapi")
def add_and_remove_rule(world: World, rng: random.Random) -> str | None:
    site = rng.choice(world.sites)
    if not (browser := sign_in(world, site)):
        return SKIPPED
    section, fields = rng.choice([("retention", {"keep.last": "1"}), ("immutability", {"tags": "*"})])
    world.log(f"  {site.name}: a form adds and removes a rule for {section}")
    before, path = site.json("policy", "show")["policy"], f"/ui/admin/policy?rule={section}"
    fields["repositories"] = "forms/**"
    require("Nothing was changed" in edit(browser, path, {**fields, "action": "preview"}), "there is no preview")
    edit(browser, path, fields)
    *others, added = site.json("policy", "show")["policy"][section]
    is_added = others == before.get(section, []) and added["repositories"] == ["forms/**"]
    require(is_added, f"{site.name}: the form turned {before} into {others} and {added}")
    edit(browser, f"{path}&index={len(others)}&remove=true", {})
    after = site.json("policy", "show")["policy"]
    require(after == before, f"{site.name}: the forms turned {before} into {after}")
    return None


@operation("jsonapi")
def cache_through_form(world: World, rng: random.Random) -> str | None:
    site = rng.choice(world.sites)
    if not (browser := sign_in(world, site)):
        return SKIPPED
    world.log(f"  {site.name}: a form creates a cache")
    image, tag = world.ledger.images.image(rng), f"form-{rng.getrandbits(32):x}"
    publish(world, tag, image)
    browser.submit("/ui/admin/caches", name="formed", remoteurl=world.upstream.front.url)
    require(site.client.pull(f"formed/{ORIGIN}", tag) == image.digest, f"{site.name} serves another {tag}")
    for account, verdict in ((credentials.USER, "Allowed"), (DEVELOPER, "the account has no access")):
        page = browser.send("GET", f"/ui/admin/access?account={account}&image=formed/{ORIGIN}:{tag}")
        require(verdict.encode() in page.body, f"{site.name} does not say {verdict!r} of {account}: {page}")
    browser.submit("/ui/admin/caches?delete=formed", confirm="formed")
    site.admin("repository", "delete", f"formed/{ORIGIN}", "--yes", "--purge")
    site.admin("project", "delete", "formed", "--yes")
    return None


@operation("jsonapi")
def save_replication_rule(world: World, rng: random.Random) -> str | None:
    """Saving a form as it is keeps the rule, with its secret and the keys that have no field."""
    site = rng.choice(world.sites)
    rules = [it for it in world.resources(site) if it["kind"] == "ReplicationRule"]
    if not rules or not (browser := sign_in(world, site)):
        return SKIPPED
    rule = rng.choice(rules)
    world.log(f"  {site.name}: a form saves rule {rule['name']}")
    before = site.admin("get", "replicationrule", rule["name"], "-o", "yaml").stdout
    fields = {key: rule.get(key, "") for key in ("direction", "url", "username")}
    edit(browser, f"/ui/admin/replication?name={rule['name']}", {**fields, "repositories": rule["repositories"][0]})
    after = site.admin("get", "replicationrule", rule["name"], "-o", "yaml").stdout
    require(after == before, f"{site.name}: the form turned {before} into {after}")
    return None


@operation("jsonapi")
def free_space_through_form(world: World, rng: random.Random) -> str | None:
    site = rng.choice(world.sites)
    if is_paused(world, site) or not (browser := sign_in(world, site)):
        return SKIPPED
    world.log(f"  {site.name}: a form frees space")
    browser.send("GET", "/ui/admin")
    world.settle()
    page = browser.submit("/ui/admin/storage/free", hours="0")
    previewed = attribute(page, 'name="previewed" value')
    browser.submit("/ui/admin/storage/free", hours="0", previewed=previewed, action="destroy", confirm="destroy")
    note_forced(world, site)
    world.settle()
    return None


@operation("jsonapi")
def repeat_robot_forms(world: World, rng: random.Random) -> str | None:
    """The client takes the nodes in turn, so each repetition of a form reaches another one."""
    site = rng.choice(world.sites)
    if not (browser := sign_in(world, site)):
        return SKIPPED
    name = f"twice-{rng.getrandbits(32):x}"
    world.log(f"  {site.name}: the forms of robot {name} are submitted twice")

    def twice(path: str, **fields: str) -> set[str]:
        nonce = attribute(browser.send("GET", path), 'name="nonce" value')
        pages = [browser.submit(path, nonce=nonce, **fields).body.decode() for _ in range(2)]
        return {"".join(re.findall('data-copy="(rsr_[^"]*)', page)) for page in pages}

    created = twice("/ui/admin/robots", name=name, repositories="forms/**", actions="pull", days="7")
    rotated = twice(f"/ui/admin/robots/{name}/rotate", confirm=name, overlap="24")
    require(len(created) == len(rotated) == 1, f"{site.name} shows another secret for a repeated form")
    for secret in created | rotated:
        login = base64.b64encode(f"robot+{name}:{secret}".encode()).decode()
        response = site.client.request("GET", "/v2/", None, {"Authorization": f"Basic {login}"})
        require(response.ok, f"{site.name} refuses a secret of {name} within the overlap: {response}")
    twice(f"/ui/admin/robots/{name}/revoke", confirm=name)
    return None


@operation("jsonapi")
def add_and_remove_administrator(world: World, rng: random.Random) -> str | None:
    """Only a name that has an account enters the group, and every node follows the group immediately."""
    site = rng.choice(world.sites)
    if not (browser := sign_in(world, site)):
        return SKIPPED
    name, form = f"deputy-{rng.getrandbits(32):x}", "/ui/admin/groups?edit=roadstead-admins"
    world.log(f"  {site.name}: {name} becomes an administrator, and is removed")
    version = attribute(browser.send("GET", form), 'name="version" value')
    refusal = browser.submit(form, allow=(400,), version=version, members=name)
    require(refusal.status == 400, f"{site.name} made the unknown {name} an administrator")
    edit(browser, "/ui/admin/users", {"name": name, "password": name})
    deputy = Browser(site.client)
    deputy.submit("/ui/login", username=name, password=name)

    def check(status: int) -> None:
        for _ in site.nodes:
            response = deputy.send("GET", "/ui/admin/users", allow=(403,))
            require(response.status == status, f"{site.name} answers {name} with {response.status}, not {status}")

    check(403)
    edit(browser, form, {"members": name})
    check(200)
    browser.submit("/ui/admin/groups?delete=roadstead-admins", confirm="roadstead-admins")
    check(403)
    browser.submit(f"/ui/admin/users?delete={name}", confirm=name)
    return None
