"""Image deletion, and restoring, purging and expiring the trash."""

import json
import re
import time

import crowd
import restores
from client import Incomplete
from failure import Failure, require, until
from images import is_fallback, sha256, short, signature_tag, signed_by
from ledger import Push
from operations import SKIPPED, final_check, operation
from operations.collection import delete_repository, force
from operations.in_use import forget_source
from operations.policies import run_retention
from operations.revocations import signature_blobs
from operations.scanning import stored_files
from servers import NOT_FOUND, PROBLEMS_FOUND, REFUSED
from world import CACHE_PREFIX


def places(world):
    """The repositories that have a trash. After a restore that lacked blobs, nothing is promised."""
    sites = [it for it in world.sites if not restores.is_damaged(world, it)]
    return [(site, repository) for site in sites for repository in world.repositories(site)]


def listing(site, repository):
    """The items of a repository's trash, most recently removed first."""
    return site.json("trash", "list", repository, "--limit", 0)["items"]


def any_trash(world, rng):
    world.settle()
    for site, repository in rng.sample(places(world), len(places(world))):
        if items := listing(site, repository):
            return site, repository, items
    return None


def exists(site, repository, digest):
    return site.client.manifest(repository, digest, "HEAD").ok


def digests_by_tag(site, repository):
    heads = {tag: site.client.manifest(repository, tag, "HEAD") for tag in site.client.tags(repository)}
    return {tag: it.headers["docker-content-digest"] for tag, it in heads.items() if it.ok and not is_fallback(tag)}


def choose_image(world, rng):
    """A site, a repository and one of its images, or None."""
    world.settle()
    world.ledger.spread()
    found = [
        (site, repository, image)
        for site, repository in places(world)
        for image in world.ledger.stable(site.name, repository)
        if not image.is_platform
    ]
    return rng.choice(found) if found else None


@operation("trash", weight=2)
def delete_image(world, rng):
    if not (found := choose_image(world, rng)):
        return SKIPPED
    site, repository, image = found
    is_forced = rng.random() < 0.5
    command = ["image", "delete", f"{repository}@{short(image.digest)}", "--yes", *(["--force"] if is_forced else [])]
    result = site.admin(*command, allow=(NOT_FOUND, REFUSED))
    world.log(f"  {site.name} {' '.join(command)}: exit {result.returncode}")
    refusal = result.output if result.returncode == REFUSED else None
    return deleted(world, found, is_forced, refusal, is_certain=not result.returncode)


def deleted(world, chosen, is_forced, refusal, is_certain):
    """Checks the outcome of an image deletion, and tells the ledger."""
    (site, repository, image), ledger = chosen, world.ledger
    state = ledger.state(site.name, repository)
    tags = [tag for tag in state.named() if image.digest in state.digests(tag)]
    is_exact = all(state.digests(tag) == {image.digest} for tag in tags)
    is_guarded = bool(ledger.images.parts({image.digest}) & state.in_use) and not is_forced
    if refusal is not None:
        is_explained = is_guarded or image.digest in state.spared or "immutable" in refusal
        require(is_explained, f"{site.name} refused to delete {short(image.digest)}: {refusal}")
        ledger.changed.add(repository)
    else:
        require(not is_guarded, f"{site.name} deleted {short(image.digest)}, which is in use, without --force")
        ledger.removed(site.name, repository, tags, [image.digest], is_certain=is_exact and is_certain)


@operation("trash")
def remove_in_bulk(world, rng):
    """Fills the trash in seeds that lack the features for it."""
    if not places(world):
        return SKIPPED
    site, repository = rng.choice(places(world))
    return delete_repository(world, rng, (site, repository)) if rng.random() < 0.5 else run_retention(world, rng, site)


@operation("trash", weight=4)
def restore_from_trash(world, rng):
    if not (found := any_trash(world, rng)):
        return SKIPPED
    site, repository, items = found
    if site.is_cluster and rng.random() < 0.2:
        leader = site.leader()
        world.log(f"  kill {leader.name}")
        leader.end()
    item = rng.choice(items)
    if item["run"] and rng.random() < 0.5:
        listings = [listing(site, name) for name in world.repositories(site)]
        selected = [it for items in listings for it in items if it["run"] == item["run"]]
        restore(world, site, ["--run", item["run"]], selected)
    elif item["kind"] == "repository" or rng.random() < 0.2:
        if latest := next((it for it in items if it["kind"] == "repository"), None):
            items = [it for it in items if it["removed_at_unix_ms"] == latest["removed_at_unix_ms"]]
        selected = [it for it in items if it["digest"] and not world.ledger.images[it["digest"]].subject]
        restore(world, site, [repository], selected, repository)
    elif item["tag"] and rng.random() < 0.6:
        restore(world, site, [f"{repository}:{item['tag']}"], [next(it for it in items if it["tag"] == item["tag"])])
    else:
        selected = [it for it in items if it["digest"] == item["digest"]]
        restore(world, site, [f"{repository}@{short(item['digest'])}"], selected)
    site.start()


