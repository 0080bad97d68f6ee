"""What each registry must and may hold, derived only from responses and the documented rules.

A tag has a set of permitted values, because a write without a response, a copy in flight or a
retention run leaves more than one. checks.py narrows the set to what it observes.
"""

import copy
import math
import re
import time
from collections import defaultdict
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from images import Catalog, signed_by

# Seconds for which a write that got no response may still be applied.
DOUBT_LASTS = 20


def matches(name, patterns):
    return any(re.fullmatch(it[1:-1], name) if it.startswith("/") else fnmatchcase(name, it) for it in patterns)


def version_of(tag: str) -> tuple[int, ...]:
    """Returns the numbers of a tag's version, or none."""
    return tuple(map(int, tag.lstrip("v").split("."))) if re.fullmatch(r"v?\d+(\.\d+){0,2}", tag) else ()


def selects(rule, tag):
    # The operations write only ranges of the form `>=MAJOR`.
    is_in_range = "versions" not in rule or version_of(tag) >= (int(rule["versions"].removeprefix(">=")),)
    return matches(tag, rule.get("tags", ["*"])) and not matches(tag, rule.get("except", [])) and is_in_range


@dataclass(eq=False)
class Push:
    """One write of a tag. It took effect between `began` and `ended`: the true push order."""

    digest: str
    began: float
    ended: float = math.inf

    def may_follow(self, other):
        return other is None or (self is not other and self.ended > other.began)

    def __deepcopy__(self, memo):
        return self


@dataclass
class Repository:
    # The permitted values of each tag: pushes, and None for an absent tag.
    tags: dict = field(default_factory=lambda: defaultdict(lambda: {None}))
    # Manifests that were acknowledged or seen, and must pull by digest.
    kept: set = field(default_factory=set)
    # Those of them that may go, unless an image that remains needs them.
    released: set = field(default_factory=set)
    # Writes without a response, as (tag, value, expiry).
    doubts: list = field(default_factory=list)
    # The values that tags have certainly had, as (tag, digest).
    history: set = field(default_factory=set)
    # Tags and manifests that have certainly existed since the trash was last destroyed. Each of them
    # must still exist, or be restorable.
    recoverable_tags: set = field(default_factory=set)
    recoverable: set = field(default_factory=set)
    # The pushes that each tag may ever have had, which is what a restore may bring back.
    former: dict = field(default_factory=lambda: defaultdict(set))
    # Digests that a source reports, and images that were restored. Only a client may remove them.
    in_use: set = field(default_factory=set)
    restored: set = field(default_factory=set)
    # Manifests that a report or a restore may have protected, so a replicated delete need not remove them.
    spared: set = field(default_factory=set)
    # What retention or expiry may have removed, so that a report can bring it back: a push by (tag, digest).
    expired: dict = field(default_factory=dict)

    def protected(self, images):
        """The images that certainly exist, and that the registry must not remove by itself."""
        return {
            digest
            for digest in self.kept - self.released
            if digest in self.restored or images.parts({digest}) & self.in_use
        }

    def is_protected(self, tag, images):
        return self.digests(tag) - {None} <= self.protected(images)

    def remember(self):
        for tag in list(self.tags):
            self.former[tag] |= self.permitted(tag) - {None}

    def note_expiry(self, tags, units):
        for tag in [*tags, *(it for it in self.tags if signed_by(it) in units)]:
            for push in self.permitted(tag) - {None}:
                # A tag that returns keeps its push time for retention, and is new to replication.
                self.expired.setdefault((tag, push.digest), Push(push.digest, push.began))

    def permit_returns(self, images):
        """An expired tag of an image in use may return whenever its name is free."""
        used = images.around(self.in_use)
        for (tag, digest), push in self.expired.items():
            if digest in used and None in self.permitted(tag):
                self.tags[tag].add(push)

    def destroy_trash(self):
        self.recoverable_tags, self.recoverable = set(), set()

    def permitted(self, tag):
        return self.tags[tag] | {value for name, value, _ in self.doubts if name == tag}

    def digests(self, tag):
        return {value and value.digest for value in self.permitted(tag)}

    def named(self):
        """The tags that may exist, without signature tags."""
        return sorted(tag for tag in self.tags if not signed_by(tag) and self.digests(tag) != {None})


