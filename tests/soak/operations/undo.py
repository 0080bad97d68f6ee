"""Undoing deletions, restoring runs and rolling back tags in the web UI, through any node."""

import html
import random
import re
import time
from typing import Any

import writes
from browser import Browser
from failure import require
from images import short
from ledger import Push
from operations import SKIPPED, operation
from operations.content import new_version, target_at
from operations.forms import sign_in
from operations.policies import run_retention
from operations.trash import choose_image, deleted, listing, places, restore
from servers import Site
from world import World

FEATURE = "trash"


def press(world: World, site: Site, browser: Browser, page: str, label: str, selected: list[dict[str, Any]]) -> None:
    """Presses a button that restores, and checks that the selected items of the trash are back."""
    form = re.search(rf'<form method="post" [^>]*action="([^"]*)">((?:<input[^>]*>)*<button[^>]*>){label}<', page)
    require(form, f"{site.name} offers no {label!r} for {selected}")
    fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', form[2]))

    def send() -> list[str]:
        # A report of images in use may have restored them first.
        response = browser.submit(html.unescape(form[1]), allow=(404,), **fields)
        world.log(f"  {site.name} {label}: {response.status}")
        return [html.unescape(it) for it in re.findall("Not restored: ([^<]*)", response.body.decode())]

    restore(world, site, send, selected)


@operation(FEATURE, weight=2)
def delete_and_undo(world: World, rng: random.Random) -> str | None:
    if not (found := choose_image(world, rng)) or not (browser := sign_in(world, found[0])):
        return SKIPPED
    site, repository, image = found
    state = world.ledger.state(site.name, repository)
    tags = [tag for tag in state.named() if state.digests(tag) == {image.digest}]
    tag = rng.choice(tags) if tags and rng.random() < 0.5 else None
    target = f"{repository}:{tag}" if tag else f"{repository}@{image.digest}"
    earlier = listing(site, repository)
    response = browser.submit(f"/ui/delete/{target}", allow=(403, 404, 409), confirm=target if tag else repository)
    world.log(f"  {site.name} deletes {repository} {tag or short(image.digest)} in the UI: {response.status}")
    refusal = response.body.decode() if response.status in (403, 409) else None
    if not tag:
        deleted(world, found, True, refusal, is_certain=response.status == 303)
    elif refusal:
        require("immutable" in refusal, f"{site.name} refused to delete {target}: {refusal}")
    else:
        world.ledger.removed(site.name, repository, [tag], [], is_certain=response.status == 303)
    if response.status != 303:
        return None
    world.settle()
    page = browser.send("GET", response.headers["location"]).body.decode()
    known = {(it["tag"], it["digest"], it["removed_at_unix_ms"]) for it in earlier}
    items = [it for it in listing(site, repository) if (it["tag"], it["digest"], it["removed_at_unix_ms"]) not in known]
    selected = [it for it in items if it["digest"] == image.digest and (it["tag"] == tag if tag else it["run"])]
    # A rule may have copied it back.
    if selected and not (tag and tag in site.client.tags(repository)):
        press(world, site, browser, page, "Undo", selected)
    return None


@operation(FEATURE)
def restore_run_in_ui(world: World, rng: random.Random) -> str | None:
    if not places(world):
        return SKIPPED
    site, _ = rng.choice(places(world))
    if not (browser := sign_in(world, site)):
        return SKIPPED
    run_retention(world, rng, site)
    items = [it for name in world.repositories(site) for it in listing(site, name) if it["run"]]
    if items:
        run = rng.choice(items)["run"]
        page = browser.send("GET", f"/ui/trash?run={run}").body.decode()
        press(world, site, browser, page, "Restore all", [it for it in items if it["run"] == run])
    return None


@operation(FEATURE, weight=2)
def roll_back_tag(world: World, rng: random.Random) -> str | None:
    """A rollback is a push, so the ledger then expects the earlier image here and at the targets of rules."""
    site = rng.choice(world.sites)
    if not (browser := sign_in(world, site)):
        return SKIPPED
    repository, tag = target_at(world, rng, site), new_version(world)
    good, bad = world.ledger.images.image(rng), world.ledger.images.image(rng)
    if not all(writes.push(world, site, repository, image, tag) for image in (good, bad)):
        return None
    page = browser.send("GET", f"/ui/r/{repository}:{tag}?tab=history").body.decode()
    link = re.search(f'href="(/ui/rollback/[^"]*to={good.digest})"', page)
    require(link, f"{site.name} offers no rollback of {repository}:{tag} to {short(good.digest)}")
    push = Push(good.digest, time.time())
    response = browser.submit(html.unescape(link[1]), allow=(412,), confirm=f"{repository}:{tag}")
    world.log(f"  {site.name} rolls {repository}:{tag} back to {short(good.digest)}: {response.status}")
    require(response.status == 303 or response.is_in_doubt, f"{site.name} refused a rollback: {response}")
    world.ledger.pushed(site.name, repository, tag, push, True, response.is_in_doubt)
    require(site.client.pull(repository, tag) == good.digest, f"{site.name} did not roll back {repository}:{tag}")
    return None
