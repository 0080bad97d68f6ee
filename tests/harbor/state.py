"""The content of a mock Harbor, and the methods that seed it.

Settings are stored in the form of Harbor's API. Each `add_` method returns the stored row, which a test may edit.
Extra keyword arguments become fields of that row.
"""

from __future__ import annotations

import collections
import itertools
import re
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import artifacts
import rules
from artifacts import Json, Manifest
from repositories import Artifact, Repository, days_ago, now, timestamp

ADMIN, ADMIN_PASSWORD = "admin", "Harbor12345"
ROLES = {"projectAdmin": 1, "developer": 2, "guest": 3, "maintainer": 4, "limitedGuest": 5}
LDAP_GROUP, HTTP_GROUP, OIDC_GROUP = 1, 2, 3


@dataclass
class Project:
    id: int
    name: str
    metadata: dict[str, str]
    quota: int
    allowlist: Json
    registry_id: int = 0
    members: list[Json] = field(default_factory=list)
    robots: list[Json] = field(default_factory=list)
    immutability: list[Json] = field(default_factory=list)
    webhooks: list[Json] = field(default_factory=list)
    labels: list[Json] = field(default_factory=list)
    preheat_policies: list[Json] = field(default_factory=list)
    # The number of versions of each chart in ChartMuseum.
    charts: dict[str, int] = field(default_factory=dict)
    # By full name, such as "shop/web".
    repositories: dict[str, Repository] = field(default_factory=dict)

    def is_on(self, key: str) -> bool:
        return self.metadata.get(key) == "true"


@dataclass
class Credential:
    """The secret of a user or robot. `version` selects the hash function of the export."""

    row: Json
    secret: str
    version: str = "sha256"


