"""Renders the state as the objects of Harbor's API."""

from __future__ import annotations

from typing import Any

from artifacts import CHART, HARBOR_SBOM, Json
from content import CONFIG, INDEX
from identities import Identity
from repositories import Artifact, Repository, Tag, timestamp
from state import Project, State

# Harbor omits other fields if they are false, zero or empty.
ALWAYS_PRESENT = {"sysadmin_flag", "admin_role_in_auth", "disable", "editable", "repo_count", "artifact_count"}
ALWAYS_PRESENT |= {"pull_count", "immutable", "speed", "copy_by_chunk", "single_active_replication", "id", "cron"}
ALWAYS_PRESENT |= {"dest_namespace_replace_count"}
NULLABLE_LISTS = {"tags", "references", "labels", "accessories", "filters", "urls", "current_user_role_ids"}
TYPES = {CONFIG: "IMAGE", INDEX: "IMAGE", CHART: "CHART", HARBOR_SBOM: "SBOM"}
REPORT = "application/vnd.security.vulnerability.report; version=1.1"
# Harbor escapes a repository's description when it stores it, and returns it that way.
HTML_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})
ICON = "sha256:" + "0" * 64


def compact(value: Any) -> Any:
    if isinstance(value, list):
        return [compact(it) for it in value]
    if not isinstance(value, dict):
        return value
    kept = ALWAYS_PRESENT | NULLABLE_LISTS
    return {key: compact(it) for key, it in value.items() if it or it in ([], {}) or key in kept}


def project(state: State, row: Project, identity: Identity) -> Json:
    role = identity.membership(row).get("role_id", 0)
    view = {"project_id": row.id, "name": row.name, "owner_id": 1, "owner_name": "admin", **state.times}
    view.update(metadata=row.metadata, cve_allowlist=row.allowlist, registry_id=row.registry_id)
    view.update(
        repo_count=len(row.repositories), current_user_role_id=role, current_user_role_ids=[role] if role else None
    )
    return compact(view)


def quota(state: State, row: Project) -> Json:
    used = sum(len(blob) for it in row.repositories.values() for blob in it.blobs.values())
    reference = {"id": row.id, "name": row.name, "owner_name": ""}
    return {"id": row.id, "ref": reference, "hard": {"storage": row.quota}, "used": {"storage": used}, **state.times}


def robot(state: State, row: Json) -> Json:
    return compact({**row, "name": state.configuration["robot_name_prefix"] + row["name"]})


def webhook(row: Json) -> Json:
    return {**compact(row), "enabled": row["enabled"]}


def repository(owner: Project, row: Repository) -> Json:
    view = {
        "id": row.id,
        "project_id": owner.id,
        "name": row.name,
        "description": row.description.translate(HTML_ESCAPES),
    }
    view.update(artifact_count=len(row.listed()), pull_count=row.pull_count)
    return compact({**view, "creation_time": timestamp(row.created), "update_time": timestamp(row.created)})


def tag(parent: Repository, row: Tag) -> Json:
    view = {"id": row.id, "name": row.name, "repository_id": parent.id, "artifact_id": parent.artifacts[row.digest].id}
    return {**view, "immutable": False, "push_time": timestamp(row.pushed), "pull_time": timestamp(row.pulled)}


def accessory(parent: Repository, row: Artifact) -> Json:
    view = {"id": row.id, "artifact_id": row.id, "digest": row.manifest.digest, "size": row.manifest.size}
    view.update(subject_artifact_digest=row.subject, subject_artifact_repo=parent.name, type=row.accessory_type)
    if subject := parent.artifacts.get(row.subject):
        view["subject_artifact_id"] = subject.id
    return {**view, "icon": ICON, "creation_time": timestamp(row.pushed)}


def artifact(owner: Project, parent: Repository, row: Artifact, query: dict[str, str]) -> Json:
    manifest = row.manifest
    view = {"id": row.id, "project_id": owner.id, "repository_id": parent.id, "repository_name": parent.name}
    view.update(
        digest=manifest.digest, size=manifest.size, icon=ICON, type=TYPES.get(manifest.artifact_type, "UNKNOWN")
    )
    view.update(manifest_media_type=manifest.media_type, media_type=manifest.config_type)
    view.update(push_time=timestamp(row.pushed), pull_time=timestamp(row.pulled))
    view.update(dict.fromkeys(("tags", "labels", "accessories", "references")))
    if query.get("with_tag") != "false":
        tags = sorted(row.tags.values(), key=lambda it: (it.pushed, it.id), reverse=True)
        view["tags"] = [tag(parent, it) for it in tags] or None
    if query.get("with_label") == "true":
        view["labels"] = compact(row.labels) or None
    if query.get("with_accessory") == "true":
        view["accessories"] = [accessory(parent, it) for it in parent.accessories(manifest.digest)] or None
    if query.get("with_scan_overview") == "true" and row.severity:
        view["scan_overview"] = {REPORT: {"scan_status": "Success", "severity": row.severity, "complete_percent": 100}}
    if manifest.children:
        view["references"] = [reference(parent, row, it) for it in manifest.fields["manifests"]]
    else:
        view["artifact_type"] = manifest.artifact_type
    return view


def reference(parent: Repository, index: Artifact, entry: Json) -> Json:
    view = {"parent_id": index.id, "child_id": parent.artifacts[entry["digest"]].id, "child_digest": entry["digest"]}
    return compact({**view, "platform": entry.get("platform"), "annotations": entry.get("annotations"), "urls": None})
