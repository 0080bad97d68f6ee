"""What each registry must and may hold, derived only from responses and the documented rules.

A tag has a set of permitted values, because a write without a response, a copy in flight or a
retention run leaves more than one. checks.py narrows the set to what it observes.
"""

import copy
import math
import time
from collections import defaultdict
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from images import Catalog, signed_by

# Seconds for which a write that got no response may still be applied.
DOUBT_LASTS = 20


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
    # What operations remember about this registry, by feature.
    notes: dict = field(default_factory=lambda: defaultdict(dict))

    def rules(self, section, repository):
        rules = self.policy.get(section, [])
        return [rule for rule in rules if any(fnmatchcase(repository, it) for it in rule["repositories"])]

    def is_immutable(self, repository, tag):
        return any(fnmatchcase(tag, it) for rule in self.rules("immutability", repository) for it in rule["tags"])

    def is_frozen(self, repository, tag):
        """Whether the tag certainly exists and cannot change."""
        return self.is_immutable(repository, tag) and None not in self.repositories[repository].permitted(tag)

    def has_quota(self, repository):
        return any(repository.startswith(quota["prefix"] + "/") for quota in self.policy.get("quotas", []))

    def may_expire(self, repository, tag):
        """Whether retention may remove the tag, by the true push order."""
        rules, state = self.rules("retention", repository), self.repositories[repository]
        if not rules or self.is_immutable(repository, tag):
            return False
        newer = sum(
            any(
                theirs and ours and theirs.may_follow(ours)
                for theirs in state.permitted(other)
                for ours in state.permitted(tag)
            )
            for other in state.named()
            if other != tag
        )
        # No run lasts as long as the ages that the test configures.
        return not any(
            newer < keep.get("last", 0)
            or any(fnmatchcase(tag, it) for it in keep.get("tags", []))
            or "pushedwithin" in keep
            or "pulledwithin" in keep
            for keep in (rule["keep"] for rule in rules)
        )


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
            state.kept.add(push.digest)
            state.history.add((tag, push.digest))
            for flow in self.flows_from(site, repository):
                if tag or flow.direction == "push":
                    flow.owed.append((repository, tag, push))

    def seen(self, site, repository, tag, push):
        """A read has shown a write that was in doubt, so it must be durable."""
        self.pushed(site, repository, tag, push, is_acknowledged=True, is_in_doubt=False)

    def removed(self, site, repository, tags=(), digests=(), is_certain=False, is_in_doubt=False):
        """Records a delete or an expiry. Unless it `is_certain`, the tags and images may also stay."""
        self.spread()
        self.changed.add(repository)
        units = self.images.units(digests)
        flows = [flow for flow in self.flows_from(site, repository) if flow.deletes and flow.is_active]
        for name in [site, *(flow.target for flow in flows)]:
            state = self.state(name, repository)
            state.released |= units
            for tag in tags:
                if not self.books[name].is_frozen(repository, tag):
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
        """Permits at each target what replication may have done by now."""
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

    def _pull_deletions(self, source, target, repository):
        state = target.repositories[repository]
        for tag in list(state.tags):
            if None in source.permitted(tag) and not target.is_frozen(repository, tag):
                state.released |= self.images.units(state.digests(tag) - {None})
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
