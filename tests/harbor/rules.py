"""Retention rules, immutability rules and robot permissions, in the form of Harbor's API."""

from __future__ import annotations

from artifacts import Json


def selectors(repositories: str, tags: str) -> Json:
    """A pattern that starts with `!` becomes Harbor's "excluding" form."""

    def selector(pattern: str, matches: str, excludes: str) -> Json:
        decoration = excludes if pattern.startswith("!") else matches
        return {"kind": "doublestar", "decoration": decoration, "pattern": pattern.removeprefix("!")}

    return {
        "scope_selectors": {"repository": [selector(repositories, "repoMatches", "repoExcludes")]},
        "tag_selectors": [selector(tags, "matches", "excludes")],
    }


def retain(
    template: str,
    count: int | None = None,
    repositories: str = "**",
    tags: str = "**",
    untagged: bool = False,
    disabled: bool = False,
) -> Json:
    """The templates are latestPushedK, latestPulledN, latestActiveK, nDaysSinceLastPush, nDaysSinceLastPull,
    lastXDays and always, which takes no count.
    """
    rule = {"action": "retain", "template": template, **selectors(repositories, tags), "disabled": disabled}
    rule["tag_selectors"][0]["extras"] = '{"untagged":true}' if untagged else '{"untagged":false}'
    return rule if count is None else {**rule, "params": {template: count}}


def permission(kind: str, namespace: str, rights: str) -> Json:
    """`rights` is such as "pull push artifact:delete". A right without a resource is on repositories."""
    pairs = (right.rpartition(":") for right in rights.split())
    access = [{"action": action, "resource": resource or "repository"} for resource, _, action in pairs]
    return {"access": access, "kind": kind, "namespace": namespace}