@dataclass
class Book:
    """The state of one registry. A restore returns it to an earlier copy."""

    repositories: dict = field(default_factory=lambda: defaultdict(Repository))
    policy: dict = field(default_factory=dict)
    # The policy of each project, by name.
    projects: dict = field(default_factory=dict)
    # What operations remember about this registry, by feature.
    notes: dict = field(default_factory=lambda: defaultdict(dict))

    def section(self, name):
        """The rules of the global policy and of all projects, which add up."""
        return [rule for policy in (self.policy, *self.projects.values()) for rule in policy.get(name, [])]

    def rules(self, section, repository):
        rules = self.section(section)
        return [
            rule
            for rule in rules
            if matches(repository, rule["repositories"]) and not matches(repository, rule.get("exclude", []))
        ]

    def is_immutable(self, repository, tag):
        return any(selects(rule, tag) for rule in self.rules("immutability", repository))

    def is_frozen(self, repository, tag):
        """Whether the tag certainly exists and cannot change."""
        return self.is_immutable(repository, tag) and None not in self.repositories[repository].permitted(tag)

    def has_quota(self, repository):
        return any(repository.startswith(quota["prefix"] + "/") for quota in self.section("quotas"))

    def may_expire(self, repository, tag):
        """Whether retention may remove the tag, by the true push order."""
        # No run lasts as long as the ages that the test configures, so `untagged` removes nothing.
        rules = [it for it in self.rules("retention", repository) if "keep" in it and selects(it, tag)]
        if not rules or self.is_immutable(repository, tag):
            return False
        return not any(
            self._newer(repository, tag, rule) < rule["keep"].get("last", 0)
            or matches(tag, rule["keep"].get("tags", []))
            or "pushedwithin" in rule["keep"]
            or "pulledwithin" in rule["keep"]
            for rule in rules
        )

    @staticmethod
    def _higher(ours: tuple[int, ...], versions: list[tuple[int, ...]], keep: dict[str, Any]) -> int:
        """The most versions that can precede one under `order: version`, with `per: major` or without `per`."""
        higher = {it for it in versions if len(it) == len(ours) and it > ours}
        if "per" not in keep:
            return len(higher)
        is_displaced = len({it[0] for it in higher if it[0] != ours[0]}) >= keep["groups"]
        return keep["last"] if is_displaced else sum(it[0] == ours[0] for it in higher)

    def _newer(self, repository, tag, rule):
        """The most tags, or images, that can precede a tag in a rule's count."""
        state = self.repositories[repository]
        if rule["keep"].get("order") == "version":
            return self._higher(version_of(tag), [version_of(it) for it in state.named() if selects(rule, it)], rule["keep"])
        others = [state.permitted(it) for it in state.named() if it != tag and selects(rule, it)]

        def count(ours):
            if rule["keep"].get("count") != "images":
                return sum(any(it and it.may_follow(ours) for it in values) for values in others)
            # An image is as new as its newest tag.
            certain = [it for values in others if len(values) == 1 for it in values]
            aliases = [ours, *(it for it in certain if it.digest == ours.digest)]
            newer = {it.digest for values in others for it in values if it and all(map(it.may_follow, aliases))}
            return len(newer - {ours.digest})

        return max(count(ours) for ours in state.permitted(tag) if ours)


@dataclass(eq=False)
class Flow:
    """A replication rule for the repositories below `prefix`."""

    name: str
    prefix: str
    source: str
    target: str
    direction: str
    deletes: bool
    # Distribution has no push times, so the source always wins.
    source_wins: bool = False
    is_active: bool = True
    # The values that the source had since the last check, as (repository, tag, push).
    offered: set = field(default_factory=set)
    # Acknowledged pushes that must reach the target, as (repository, tag or None, push).
    owed: list = field(default_factory=list)
    # Acknowledged tag deletions that must reach the target, as (repository, tag, time).
    owed_deletions: list = field(default_factory=list)

    @property
    def owner(self):
        return self.source if self.direction == "push" else self.target

    def covers(self, repository):
        return repository.startswith(self.prefix + "/")


