"""Bundles between the two sites: whole, as increments, damaged on the way, and interrupted."""

import json
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import credentials
import writes
from checks import pull_tags
from failure import require, until
from images import short, signature_tag
from ledger import Push
from operations import SKIPPED, operation, traffic
from operations.content import any_tag, new_image, new_version
from servers import PROBLEMS_FOUND, UNREACHABLE

# No replication rule covers it.
REPOSITORY = "local/app"
CONTENTS = "roadstead-contents.json"
LARGE_BYTES = 200_000


@dataclass
class Bundle:
    path: Path
    # The sender's pushes of each tag. They keep their times at the receiver.
    tags: dict
    # The attachments that the sender certainly had, and the signature tags that it may have had.
    attachments: set
    signatures: dict
    # Whether it may omit blobs that the receiver lacks.
    is_guess: bool


class Operator:
    """Runs `roadstead bundle` through one node of a site."""

    def __init__(self, world, rng, site):
        self.site, address = site, rng.choice(site.running()).admin
        self.variables = {"ROADSTEAD_CONTEXTS": str(world.directory / f"{site.name}-bundles.json")}
        self.target = ["--address", address]
        if world.authorization:
            login = ["login", f"http://{address}", "--username", credentials.USER, "--password-stdin"]
            options = {"stdin": credentials.PASSWORD, "allow": (1, UNREACHABLE), **self.variables}
            until(f"a login to {site.name}", lambda: not site.run(*login, **options).returncode)

    def run(self, *arguments, allow=()):
        def attempt():
            result = self.site.run("bundle", *arguments, *self.target, allow=(UNREACHABLE, *allow), **self.variables)
            return result.returncode != UNREACHABLE and result

        return until(f"{self.site.name} accepts `bundle {arguments[0]}`", attempt)

    def images(self, *arguments, allow=()):
        """The rows of a report, by tag."""
        report = json.loads(self.run(*arguments, "--output=json", allow=allow).stdout)
        return {row["name"].removeprefix(f"{REPOSITORY}:"): row for row in report["images"]}


def prepare(world, rng, large=False):
    """Pushes new images to one site. Returns the operators of that site and of the other, or None."""
    sender, receiver = rng.sample(world.sites, 2)
    image = new_image(world, rng)
    if writes.push(world, sender, REPOSITORY, image, any_tag(world, rng)):
        writes.sign(world, rng, sender, REPOSITORY, image)
    if large and not writes.push(
        world, sender, REPOSITORY, world.ledger.images.image(rng, LARGE_BYTES), new_version(world)
    ):
        return None
    world.settle()
    if not world.ledger.state(sender.name, REPOSITORY).named():
        return None
    return Operator(world, rng, sender), Operator(world, rng, receiver)


def last_list(world, sender):
    return world.directory / f"last-bundle-of-{sender.site.name}.json"


def create(world, sender, receiver, kind, form):
    """`kind` is whole, inventory or since, and `form` is directory, tar or parts."""
    shutil.rmtree(directory := world.directory / "bundles", ignore_errors=True)
    directory.mkdir()
    path, options = directory / ("bundle.tar" if form == "tar" else "bundle"), ["--split=64KiB"] * (form == "parts")
    if kind == "inventory":
        (directory / "inventory").write_text(receiver.run("inventory", "local/**").stdout)
        options += ["--without", directory / "inventory"]
    if is_guess := kind == "since" and last_list(world, sender).exists():
        options += ["--since", last_list(world, sender)]
    rows = sender.images("create", REPOSITORY, "-o", path, *options)
    world.log(f"  {sender.site.name} bundle ({kind}, {form}): {' '.join(rows)}")
    # An inventory lets the sender leave out what the receiver's retention would remove.
    left_out = {tag for tag, row in rows.items() if row["status"] == "expired"}
    book = world.ledger.books[receiver.site.name]
    require(not left_out or book.rules("retention", REPOSITORY), f"{sender.site.name} left out {left_out}")
    rows = {tag: row for tag, row in rows.items() if tag not in left_out}
    if form != "tar":
        shutil.copy(path / CONTENTS, last_list(world, sender))

    state, tags = world.ledger.state(sender.site.name, REPOSITORY), {}
    for tag in {*state.named(), *rows} - left_out:
        digest = rows[tag]["digest"] if tag in rows else None
        require(digest in state.digests(tag), f"the bundle of {sender.site.name} has {short(digest)} as {tag}")
        if digest:
            tags[tag] = {it for it in state.permitted(tag) if it and it.digest == digest}
    images = world.ledger.images
    units = images.units({row["digest"] for row in rows.values()})
    attachments = {images[it] for it in units & (state.kept - state.released) if images[it].subject}
    signatures = {tag: state.permitted(tag) - {None} for tag in map(signature_tag, units) if tag in state.tags}
    return Bundle(path, tags, attachments, signatures, is_guess)