class State:
    def __init__(self) -> None:
        # Requests hold it. Only `push` and `delete` take it, so seed settings before a client starts.
        self.lock = threading.RLock()
        self.version = "v2.15.2-1a2b3c4d"
        # EXT_ENDPOINT, if it is not the address that a request names.
        self.external_url = ""
        # The DNs of the groups that the LDAP group filter or base DN rejects.
        self.filtered_groups: set[str] = set()
        self.configuration: Json = {"auth_mode": "db_auth", "robot_name_prefix": "robot$"}
        self.projects: dict[str, Project] = {}
        self.projects_by_id: dict[int, Project] = {}
        self.users: dict[str, Credential] = {}
        self.groups: dict[str, Json] = {}
        # By name without the prefix, such as "shop+ci".
        self.robots: dict[str, Credential] = {}
        self.retentions: dict[int, Json] = {}
        self.registries: dict[str, Json] = {}
        self.replications: list[Json] = []
        self.scanners: list[Json] = []
        self.labels: list[Json] = []
        self.times = dict.fromkeys(("creation_time", "update_time"), timestamp(days_ago(400)))
        self.allowlist: Json = {"id": 1, "items": [], **self.times}
        self._ids: dict[str, Iterator[int]] = collections.defaultdict(lambda: itertools.count(1))
        self.add_user(ADMIN, ADMIN_PASSWORD, sysadmin=True, realname="system admin", comment="admin user", email="")
        self.add_user("anonymous", "", deleted=True)

    def is_before(self, minor: int) -> bool:
        """Whether the version is older than 2.`minor`."""
        match = re.match(r"v2\.(\d+)\.", self.version)
        return bool(match and int(match[1]) < minor)

    def _row(self, table: str, **fields: Any) -> Json:
        return {"id": next(self._ids[table]), **self.times, **fields}

    # Accounts

    def add_user(
        self,
        name: str,
        password: str,
        sysadmin: bool = False,
        version: str = "sha256",
        deleted: bool = False,
        **more: Any,
    ) -> Json:
        """`version` is sha1, sha256 or pbkdf2_sha256. A deleted user remains in the database under another name."""
        number = next(self._ids["users"])
        if deleted and name != "anonymous":
            name = f"{name}#{number}"
        row = {"user_id": number, "username": name, "realname": name.title(), "email": f"{name}@example.com"}
        row.update(self.times, sysadmin_flag=sysadmin, admin_role_in_auth=False, deleted=deleted, **more)
        self.users[name] = Credential(row, password, version)
        return row

    def add_group(self, name: str, group_type: int = OIDC_GROUP, **more: Any) -> Json:
        self.groups[name] = {"id": next(self._ids["groups"]), "group_name": name, "group_type": group_type, **more}
        return self.groups[name]

    def add_member(self, project: str, name: str, role: str, group: bool = False) -> Json:
        """`role` is a key of `ROLES`."""
        entity_id = self.groups[name]["id"] if group else self.users[name].row["user_id"]
        row = {"id": next(self._ids["members"]), "project_id": self.projects[project].id, "entity_id": entity_id}
        row.update(entity_name=name, entity_type="g" if group else "u", role_id=ROLES[role], role_name=role)
        self.projects[project].members.append(row)
        return row

    def add_robot(self, project: str, name: str, secret: str, rights: str = "pull", **more: Any) -> Json:
        """Adds `robot$PROJECT+NAME`. See `rules.permission` for `rights`, and `_add_robot` for the options."""
        permissions = [rules.permission("project", project, rights)]
        row = self._add_robot(f"{project}+{name}", secret, "project", permissions, **more)
        self.projects[project].robots.append(row)
        return row

    def add_system_robot(self, name: str, secret: str, rights: dict[str, str], **more: Any) -> Json:
        """Adds `robot$NAME`. The keys of `rights` are projects, `*` for all projects, or `/` for the system."""
        permissions = [rules.permission("system" if key == "/" else "project", key, it) for key, it in rights.items()]
        return self._add_robot(name, secret, "system", permissions, **more)

    def _add_robot(
        self,
        name: str,
        secret: str,
        level: str,
        permissions: list[Json],
        expires: datetime | None = None,
        disabled: bool = False,
        **more: Any,
    ) -> Json:
        row = self._row("robots", name=name, level=level, permissions=permissions, disable=disabled, editable=True)
        row["expires_at"] = int(expires.timestamp()) if expires else -1
        row["duration"] = (expires - days_ago(400)).days if expires else -1
        row.update(creator_type="local", creator_ref=1, **more)
        self.robots[name] = Credential(row, secret)
        return row

    # Projects and their rules

    def add_project(
        self, name: str, public: bool = False, quota: int = -1, proxy: str = "", **metadata: str
    ) -> Project:
        """`proxy` names the registry that the project caches.

        As in Harbor, the creator becomes a member, and a proxy cache gets a retention policy.
        """
        number = next(self._ids["projects"])
        allowlist = {"id": number + 1, "project_id": number, "items": [], **self.times}
        project = Project(number, name, {"public": str(public).lower(), **metadata}, quota, allowlist)
        project.registry_id = self.registries[proxy]["id"] if proxy else 0
        self.projects[name] = self.projects_by_id[number] = project
        self.add_member(name, ADMIN, "projectAdmin")
        if proxy:
            rule = {"id": 1, "priority": 1, "action": "retain", "template": "nDaysSinceLastPull"}
            self.set_retention(name, [{**rule, "params": {"nDaysSinceLastPull": 7}, **rules.selectors("**", "**")}])
        return project

    def delete_project(self, name: str) -> None:
        with self.lock:
            del self.projects_by_id[self.projects.pop(name).id]

    def allow_cves(self, cves: Sequence[str], project: str = "", expires: datetime | None = None) -> None:
        """Sets the system's allowlist, or gives a project its own."""
        allowlist = self.projects[project].allowlist if project else self.allowlist
        allowlist.update(items=[{"cve_id": it} for it in cves], expires_at=expires and int(expires.timestamp()))
        if project:
            self.projects[project].metadata["reuse_sys_cve_allowlist"] = "false"

    def add_immutability(
        self, project: str, repositories: str = "**", tags: str = "**", disabled: bool = False
    ) -> Json:
        """A pattern that starts with `!` excludes."""
        row = {"id": next(self._ids["immutability"]), "action": "immutable", "template": "immutable_template"}
        row.update(rules.selectors(repositories, tags), disabled=disabled)
        self.projects[project].immutability.append(row)
        return row

    def set_retention(self, project: str, retained: Sequence[Json], cron: str = "0 0 0 * * *") -> Json:
        """Takes results of `rules.retain`. A policy with an empty `cron` has no schedule."""
        number = next(self._ids["retentions"])
        row = {"id": number, "algorithm": "or", "rules": list(retained)}
        row["scope"] = {"level": "project", "ref": self.projects[project].id}
        row["trigger"] = {"kind": "Schedule", "settings": {"cron": cron}}
        self.projects[project].metadata["retention_id"] = str(number)
        self.retentions[number] = row
        return row

    def add_webhook(
        self,
        project: str,
        name: str,
        address: str,
        events: Sequence[str] = ("PUSH_ARTIFACT",),
        enabled: bool = True,
        **target: Any,
    ) -> Json:
        """`target` may have `type` (http or slack), `auth_header`, `payload_format` and `skip_cert_verify`."""
        defaults = {"type": "http", "payload_format": "Default"} if target.get("type") != "slack" else {}
        row = self._row("webhooks", name=name, project_id=self.projects[project].id, enabled=enabled)
        row.update(event_types=list(events), targets=[{"address": address, **defaults, **target}])
        self.projects[project].webhooks.append(row)
        return row

    def add_label(self, name: str, project: str = "") -> Json:
        row = self._row("labels", name=name, scope="p" if project else "g")
        row["project_id"] = self.projects[project].id if project else 0
        (self.projects[project].labels if project else self.labels).append(row)
        return row

    # Other systems. The mock never contacts them.

    def add_registry(self, name: str, url: str, kind: str = "docker-registry", username: str = "", **more: Any) -> Json:
        credential = {"type": "basic", "access_key": username, "access_secret": "*****"} if username else {}
        row = self._row("registries", name=name, url=url, type=kind, credential=credential, status="healthy", **more)
        self.registries[name] = row
        return row

    def add_replication(
        self,
        name: str,
        source: str = "",
        destination: str = "",
        repositories: str = "",
        tags: str = "",
        trigger: str = "manual",
        cron: str = "",
        **more: Any,
    ) -> Json:
        """Give a `source` registry to pull, or a `destination` to push. `trigger` may be event_based or scheduled."""
        local = {"id": 0, "name": "Local", "type": "harbor", "url": "http://core:8080", "status": "healthy"}
        local.update(insecure=True, credential={"type": "secret", "access_secret": "*****"})
        local.update(dict.fromkeys(self.times, "0001-01-01T00:00:00.000Z"))
        filters = [{"type": "name", "value": repositories}] if repositories else []
        if tags:
            decoration = "excludes" if tags.startswith("!") else "matches"
            filters.append({"type": "tag", "decoration": decoration, "value": tags.removeprefix("!")})
        row = self._row("replications", name=name, filters=filters or None, enabled=True, override=True)
        row["src_registry"] = self.registries[source] if source else local
        row["dest_registry"] = self.registries[destination] if destination else local
        row["trigger"] = {"type": trigger, "trigger_settings": {"cron": cron} if cron else {}}
        row.update(dest_namespace_replace_count=-1, speed=0, copy_by_chunk=False, single_active_replication=False)
        row.update(more)
        self.replications.append(row)
        return row

    def add_scanner(self, name: str = "Trivy", url: str = "http://trivy-adapter:8080") -> Json:
        """Without a scanner, the vulnerability gate passes unscanned images."""
        row = {"uuid": f"00000000-0000-0000-0000-{next(self._ids['scanners']):012}", "name": name, "url": url}
        row.update(description="", auth="", access_credential="", disabled=False, is_default=not self.scanners)
        row.update(skip_certVerify=False, use_internal_addr=False)
        row.update(dict.fromkeys(("create_time", "update_time"), self.times["update_time"]))
        self.scanners.append(row)
        return row

    # Content

    def repository(self, name: str) -> Repository:
        """Returns a repository such as "shop/web", and creates it if needed."""
        repositories = self.projects[name.partition("/")[0]].repositories
        if name not in repositories:
            repositories[name] = Repository(next(self._ids["repositories"]), name, now(), self._ids["artifacts"])
        return repositories[name]

    def push(
        self,
        name: str,
        manifest: Manifest | None = None,
        *,
        pushed: datetime | None = None,
        pulled: datetime | None = None,
        severity: str = "",
    ) -> Manifest:
        """Pushes to "shop/web:1.0", or without a tag to "shop/web". The default manifest is a new image."""
        path, _, tag = name.partition(":")
        with self.lock:
            manifest = manifest or artifacts.image(f"{name} {next(self._ids['images'])}")
            repository, pushed = self.repository(path), pushed or now()
            artifact = repository.add(manifest, pushed)
            artifact.severity = severity or artifact.severity
            artifact.pulled = max(artifact.pulled, pulled or artifact.pulled)
            if tag:
                stored = repository.tag(tag, artifact, pushed)
                stored.pulled = pulled or stored.pulled
            return manifest

    def attach(self, repository: str, subject: Manifest, artifact_type: str = artifacts.SPDX, **times: Any) -> Manifest:
        return self.push(repository, artifacts.attachment(subject, artifact_type), **times)

    def sign(self, repository: str, subject: Manifest, **times: Any) -> Manifest:
        """Pushes a cosign signature under its tag. For the referrer form, attach a `COSIGN_BUNDLE`."""
        return self.push(
            f"{repository}:{artifacts.signature_tag(subject)}", artifacts.tagged_signature(subject), **times
        )

    def artifact(self, name: str) -> Artifact:
        """Looks up "shop/web:1.0" or "shop/web@sha256:…"."""
        path, reference = split(name)
        artifact = self.repository(path).find(reference)
        assert artifact, f"the mock has no {name}"
        return artifact

    def delete(self, name: str) -> None:
        """Deletes the tag "shop/web:1.0", the artifact "shop/web@sha256:…" or the repository "shop/web"."""
        path, reference = split(name)
        with self.lock:
            if reference:
                self.repository(path).delete(reference)
            else:
                del self.projects[path.partition("/")[0]].repositories[path]

    def repositories(self) -> list[Repository]:
        return [it for project in self.projects.values() for it in project.repositories.values()]

    def pull_times(self) -> dict[str, datetime]:
        """Returns the pull time of every tag and artifact, to compare before and after a copy."""
        tags = {f"{it.name}:{name}": tag.pulled for it in self.repositories() for name, tag in it.tags.items()}
        return tags | {
            f"{it.name}@{key}": one.pulled for it in self.repositories() for key, one in it.artifacts.items()
        }


def split(name: str) -> tuple[str, str]:
    path, _, reference = name.partition("@" if "@" in name else ":")
    return path, reference