class Ledger:
    def __init__(self, flows):
        self.flows = flows
        self.images = Catalog()
        self.books = defaultdict(Book)
        # Repositories that have changed since the last check.
        self.changed = set()

    def state(self, site, repository):
        return self.books[site].repositories[repository]

    def flows_from(self, site, repository):
        return [flow for flow in self.flows if flow.source == site and flow.covers(repository)]

    def stable(self, site, repository):
        """The images of a repository that no pending removal concerns, oldest first."""
        released = set().union(*(self.state(name, repository).released for name in list(self.books)))
        digests = self.state(site, repository).kept - released
        return [image for image in self.images.values() if image.digest in digests and not image.subject]

    def pushed(self, site, repository, tag, push, is_acknowledged, is_in_doubt):
        self.spread()
        self.changed.add(repository)
        book, state = self.books[site], self.state(site, repository)
        push.ended = time.time() + (DOUBT_LASTS if is_in_doubt else 0)
        # An immutable tag keeps its value in the ledger, so a registry that moves it fails the check.
        if tag and not (book.is_frozen(repository, tag) and push.digest not in state.digests(tag)):
            state.tags[tag] = {push} if is_acknowledged else state.tags[tag] | {push}
            if is_in_doubt:
                state.doubts.append((tag, push, push.ended))
        if is_acknowledged:
            if push.digest not in state.kept - state.released:
                # An attachment that was removed earlier is not restored with this copy of its subject.
                state.recoverable -= {it.digest for it in self.images[push.digest].attachments}
            state.recoverable.add(push.digest)
            state.recoverable_tags |= {tag} - {None}
            state.kept.add(push.digest)
            state.history.add((tag, push.digest))
            for flow in self.flows_from(site, repository):
                if tag or flow.direction == "push":
                    flow.owed.append((repository, tag, push))

    def seen(self, site, repository, tag, push):
        """A read has shown a write that was in doubt, so it must be durable."""
        self.pushed(site, repository, tag, push, is_acknowledged=True, is_in_doubt=False)

    def removed(self, site, repository, tags=(), digests=(), is_certain=False, is_in_doubt=False, is_expiry=False):
        """Records a delete or an expiry. Unless it `is_certain`, the tags and images may also stay."""
        self.spread()
        self.changed.add(repository)
        units = self.images.units(digests)
        if is_expiry:
            self.state(site, repository).note_expiry(tags, units)
        flows = [flow for flow in self.flows_from(site, repository) if flow.deletes and flow.is_active]
        for name in [site, *(flow.target for flow in flows)]:
            state = self.state(name, repository)
            is_automatic = is_expiry or name != site
            if is_automatic:
                state.released |= units - self.images.units(state.protected(self.images))
            else:
                state.released |= units
                state.restored -= units
            for tag in tags:
                is_protected = is_automatic and state.is_protected(tag, self.images)
                if not is_protected and not self.books[name].is_frozen(repository, tag):
                    state.tags[tag] = {None} if is_certain and name == site else state.tags[tag] | {None}
                    if is_in_doubt:
                        state.doubts.append((tag, None, time.time() + DOUBT_LASTS))
        for flow in self.flows:
            flow.owed = [
                (name, None if name == repository and tag in tags else tag, push)
                for name, tag, push in flow.owed
                if name != repository or push.digest not in units
            ]
        for flow in flows:
            # In two-way replication, a deleted tag may return.
            if is_certain and flow.direction == "push" and not self.flows_from(flow.target, repository):
                flow.owed_deletions += [(repository, tag, time.time()) for tag in tags]

    def spread(self):
        """Permits what reports of images in use and replication may have done by now."""
        for book in self.books.values():
            for state in book.repositories.values():
                state.permit_returns(self.images)
        # Twice, so that a value can travel to the other site and back.
        for flow in [flow for flow in self.flows if flow.is_active] * 2:
            source, target = self.books[flow.source], self.books[flow.target]
            for repository in filter(flow.covers, {*source.repositories, *target.repositories}):
                state = source.repositories[repository]
                flow.offered |= {(repository, tag, it) for tag in list(state.tags) for it in state.permitted(tag) if it}
                if flow.direction == "pull" and flow.deletes:
                    self._pull_deletions(state, target, repository)
            for repository, tag, push in flow.offered:
                state = target.repositories[repository]
                wins = flow.source_wins or any(map(push.may_follow, state.permitted(tag)))
                if wins and not target.is_frozen(repository, tag):
                    state.tags[tag].add(push)
        for book in self.books.values():
            for state in book.repositories.values():
                state.remember()

    def _pull_deletions(self, source, target, repository):
        state = target.repositories[repository]
        for tag in list(state.tags):
            is_kept = target.is_frozen(repository, tag) or state.is_protected(tag, self.images)
            if None in source.permitted(tag) and not is_kept:
                protected = self.images.units(state.protected(self.images))
                state.released |= self.images.units(state.digests(tag) - {None}) - protected
                state.tags[tag].add(None)

    def snapshot(self, site):
        self.spread()
        return copy.deepcopy(self.books[site])

    def restored(self, site, snapshot):
        self.spread()
        self.changed |= {*self.books[site].repositories, *snapshot.repositories}
        self.books[site] = copy.deepcopy(snapshot)
        for flow in self.flows:
            if site in (flow.source, flow.target):
                flow.owed, flow.owed_deletions = [], []