def is_permitted(world, site, bundle, tag, status, was_interrupted):
    book, state = world.ledger.books[site.name], world.ledger.state(site.name, REPOSITORY)
    ours, theirs = state.permitted(tag), bundle.tags[tag]
    is_same = next(iter(theirs)).digest in state.digests(tag)
    may_move = not book.is_frozen(REPOSITORY, tag) and any(new.may_follow(old) for new in theirs for old in ours)
    # A tag does not return to an image that the site has replaced, however new the sender's push is.
    was_replaced = any(ours) and any(old.digest == new.digest for new in theirs for old in state.former[tag])
    return {
        "imported": may_move or is_same,
        "unchanged": is_same or (was_interrupted and may_move),
        "kept": was_replaced or any(old and old.may_follow(new) for new in theirs for old in ours),
        "expired": any(name == tag for name, _ in state.expired) or book.rules("retention", REPOSITORY),
        "failed": bundle.is_guess or book.has_quota(REPOSITORY) or book.is_immutable(REPOSITORY, tag),
    }[status]


def load(world, receiver, bundle, was_interrupted=False, options=()):
    """Imports a bundle, checks the report against the documented rules, and tells the ledger."""
    ledger, site = world.ledger, receiver.site
    rows = receiver.images("import", bundle.path, *options, allow=(PROBLEMS_FOUND,))
    world.log(f"  {site.name} import: " + ", ".join(f"{tag} {row['status']}" for tag, row in rows.items()))
    require(rows.keys() == bundle.tags.keys(), f"the import at {site.name} reports other tags than the bundle has")
    ledger.spread()
    ledger.changed.add(REPOSITORY)
    state = ledger.state(site.name, REPOSITORY)

    def arrived(digest, tag=None, values=()):
        ledger.pushed(site.name, REPOSITORY, tag, Push(digest, time.time()), is_acknowledged=True, is_in_doubt=False)
        if tag:
            state.tags[tag] = set(values)

    # An image that failed may have left its signature.
    for tag, values in bundle.signatures.items():
        state.tags[tag] |= values
    for tag, row in rows.items():
        status, image = row["status"], ledger.images[next(iter(bundle.tags[tag])).digest]
        require(is_permitted(world, site, bundle, tag, status, was_interrupted), f"{site.name} may not report {row}")
        # A kept tag has a reason if its image is not stored.
        if status == "expired" or row["reason"]:
            continue
        for child in image.children:
            arrived(child.digest)
        same = {it for it in state.permitted(tag) if it and it.digest == image.digest}
        arrived(image.digest, None if status == "kept" else tag, bundle.tags[tag] | same)
        for attachment in bundle.attachments:
            if attachment.subject in ledger.images.parts({image.digest}):
                name = None if attachment.is_referrer else signature_tag(attachment.subject)
                arrived(attachment.digest, name, bundle.signatures.get(name, ()))
    world.settle()
    return rows


def any_form(rng):
    return rng.choice(["directory", "tar", "parts"])


