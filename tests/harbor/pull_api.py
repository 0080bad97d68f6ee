"""Harbor's token service, the read side of /v2, and its pull gate."""

from __future__ import annotations

import re
import secrets
from urllib.parse import parse_qs, unquote

from content import CONFIG, INDEX
from identities import identify
from messages import Refusal, Request, Response, json_response
from paging import number
from repositories import Artifact, Repository, now, timestamp
from state import Project, State

# A manifest GET with exactly this user agent does not count as a pull.
REPLICATION_AGENT = "harbor-registry-client"
SERVICE = "harbor-registry"
SEVERITIES = ["none", "unknown", "negligible", "low", "medium", "high", "critical"]
PATH = re.compile(r"/v2/(.+)/(manifests|blobs|referrers|tags)/([^/]+)")


class PullApi:
    def __init__(self, state: State) -> None:
        self.state = state
        # The repositories that each token may pull from.
        self.tokens: dict[str, set[str]] = {}

    def issue_token(self, request: Request) -> Response:
        """With a scope, wrong credentials still get a token. It has the rights of an anonymous client."""
        identity = identify(self.state, request)
        scopes = " ".join(parse_qs(request.target.partition("?")[2]).get("scope", [])).split()
        if request.query.get("service") != SERVICE:
            return Response(400, b"Unable to handle service")
        if identity.is_anonymous and not scopes:
            return Response(401)
        token = secrets.token_hex(16)
        self.tokens[token] = set()
        for kind, name, actions in (it.split(":", 2) for it in scopes if it.count(":") >= 2):
            project = self.state.projects.get(name.partition("/")[0])
            if kind == "repository" and "pull" in actions and project and identity.can("pull", "repository", project):
                self.tokens[token].add(name)
        return json_response({"token": token, "access_token": "", "expires_in": 1800, "issued_at": timestamp(now())})

    def respond(self, request: Request) -> Response:
        path = unquote(request.path)
        if path in ("/v2", "/v2/"):
            if self._token(request) is None and identify(self.state, request).is_anonymous:
                raise challenge(self.state, request)
            return json_response({})
        if path == "/v2/_catalog":
            if not identify(self.state, request).can("read", "catalog"):
                raise challenge(self.state, request)
            return listing(request, "repositories", [it.name for it in self.state.repositories() if it.artifacts])
        if not (match := PATH.fullmatch(path)):
            raise challenge(self.state, request)
        name, kind, reference = match.groups()
        project = self._authorize(request, name)
        if not (repository := project.repositories.get(name)):
            if kind in ("tags", "manifests"):
                raise Refusal(404, f"repository {name} not found")
            repository = Repository(0, name, now(), iter(()))
        if kind == "tags":
            return listing(request, "tags", [*repository.tags, *repository.upstream_tags], name=name)
        if kind == "blobs":
            return blob(request, repository, reference)
        if kind == "referrers":
            return referrers(request, repository, reference)
        return self._manifest(request, project, repository, reference)

    def _token(self, request: Request) -> set[str] | None:
        return self.tokens.get(request.headers.get("authorization", "").removeprefix("Bearer "))

    def _authorize(self, request: Request, name: str) -> Project:
        project = self.state.projects.get(name.partition("/")[0])
        if "authorization" not in request.headers:
            raise challenge(self.state, request, name)
        if not project:
            raise Refusal(401, f"project of {name} not found", headers={"Www-Authenticate": ""})
        token = self._token(request)
        if not (identify(self.state, request).can("pull", "repository", project) if token is None else name in token):
            raise challenge(self.state, request, name)
        return project

    def _manifest(self, request: Request, project: Project, repository: Repository, reference: str) -> Response:
        if not (artifact := repository.find(reference)):
            raise Refusal(404, f"artifact {repository.name}:{reference} not found")
        if reason := self._violation(project, repository, artifact):
            raise Refusal(412, reason)
        if artifact.manifest.media_type not in request.headers.get("accept", ""):
            raise Refusal(404, "the Accept header lacks the manifest's media type", "MANIFEST_UNKNOWN")
        if request.method == "GET" and request.agent != REPLICATION_AGENT:
            artifact.pulled = now()
            repository.pull_count += 1
            if reference in repository.tags:
                repository.tags[reference].pulled = artifact.pulled
        manifest = artifact.manifest
        headers = {"Content-Type": manifest.media_type, "Docker-Content-Digest": manifest.digest}
        return Response(200, manifest.body, {**headers, "Etag": f'"{manifest.digest}"'})

    def _violation(self, project: Project, repository: Repository, artifact: Artifact) -> str:
        """Only signatures are exempt. An SBOM and each platform of a signed index need their own signature."""
        if artifact.accessory_type.startswith("signature."):
            return ""
        attached = {it.accessory_type for it in repository.accessories(artifact.manifest.digest)}
        for key, signer in (("enable_content_trust_cosign", "cosign"), ("enable_content_trust", "notation")):
            if project.is_on(key) and f"signature.{signer}" not in attached:
                return f"The image is not signed by {signer}."
        if not project.is_on("prevent_vul"):
            return ""
        threshold = project.metadata.get("severity", "none")
        policy = f"cannot be pulled due to configured policy (severity {threshold} or higher)"
        if not artifact.severity:
            is_scannable = (
                self.state.scanners and not artifact.subject and artifact.manifest.config_type in (CONFIG, INDEX)
            )
            return f"current image without vulnerability scanning {policy}" if is_scannable else ""
        rank = SEVERITIES.index(artifact.severity.lower())
        is_blocked = rank >= max(SEVERITIES.index(threshold), 1) and not artifact.manifest.children
        return f"current image with 1 vulnerability {policy}" if is_blocked else ""


