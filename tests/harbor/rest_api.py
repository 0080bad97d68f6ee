"""The GET calls of Harbor's /api/v2.0."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from operator import attrgetter, itemgetter
from typing import Any
from urllib.parse import unquote

import views
from artifacts import Json
from identities import identify
from messages import Refusal, Request, Response, json_response
from paging import keywords, page
from repositories import Artifact, Repository, now, timestamp
from state import Project, State

PREFIX = "/api/v2.0"
CHARTS = re.compile("/api/chartrepo/([^/]+)/charts")
PROJECT = "/projects/{project_name_or_id}"
REPOSITORY = "/projects/{project_name}/repositories/{repository_name}"
# The handler of each path. Paths are spelled as in Harbor's OpenAPI description.
ROUTES: dict[str, Callable[..., Response]] = {}
PATTERNS: dict[str, re.Pattern[str]] = {}
ARTIFACT_COLUMNS: dict[str, Callable[[Artifact], Any]] = {
    "id": attrgetter("id"),
    "digest": attrgetter("manifest.digest"),
    "push_time": lambda it: timestamp(it.pushed),
    "pull_time": lambda it: timestamp(it.pulled),
}


def route(path: str) -> Callable[[Callable[..., Response]], Callable[..., Response]]:
    def register(handler: Callable[..., Response]) -> Callable[..., Response]:
        ROUTES[path], PATTERNS[path] = handler, re.compile(PREFIX + re.sub(r"{\w+}", "([^/]+)", path))
        return handler

    return register


def respond(state: State, request: Request) -> Response:
    # A proxy in front of Harbor may decode the path, so slashes in a repository name must be encoded twice.
    path = unquote(request.path)
    if (match := CHARTS.fullmatch(path)) and state.is_before(8):
        return charts(Call(state, request), match[1])
    for template, pattern in PATTERNS.items():
        if match := pattern.fullmatch(path):
            return ROUTES[template](Call(state, request), *map(unquote, match.groups()))
    raise Refusal(404, f"path {path} was not found")


class Call:
    def __init__(self, state: State, request: Request) -> None:
        self.state, self.request, self.identity = state, request, identify(state, request)

    def check(self, is_permitted: bool) -> None:
        if not is_permitted:
            raise Refusal(401, "unauthorized") if self.identity.is_anonymous else Refusal(403, "forbidden")

    def require(self, resource: str, action: str = "list") -> None:
        self.check(self.identity.can(action, resource))

    def project(self, key: str, resource: str, action: str = "list", may_be_id: bool = True) -> Project:
        """A name that consists of digits is read as an ID, unless the header X-Is-Resource-Name is true."""
        is_id = may_be_id and key.isdigit() and self.request.headers.get("x-is-resource-name") != "true"
        project = self.state.projects_by_id.get(int(key)) if is_id else self.state.projects.get(key)
        if not project:
            self.check(self.identity.is_admin)
            raise Refusal(404, f"project {key} not found")
        self.check(self.identity.can(action, resource, project))
        return project

    def artifact(self, project: str, name: str, reference: str, resource: str) -> tuple[Project, Repository, Artifact]:
        owner = self.project(project, resource, "read" if resource == "artifact" else "list", may_be_id=False)
        repository = owner.repositories.get(f"{project}/{name}")
        if not repository or not (artifact := repository.find(reference)):
            raise Refusal(404, f"artifact {project}/{name}:{reference} not found")
        return owner, repository, artifact

    def rows(
        self, rows: Iterable[Json], columns: str, sort: str, render: Callable[[Json], Json] = views.compact
    ) -> Response:
        return page(self.request, rows, render, {key: itemgetter(key) for key in columns.split()}, sort)


# The system


@route("/systeminfo")
def system_info(call: Call) -> Response:
    info = {"auth_mode": call.state.configuration["auth_mode"], "banner_message": "", "oidc_provider_name": ""}
    info.update(primary_auth_mode=False, self_registration=False)
    if not call.identity.is_anonymous:
        url = call.state.external_url or f"http://{call.request.headers['host']}"
        info.update(harbor_version=call.state.version, registry_url=url.partition("://")[2], external_url=url)
        info.update(current_time=timestamp(now()), has_ca_root=False, notification_enable=True, read_only=False)
        info.update(project_creation_restriction="everyone", registry_storage_provider_name="filesystem")
        if call.state.is_before(8):
            info.update(with_chartmuseum=True, with_notary=True)
    return json_response(info)


@route("/configurations")
def configurations(call: Call) -> Response:
    call.require("configuration", "read")
    values = {"project_creation_restriction": "everyone", "read_only": False, "self_registration": False}
    values.update(robot_token_duration=30, token_expiration=30, notification_enable=True, quota_per_project_enable=True)
    values.update(storage_per_project=-1, **call.state.configuration)
    return json_response({key: {"editable": True, "value": value} for key, value in values.items()})


@route("/system/CVEAllowlist")
def allowlist(call: Call) -> Response:
    call.check(not call.identity.is_anonymous)
    return json_response(views.compact(call.state.allowlist))


@route("/users")
def users(call: Call) -> Response:
    call.require("user")
    # The built-in administrator is not listed.
    rows = (it.row for it in call.state.users.values() if not it.row["deleted"] and it.row["user_id"] != 1)
    return call.rows(rows, "user_id username email creation_time", "username")


@route("/users/current")
def current_user(call: Call) -> Response:
    call.check(not call.identity.is_anonymous)
    if not call.identity.user:
        raise Refusal(412, "get current user not available for security context: robot", "PRECONDITION")
    return json_response(views.compact(call.identity.user))


@route("/users/{user_id}")
def user(call: Call, key: str) -> Response:
    call.require("user", "read")
    for it in call.state.users.values():
        if str(it.row["user_id"]) == key and not it.row["deleted"]:
            return json_response(views.compact(it.row))
    raise Refusal(404, f"user {key} not found")


@route("/usergroups")
def groups(call: Call) -> Response:
    call.require("user-group")
    return call.rows(call.state.groups.values(), "", "")


@route("/ldap/groups/search")
def ldap_groups(call: Call) -> Response:
    """Follows Harbor's `SearchLdapGroup`, for a directory that has every group."""
    call.require("ldap-user")
    name = call.request.query["groupdn"]
    if name in call.state.filtered_groups:
        raise Refusal(404, f"group name:, group DN:{name}")
    return json_response([{"group_name": name.partition(",")[0].partition("=")[2], "ldap_group_dn": name}])