@operation("bundles", weight=4)
def transfer_bundle(world, rng):
    if not (operators := prepare(world, rng)):
        return SKIPPED
    sender, receiver = operators
    bundle = create(world, sender, receiver, rng.choice(["whole", "inventory", "since", "since"]), any_form(rng))
    if rng.random() < 0.3:
        # Clients do not wait for the courier, and may delete what the increment relies on.
        traffic(world, rng, 3)
        world.settle()
        bundle.is_guess = True
    if rng.random() < 0.3:
        receiver.run("import", bundle.path, "--dry-run", allow=(PROBLEMS_FOUND,))
        world.ledger.changed.add(REPOSITORY)
        world.settle()
    # No rule of the gate covers the repository, so every image is pullable.
    options = ["--require-pullable", f"--only={REPOSITORY}"] if rng.random() < 0.3 else []
    rows = load(world, receiver, bundle, options=options)
    if any(row["status"] == "failed" for row in rows.values()):
        if bundle.is_guess and world.ledger.state(sender.site.name, REPOSITORY).named():
            load(world, receiver, create(world, sender, receiver, "inventory", "directory"))
    elif rng.random() < 0.3:
        again = load(world, receiver, bundle)
        require(all(row["status"] != "imported" for row in again.values()), f"a repeated import changed {again}")


@operation("bundles")
def damage_part(world, rng):
    """The import names the part and moves no tag. It succeeds with a new copy of that part."""
    if not (operators := prepare(world, rng, large=True)):
        return SKIPPED
    sender, receiver = operators
    bundle = create(world, sender, receiver, rng.choice(["whole", "inventory"]), "parts")
    part = rng.choice(sorted(bundle.path.glob("bundle.tar.*")))
    intact = part.read_bytes()
    at, damage = rng.randrange(len(intact)), rng.choice(["missing", "truncated", "altered"])
    world.log(f"  {part.name} is {damage}")
    if damage == "missing":
        part.unlink()
    else:
        part.write_bytes(intact[:at] + (bytes([intact[at] ^ 1]) + intact[at + 1 :] if damage == "altered" else b""))
    result = receiver.run("import", bundle.path, allow=(1,))
    require(result.returncode and part.name in result.stderr, f"the import does not name {part.name}: {result.output}")
    world.ledger.changed.add(REPOSITORY)
    world.settle()
    part.write_bytes(intact)
    load(world, receiver, bundle)


@operation("bundles", weight=1.5)
def kill_during_import(world, rng):
    """Kills the command, and sometimes the leader, while a large layer cannot get through."""
    if not (operators := prepare(world, rng, large=True)):
        return SKIPPED
    sender, receiver = operators
    site, bundle = receiver.site, create(world, sender, receiver, rng.choice(["whole", "inventory"]), any_form(rng))
    leader = site.leader() if site.is_cluster and rng.random() < 0.5 else None
    command = [world.binary, "bundle", "import", bundle.path, *receiver.target, "--registry", site.front.url]
    quiet = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    before, cuts, waits_for_tag = site.client.tags(REPOSITORY), site.front.cuts, rng.random() < 0.5

    def has_begun():
        return site.client.tags(REPOSITORY) != before if waits_for_tag else site.front.cuts > cuts

    with site.front.cutting(LARGE_BYTES // 2):
        with subprocess.Popen(command, env={**site.environment, **receiver.variables}, **quiet) as process:
            try:
                until("the import is under way", lambda: process.poll() is not None or has_begun())
                if leader:
                    leader.end()
            finally:
                process.kill()
    world.log(f"  the import ended with {process.returncode}" + (f", and {leader.name} was killed" if leader else ""))
    site.start()
    state = world.ledger.state(site.name, REPOSITORY)
    for tag, digest in pull_tags(site, REPOSITORY).items():
        offered = {it.digest for it in {**bundle.signatures, **bundle.tags}.get(tag, ())}
        require(digest in state.digests(tag) | offered, f"wrong tag: {site.name} {REPOSITORY}:{tag} is {short(digest)}")
    load(world, receiver, bundle, was_interrupted=True)
