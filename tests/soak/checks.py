"""Compares the registries with the ledger."""

import time

from client import Incomplete
from failure import Failure, require, until
from images import is_fallback, short, signed_by

# A manual reconciliation can meet a leader change or a connection that a fault has broken.
RECONCILIATIONS = 3


def settle(world):
    """Waits for replication, checks what has changed, and narrows the ledger to what it saw."""
    ledger = world.ledger
    for attempt in range(RECONCILIATIONS + 1):
        drain(world)
        ledger.spread()
        for repository in sorted(ledger.changed):
            for registry in world.holders(repository):
                check_repository(ledger, registry, repository)
        late = {flow: debt for flow in ledger.flows if flow.is_active and (debt := unpaid(world, flow))}
        if not late:
            break
        for flow, debt in late.items():
            require(attempt < RECONCILIATIONS, f"rule {flow.name} {debt}")
            world.registries[flow.owner].admin("replication", "run", flow.name, allow=(1, 6, 7))
    ledger.changed.clear()
    for flow in ledger.flows:
        flow.offered.clear()
        if flow.is_active:
            flow.owed, flow.owed_deletions = [], []


def drain(world):
    """Waits until the push rules have processed all events."""
    ledger = world.ledger
    for site in world.sites:
        names = {
            flow.name
            for flow in ledger.flows
            if flow.is_active and flow.direction == "push" and flow.source == site.name
            if any(map(flow.covers, ledger.changed))
        }

        def is_drained(site=site, names=names):
            return not any(
                rule["backlog"] for rule in site.json("replication", "status")["rules"] if rule["name"] in names
            )

        if names:
            until(f"the rules {', '.join(sorted(names))} of {site.name} have no backlog", is_drained)


def pull_tags(registry, repository):
    """Pulls every listed tag whole, and returns their digests."""
    client, found = registry.client, {}
    for tag in client.tags(repository):
        try:
            found[tag] = client.pull(repository, tag, registry.verified[repository])
        except Incomplete as error:
            require(tag not in client.tags(repository), f"a listed tag does not pull: {error}")
    return found


def check_repository(ledger, registry, repository):
    state, images = ledger.state(registry.name, repository), ledger.images
    # Manifests are read at every check; blobs again only after `World.distrust`.
    registry.verified[repository] -= images.keys()
    found = {tag: digest for tag, digest in pull_tags(registry, repository).items() if not is_fallback(tag)}
    tagged = {digest for tag, digest in found.items() if not signed_by(tag) and digest in images}
    needed = images.parts(tagged) | (images.units(tagged) & state.kept) | (state.kept - state.released)

    # Signature tags last, because a lost image explains a lost signature.
    for tag in sorted({*state.tags, *found}, key=lambda tag: (bool(signed_by(tag)), tag)):
        digest, subject = found.get(tag), signed_by(tag)
        if subject and subject not in needed:
            state.tags[tag].add(None)
        expected = state.digests(tag)
        kind = "lost tag" if digest is None else "revived tag" if expected == {None} else "wrong tag"
        require(
            digest in expected,
            f"{kind}: {registry.name} {repository}:{tag} is {short(digest)}, "
            f"but must be {' or '.join(sorted(map(short, expected)))}",
        )
        state.tags[tag] = {value for value in state.permitted(tag) if (value and value.digest) == digest}

    for digest in sorted(needed):
        try:
            registry.client.pull(repository, digest, registry.verified[repository])
        except Incomplete as error:
            raise Failure(f"lost {'attachment' if images[digest].subject else 'image'}: {error}") from None
        if images[digest].is_referrer and registry.has_referrers_api:
            listed = registry.client.listing(f"{repository}/referrers/{images[digest].subject}", "manifests")
            require(
                digest in (entry["digest"] for entry in listed),
                f"lost referrer: {registry.name} {repository} does not list {short(digest)}",
            )

    state.recoverable = (state.recoverable - images.units(needed)) | needed
    state.recoverable_tags |= found.keys()
    state.doubts = [doubt for doubt in state.doubts if doubt[2] > time.time()]
    state.kept = needed | {digest for tag, digest in found.items() if signed_by(tag) in needed}
    if not state.doubts:
        state.released = set()


def unpaid(world, flow):
    """Describes an acknowledged change that has not reached the target of a rule."""
    ledger, target = world.ledger, world.registries[flow.target]
    book = ledger.books[flow.target]
    for repository, tag, push in flow.owed:
        ours, theirs = ledger.state(flow.source, repository), ledger.state(flow.target, repository)
        if book.has_quota(repository) or push.digest not in ours.kept:
            continue
        # A signature is copied only with its image, which may be untagged or expired at the target.
        if tag and signed_by(tag) and signed_by(tag) not in theirs.kept:
            continue
        if tag and ours.permitted(tag) == {push} and not book.is_frozen(repository, tag):
            values = theirs.permitted(tag)
            if not any(it and (it.digest == push.digest or it.may_follow(push)) for it in values):
                return f"did not copy {repository}:{tag} to {target.name}"
        if flow.direction == "push" and push.digest not in theirs.kept:
            try:
                target.client.pull(repository, push.digest, target.verified[repository])
            except Incomplete as error:
                return f"did not copy a digest: {error}"
            theirs.kept.add(push.digest)
    for repository, tag, when in flow.owed_deletions:
        ours, theirs = ledger.state(flow.source, repository), ledger.state(flow.target, repository)
        if ours.permitted(tag) == {None} and not book.is_immutable(repository, tag) and not signed_by(tag):
            if ledger.images.units(theirs.digests(tag) - {None}) & theirs.spared:
                continue
            # The target keeps a tag that was pushed later, or whose digest it never had at the source.
            if all(it and it.ended < when and (tag, it.digest) in ours.history for it in theirs.permitted(tag)):
                return f"did not delete {repository}:{tag} at {target.name}"
    return None