@route("/robots")
def robots(call: Call) -> Response:
    call.check(not call.identity.is_anonymous)
    terms = keywords(call.request)
    if terms.get("Level", "system") == "system":
        call.require("robot")
        rows = [it.row for it in call.state.robots.values() if it.row["level"] == "system"]
    elif terms["Level"] == "project" and terms.get("ProjectID", "").isdigit():
        owner = call.state.projects_by_id.get(int(terms["ProjectID"]))
        call.check(call.identity.can("list", "robot", owner) if owner else call.identity.is_admin)
        rows = owner.robots if owner else []
    else:
        raise Refusal(400, "Level must be system, or project with a ProjectID")
    return call.rows(rows, "id name creation_time", "name", lambda it: views.robot(call.state, it))


@route("/quotas")
def quotas(call: Call) -> Response:
    call.require("quota")
    wanted = call.request.query.get("reference_id")
    rows = [it for it in reversed(call.state.projects.values()) if wanted in (None, str(it.id))]
    return page(call.request, rows, lambda it: views.quota(call.state, it))


@route("/registries")
def registries(call: Call) -> Response:
    call.require("registry")
    return call.rows(call.state.registries.values(), "id name", "name")


@route("/replication/policies")
def replications(call: Call) -> Response:
    call.require("replication-policy")
    return call.rows(call.state.replications, "id name", "-id")


@route("/scanners")
def scanners(call: Call) -> Response:
    call.require("scanner")
    return call.rows(call.state.scanners, "name", "", dict)


@route("/labels")
def labels(call: Call) -> Response:
    query = call.request.query
    if query.get("scope") == "p" and "project_id" in query:
        return call.rows(call.project(query["project_id"], "label").labels, "id name", "-id")
    if query.get("scope") != "g":
        raise Refusal(400, "scope must be g, or p with a project_id")
    return call.rows(call.state.labels, "id name", "-id")


# Projects


@route("/projects")
def projects(call: Call) -> Response:
    part = call.request.query.get("name", "")
    rows = [it for it in call.state.projects.values() if part in it.name and call.identity.sees(it)]
    columns = {"project_id": attrgetter("id"), "name": attrgetter("name"), "creation_time": attrgetter("id")}
    return page(call.request, rows, lambda it: views.project(call.state, it, call.identity), columns, "name")


@route(PROJECT)
def project(call: Call, key: str) -> Response:
    return json_response(views.project(call.state, call.project(key, "project", "read"), call.identity))