def restore(world, site, arguments, selected, *more_repositories):
    """Restores, and checks that the selected items are back whole and that no tag was overwritten.

    `arguments` are those of `trash restore`, or a function that restores and returns the problems.
    """
    ledger = world.ledger
    ledger.spread()
    repositories = sorted({*more_repositories, *(it["repository"] for it in selected)})
    tags = {name: digests_by_tag(site, name) for name in repositories}
    absent = {
        name: {it for it in ledger.state(site.name, name).recoverable if not exists(site, name, it)}
        for name in repositories
    }
    for name in repositories:
        listed = {it["digest"] for it in listing(site, name) if it["digest"]}
        ledger.state(site.name, name).spared |= ledger.images.units(listed | absent[name])

    problems = arguments() if callable(arguments) else restore_command(world, site, arguments)
    for name in repositories:
        own = [it for it in problems if re.match(f"{name}[:@]", it) and "now points to" not in it]
        has_quota = ledger.books[site.name].has_quota(name)
        require(all(has_quota and "quota" in it for it in own), f"{site.name} cannot restore: {own}")
        site.verified.pop(name, None)
        now = record_tags(world, site, name, tags[name])
        if now.keys() - tags[name].keys():
            check_audited(world, site, name)
        for item in [] if own else [it for it in selected if it["repository"] == name]:
            require(not item["tag"] or item["tag"] in now, f"{site.name} did not restore {name}:{item['tag']}")
            check_whole(world, site, name, item["digest"], absent[name], now)
    world.settle()


def check_audited(world, site, repository):
    """The audit log must name a restore as one. Replication or a cache can also bring back a tag."""
    is_copied = any(flow.covers(repository) for flow in world.ledger.flows)
    if repository.startswith("local/") and not is_copied:
        table = site.admin("audit", "list", "--action", "restore", "--repository", repository).stdout
        require("from the trash" in table, f"{site.name} has no row for the restore in {repository}: {table}")


def restore_command(world, site, arguments):
    result = site.admin("trash", "restore", *arguments, "--output", "json", allow=(NOT_FOUND, PROBLEMS_FOUND))
    world.log(f"  {site.name} trash restore {' '.join(map(str, arguments))}: exit {result.returncode}")
    return json.loads(result.stdout)["problems"] if result.stdout else []


def record_tags(world, site, repository, before):
    """Tells the ledger of the tags that have come back. It keeps the values of all others."""
    ledger, now = world.ledger, digests_by_tag(site, repository)
    state = ledger.state(site.name, repository)
    for tag in sorted(now.keys() - before.keys()):
        pushes = [it for it in state.former[tag] if it.digest == now[tag]]
        require(pushes, f"{site.name} restored {repository}:{tag} as {short(now[tag])}, which it never was")
        # It keeps its push time for retention, and is new to replication.
        push = Push(now[tag], min(it.began for it in pushes), time.time())
        is_copy = now[tag] in state.digests(tag)
        ledger.pushed(site.name, repository, tag, push, is_acknowledged=True, is_in_doubt=False)
        if not is_copy and not signed_by(tag):
            state.restored.add(now[tag])
        # A target does not take a tag that its own retention would remove.
        for flow in ledger.flows_from(site.name, repository):
            if ledger.books[flow.target].rules("retention", repository):
                flow.owed = [it for it in flow.owed if it[2] is not push]
    ledger.changed.add(repository)
    return now


def check_whole(world, site, repository, digest, absent, tags):
    """An image must have its platforms, and the attachments that were removed with it."""
    images, state = world.ledger.images, world.ledger.state(site.name, repository)
    attachments = [it for part in images.parts({digest}) & absent for it in images[part].attachments]
    attachments = [it for it in attachments if it.digest in absent]
    for part in [images[digest], *attachments]:
        try:
            site.client.pull(repository, part.digest, site.verified[repository])
        except Incomplete as error:
            raise Failure(f"{short(digest)} was not restored whole: {error}") from None
    for signature in (it for it in attachments if not it.is_referrer):
        require(signature_tag(signature.subject) in tags, f"{short(digest)} was restored without its signature tag")
    state.kept |= images.parts({digest}) | {it.digest for it in attachments}
    state.recoverable |= state.kept