def challenge(state: State, request: Request, name: str = "") -> Refusal:
    """A request with any credentials, even an expired token, gets a Basic challenge."""
    value = 'Basic realm="harbor"'
    if "authorization" not in request.headers and request.path != "/v2/_catalog":
        # Harbor's `tokenSvcURL` follows the Host header from 2.14.
        is_external = state.external_url and state.is_before(14)
        origin = state.external_url if is_external else f"http://{request.headers['host']}"
        value = f'Bearer realm="{origin}/service/token",service="{SERVICE}"'
        value += f',scope="repository:{name}:pull"' if name else ""
    message = f"unauthorized to access repository: {name}, action: pull" if name else "unauthorized"
    return Refusal(401, message, headers={"Www-Authenticate": value})


def listing(request: Request, key: str, names: list[str], **more: str) -> Response:
    last = request.query.get("last", "")
    names = sorted({name for name in names if name > last})
    count = number(request, "n", len(names))
    headers = (
        {"Link": f'<{request.path}?last={names[count - 1]}&n={count}>; rel="next"'} if 0 < count < len(names) else {}
    )
    return json_response({**more, key: names[:count]}, headers)


def blob(request: Request, repository: Repository, digest: str) -> Response:
    if (data := repository.blobs.get(digest)) is None:
        raise Refusal(404, "blob unknown to registry", "BLOB_UNKNOWN")
    headers = {"Content-Type": "application/octet-stream", "Docker-Content-Digest": digest, "Accept-Ranges": "bytes"}
    if wanted := re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers.get("range", "")):
        first, last = int(wanted[1]), min(int(wanted[2] or len(data)), len(data) - 1)
        if first > last:
            return Response(416, b"", {"Content-Range": f"bytes */{len(data)}"})
        return Response(206, data[first : last + 1], {**headers, "Content-Range": f"bytes {first}-{last}/{len(data)}"})
    return Response(200, data, headers)


def referrers(request: Request, repository: Repository, digest: str) -> Response:
    """Lists every accessory, including tagged cosign signatures, which have no `subject` field."""
    wanted = request.query.get("artifactType")
    manifests = [it.manifest for it in repository.accessories(digest) if wanted in (None, it.manifest.artifact_type)]
    entries = [{**it.descriptor, "artifactType": it.artifact_type} for it in manifests]
    headers = {"Content-Type": INDEX, **({"OCI-Filters-Applied": "artifactType"} if wanted else {})}
    return json_response({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries}, headers)