@route(PROJECT + "/members")
def members(call: Call, key: str) -> Response:
    return call.rows(sorted(call.project(key, "member").members, key=itemgetter("entity_name")), "", "")


@route(PROJECT + "/immutabletagrules")
def immutability(call: Call, key: str) -> Response:
    return call.rows(call.project(key, "immutable-tag").immutability, "id", "id")


@route(PROJECT + "/webhook/policies")
def webhooks(call: Call, key: str) -> Response:
    return call.rows(call.project(key, "notification-policy").webhooks, "id name", "-id", views.webhook)


@route("/projects/{project_name}/preheat/policies")
def preheat_policies(call: Call, name: str) -> Response:
    return call.rows(call.project(name, "preheat-policy", may_be_id=False).preheat_policies, "id name", "-id", dict)


@route("/retentions/{id}")
def retention(call: Call, key: str) -> Response:
    if not key.isdigit() or not (policy := call.state.retentions.get(int(key))):
        raise Refusal(500, "internal server error", "UNKNOWN")
    call.check(call.identity.can("read", "tag-retention", call.state.projects_by_id.get(policy["scope"]["ref"])))
    return json_response(views.compact(policy))


# Content


def charts(call: Call, name: str) -> Response:
    """See `ChartInfo` in chartserver/chart_operator.go of 2.5. The list has no pages."""
    rows = call.project(name, "repository", may_be_id=False).charts.items()
    return json_response([{"name": chart, "total_versions": count, "latest_version": "1.0.0"} for chart, count in rows])


def repository_page(call: Call, rows: Iterable[Repository]) -> Response:
    def render(row: Repository) -> Json:
        return views.repository(call.state.projects[row.name.partition("/")[0]], row)

    # The API calls the ID `id`, but its sort key is `repository_id`.
    columns = {"repository_id": attrgetter("id"), "name": attrgetter("name"), "creation_time": attrgetter("id")}
    return page(call.request, rows, render, columns, "-repository_id")


@route("/repositories")
def all_repositories(call: Call) -> Response:
    owners = (it for it in call.state.projects.values() if call.identity.sees(it))
    return repository_page(call, (row for it in owners for row in it.repositories.values()))


@route("/projects/{project_name}/repositories")
def repositories(call: Call, name: str) -> Response:
    return repository_page(call, call.project(name, "repository", may_be_id=False).repositories.values())


@route(REPOSITORY)
def repository(call: Call, project: str, name: str) -> Response:
    owner = call.project(project, "repository", "read", may_be_id=False)
    if not (row := owner.repositories.get(f"{project}/{name}")):
        raise Refusal(404, f"repository {project}/{name} not found")
    return json_response(views.repository(owner, row))


@route(REPOSITORY + "/artifacts")
def artifacts(call: Call, project: str, name: str) -> Response:
    owner = call.project(project, "artifact", may_be_id=False)
    terms, query = keywords(call.request), call.request.query
    # An unknown repository has an empty list.
    if not (parent := owner.repositories.get(f"{project}/{name}")):
        return call.rows([], "", "")
    # Until 2.6, `List` in controller/artifact/controller.go drops the accessories from a finished page.
    rows = parent.listed(with_platforms=terms.get("base") == "*", with_accessories=call.state.is_before(6))
    if wanted := terms.get("tags"):
        rows = [it for it in rows if {"*": it.tags, "nil": not it.tags}.get(wanted, wanted in it.tags)]
    return page(
        call.request,
        rows,
        lambda it: views.artifact(owner, parent, it, query),
        ARTIFACT_COLUMNS,
        "-push_time -id",
        lambda it: not it.subject,
        counts_hidden=call.state.version.startswith("v2.5.0"),
    )


@route(REPOSITORY + "/artifacts/{reference}")
def artifact(call: Call, project: str, name: str, reference: str) -> Response:
    return json_response(views.artifact(*call.artifact(project, name, reference, "artifact"), call.request.query))


@route(REPOSITORY + "/artifacts/{reference}/tags")
def tags(call: Call, project: str, name: str, reference: str) -> Response:
    _, parent, row = call.artifact(project, name, reference, "tag")
    return call.rows((views.tag(parent, it) for it in row.tags.values()), "id name push_time", "-push_time -id")


@route(REPOSITORY + "/artifacts/{reference}/accessories")
def accessories(call: Call, project: str, name: str, reference: str) -> Response:
    _, parent, row = call.artifact(project, name, reference, "accessory")
    return call.rows((views.accessory(parent, it) for it in parent.accessories(row.manifest.digest)), "id type", "id")