@operation("trash", weight=2)
def restore_missing(world, rng):
    """Whatever the ledger knows to be gone must be restorable, however it was removed."""
    world.settle()
    missing = []
    for site, repository in places(world):
        state, tags = world.ledger.state(site.name, repository), set(site.client.tags(repository))
        trashed = {it["tag"] for it in listing(site, repository)}
        lost = [tag for tag in sorted(state.recoverable_tags - tags - trashed) if not signed_by(tag)]
        # A pull rule may have removed or copied a tag between the two requests.
        require(set(lost) <= set(site.client.tags(repository)), f"the trash of {site.name} {repository} lacks {lost}")
        missing += [(site, repository, it) for it in sorted(state.recoverable) if not exists(site, repository, it)]
    if not missing:
        return SKIPPED
    site, repository, digest = rng.choice(missing)
    item = {"repository": repository, "tag": None, "digest": digest}
    restore(world, site, [f"{repository}@{digest}"], [item])


@operation("trash")
def purge(world, rng):
    """A purge destroys its target, and leaves everything else restorable."""
    if not (found := any_trash(world, rng)):
        return SKIPPED
    site, repository, items = found
    images, state = world.ledger.images, world.ledger.state(site.name, repository)
    digest = rng.choice(items)["digest"]
    target = f"{repository}@{digest}" if digest else repository
    world.log(f"  {site.name} trash purge {repository} {short(digest) if digest else ''}")
    site.admin("trash", "purge", target, "--yes", allow=(NOT_FOUND,))
    if digest:
        purged = images.units({it for it in images if digest in images.parts({it})})
        state.recoverable -= purged
        state.recoverable_tags -= {tag for tag, values in state.former.items() if purged & {it.digest for it in values}}
    else:
        state.destroy_trash()
    left = [it for it in listing(site, repository) if not digest or it["digest"] == digest]
    require(not left, f"{site.name} still lists {target} after a purge: {left}")
    world.distrust(site)


@final_check
def expire_trash(world, rng):
    """Once the trash, holds and restore points have expired, the store has only the blobs of existing manifests."""
    if "trash" not in world.features or not places(world):
        return
    site, _ = rng.choice(places(world))
    site.admin("gc", "resume")
    # Images in use do not expire.
    forget_source(world, rng, site)
    # Checking a manifest in the cache would fetch it.
    for name in site.client.listing("_catalog", "repositories"):
        if name.startswith(f"{CACHE_PREFIX}/"):
            site.admin("repository", "delete", name, "--yes", allow=(NOT_FOUND,))
    crowd.push(site, "crowd/app", rng)
    site.admin("repository", "delete", "crowd/app", "--yes", allow=(NOT_FOUND,))
    world.log(f"  {site.name} restarts with gc.trash: 1s")
    # The deletion delay also keeps the blobs of a state that a restore has replaced.
    world.gc = {**world.gc, "trash": "1s", "backupretention": "0s", "readingdelay": "0s"}
    site.restart()

    def is_clean():
        if site.json("trash", "list")["items"]:
            return False
        for upload in site.json("upload", "list")["uploads"]:
            site.admin("upload", "cancel", upload["id"], allow=(NOT_FOUND,))
        # Holds last for days, so only a forced run ends them.
        force(world, site)
        site.admin("gc", "run", "--sweep")
        return surplus(world, site) <= 0

    until(f"the trash of {site.name} has expired, and its store has only the blobs of its images", is_clean)
    world.settle()
    restores.verify(world, site)
    world.counts["expire_trash"] += 1


def surplus(world, site):
    """The number of objects that no manifest needs."""
    names = site.client.listing("_catalog", "repositories")
    live = [it for it in world.ledger.images.values() if any(exists(site, name, it.digest) for name in names)]
    needed = {sha256(blob) for image in live for blob in image.blobs} | stored_files(world, site, names)
    needed |= signature_blobs(world, site)
    stored = list(world.bucket.contents(f"{site.root}/roadstead/v1/objects/").values())
    return len(stored) - len(needed & set(map(sha256, stored)))
