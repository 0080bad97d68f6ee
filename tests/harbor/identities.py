"""Who sent a request, and what Harbor permits them."""

from __future__ import annotations

import base64
import time
from dataclasses import dataclass, field

from artifacts import Json
from messages import Request
from state import Project, State

ROLE_NAMES_BY_RESOURCE = {
    "robot": {"projectAdmin", "maintainer", "developer", "guest"},
    "member": {"projectAdmin", "maintainer", "developer", "guest"},
    "label": {"projectAdmin", "maintainer", "developer", "guest"},
    "tag-retention": {"projectAdmin", "maintainer", "developer"},
    "immutable-tag": {"projectAdmin", "maintainer"},
    "notification-policy": {"projectAdmin", "maintainer"},
    "preheat-policy": {"projectAdmin"},
}
PUBLIC_RESOURCES = {"project", "repository", "artifact", "tag", "accessory", "label"}


@dataclass
class Identity:
    """A user, a robot, or neither."""

    user: Json = field(default_factory=dict)
    robot: Json = field(default_factory=dict)

    @property
    def is_anonymous(self) -> bool:
        return not self.user and not self.robot

    @property
    def is_admin(self) -> bool:
        return self.user.get("sysadmin_flag", False)

    def membership(self, project: Project) -> Json:
        own = ("u", self.user.get("user_id"))
        return next((it for it in project.members if (it["entity_type"], it["entity_id"]) == own), {})

    def sees(self, project: Project) -> bool:
        namespaces = {it["namespace"] for it in self.robot.get("permissions", [])}
        is_granted = self.membership(project) or namespaces & {"*", project.name}
        return bool(self.can("list", "project") or project.is_on("public") or is_granted)

    def can(self, action: str, resource: str, project: Project | None = None) -> bool:
        """Decides on a read or a pull. Without a project, the resource belongs to the system."""
        if self.is_admin or (project and project.is_on("public") and resource in PUBLIC_RESOURCES):
            return True
        if project and (role := self.membership(project).get("role_name")):
            return role in ROLE_NAMES_BY_RESOURCE.get(resource, {role})
        namespaces = ("*", project.name) if project else ("/",)
        granted = [
            it for one in self.robot.get("permissions", []) if one["namespace"] in namespaces for it in one["access"]
        ]
        # The right to push includes the right to pull.
        actions = ("pull", "push") if action == "pull" else (action,)
        return any(it["resource"] == resource and it["action"] in actions for it in granted)


def identify(state: State, request: Request) -> Identity:
    """Checks Basic credentials. Harbor treats wrong ones as none, so a public listing still succeeds."""
    scheme, _, encoded = request.headers.get("authorization", "").partition(" ")
    if scheme != "Basic":
        return Identity()
    name, _, secret = base64.b64decode(encoded).decode().partition(":")
    prefix = state.configuration["robot_name_prefix"]
    if name.startswith(prefix) and (robot := state.robots.get(name.removeprefix(prefix))):
        is_expired = 0 <= robot.row["expires_at"] <= time.time()
        if secret == robot.secret and not robot.row["disable"] and not is_expired:
            return Identity(robot=robot.row)
    if (user := state.users.get(name)) and secret == user.secret and not user.row["deleted"]:
        return Identity(user=user.row)
    return Identity()
