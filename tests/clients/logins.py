"""Each client over TLS: refused without credentials, then logs in, pushes and pulls."""

import json
from collections.abc import Callable
from pathlib import Path

import content
import credentials
from credentials import PASSWORD, USER
from kit.nodes import Node
from scenarios import containerd, docker, podman
from stage import Stage


class SecureRegistry(Node):
    """A registry with one of `credentials.MODES`, and by default with TLS."""

    def __init__(self, binary: Path, folder: Path, mode: str, has_tls: bool = True) -> None:
        super().__init__(folder, binary=binary)
        self.mode = mode
        self.settings = credentials.auth_settings(folder, mode)
        self.headers["Authorization"] = credentials.BASIC
        if has_tls:
            self.settings = credentials.tls_settings(folder) + self.settings
            self.ca = credentials.certificate(folder)
            self.client_variables = {"SSL_CERT_FILE": str(self.ca)}


def refused(stage: Stage, *command: str, stdin: str | None = None) -> None:
    ran = stage.run(*command, fails=True, stdin=stdin)
    stage.expect_in("statuses", 401, [request.status for request in ran.requests])


def log_in(stage: Stage, *program: str, validates: bool = True) -> None:
    command = (*program, "login", "--username", USER, "--password-stdin", stage.address)
    if validates:
        refused(stage, *command, stdin="wrong")
    stage.run(*command, stdin=PASSWORD)


def pull_anonymously(stage: Stage, *command: str) -> None:
    """Only access rules allow anonymous pulls from `public/`."""
    if stage.registry.mode == "access":
        stage.run(*command)
    else:
        refused(stage, *command)


def prepare(stage: Stage) -> tuple[str, str]:
    """Creates the image layout `layout`. Returns the name to push it to, and its digest."""
    layout = stage.layout("layout")
    return f"{stage.address}/public/app:1", layout.tag(layout.image([content.random_layer(1, 1 << 20)]), "1")


def use_engine(stage: Stage, engine: tuple[str, ...]) -> None:
    public, private = f"{stage.address}/public/app:1", f"{stage.address}/team/app:1"
    (stage.folder / "root.tar").write_bytes(content.tar({"data": content.random_bytes(1, 1 << 20)}))
    stage.run(*engine, "import", "root.tar", public)
    stage.run(*engine, "tag", public, private)
    refused(stage, *engine, "push", public)
    log_in(stage, *engine)
    stage.run(*engine, "push", public)
    stage.expect("layers mounted", stage.run(*engine, "push", private).mounts(), 1)
    stage.run(*engine, "rmi", public, private)
    stage.run(*engine, "pull", private)
    stage.expect_in("pulled", stage.digest("team/app", "1"), stage.run(*engine, "inspect", private).stdout)
    stage.run(*engine, "rmi", private)
    stage.run(*engine, "logout", stage.address)
    refused(stage, *engine, "pull", private)
    pull_anonymously(stage, *engine, "pull", public)


def use_skopeo(stage: Stage) -> None:
    stage.accept_unsigned()
    image, digest = prepare(stage)
    push = ("skopeo", "copy", "oci:layout:1", f"docker://{image}")
    refused(stage, *push)
    log_in(stage, "skopeo")
    stage.run(*push)
    stage.run("skopeo", "copy", f"docker://{image}", "oci:pulled:1")
    stage.expect_pulled("pulled", digest)
    pull_anonymously(stage, "skopeo", "inspect", "--no-creds", f"docker://{image}")
    stage.run("skopeo", "delete", f"docker://{image}")
    stage.expect("exists", stage.is_there("public/app", digest), False)


def use_containerd(stage: Stage) -> None:
    ctr = containerd.start(stage)
    image, digest = prepare(stage)
    containerd.bring(stage, ctr, "layout", image.removesuffix(":1"), "1")
    # ctr assumes plain HTTP on loopback unless hosts.toml names the scheme.
    hosts = stage.folder / "hosts" / stage.address
    hosts.mkdir(parents=True)
    (hosts / "hosts.toml").write_text(f'server = "https://{stage.address}"\n[host."https://{stage.address}"]\n')
    push, pull = ((*ctr, "images", verb, "--hosts-dir", "hosts") for verb in ("push", "pull"))
    refused(stage, *push, "--user", f"{USER}:wrong", image)
    stage.run(*push, "--user", f"{USER}:{PASSWORD}", image)
    containerd.forget(stage, ctr)
    stage.run(*pull, "--user", f"{USER}:{PASSWORD}", image)
    containerd.expect_kept(stage, ctr, image, digest)
    containerd.forget(stage, ctr)
    pull_anonymously(stage, *pull, image)


def push_with_crane(stage: Stage) -> tuple[str, str]:
    image, digest = prepare(stage)
    refused(stage, "crane", "push", "layout", image)
    log_in(stage, "crane", "auth", validates=False)
    stage.run("crane", "push", "layout", image)
    return f"{image.removesuffix(':1')}@{digest}", digest


def use_crane(stage: Stage) -> None:
    image, digest = push_with_crane(stage)
    stage.run("crane", "pull", "--format", "oci", image, "pulled")
    stage.expect_pulled("pulled", digest)
    stage.expect_no_layer_sent(stage.run("crane", "copy", image, f"{stage.address}/team/app:1"))
    stage.expect("catalog", stage.run("crane", "catalog", stage.address).stdout, "public/app\nteam/app\n")
    stage.run("crane", "delete", image)
    stage.expect("exists", stage.is_there("public/app", digest), False)


def use_oras(stage: Stage) -> None:
    image, digest = prepare(stage)
    push = ("oras", "cp", "--from-oci-layout", "layout:1", image)
    refused(stage, *push)
    log_in(stage, "oras")
    stage.run(*push)
    stage.run("oras", "cp", "--to-oci-layout", image, "pulled:1")
    stage.expect_pulled("pulled", digest, "1")


def use_helm(stage: Stage) -> None:
    stage.run("helm", "create", "sail")
    stage.run("helm", "package", "sail", "--version", "1.0.0")
    chart = stage.folder / "sail-1.0.0.tgz"
    push = ("helm", "push", chart.name, f"oci://{stage.address}/charts")
    refused(stage, *push)
    log_in(stage, "helm", "registry")
    stage.run(*push)
    pushed = content.file_sha256(chart)
    chart.unlink()
    stage.run("helm", "pull", f"oci://{stage.address}/charts/sail")
    stage.expect("pulled", content.file_sha256(chart), pushed)


def use_cosign(stage: Stage) -> None:
    image, digest = push_with_crane(stage)
    secret = {"COSIGN_PASSWORD": "secret"}
    offline = ("--tlog-upload=false", "--new-bundle-format=false", "--use-signing-config=false")
    stage.run("cosign", "generate-key-pair", variables=secret)
    stage.run("cosign", "sign", *offline, "-y", "--key", "cosign.key", image, variables=secret)
    verify = ("cosign", "verify", "--insecure-ignore-tlog", "--new-bundle-format=false", "--key", "cosign.pub")
    stage.expect_in("verified", digest, stage.run(*verify, image).stdout)


def use_notation(stage: Stage) -> None:
    """notation reads the Docker credentials that crane stored."""
    image, _ = push_with_crane(stage)
    stage.run("notation", "cert", "generate-test", "--default", "signer")
    policy = {
        "name": "all",
        "registryScopes": ["*"],
        "signatureVerification": {"level": "strict"},
        "trustStores": ["ca:signer"],
        "trustedIdentities": ["*"],
    }
    (stage.folder / "policy.json").write_text(json.dumps({"version": "1.0", "trustPolicies": [policy]}))
    stage.run("notation", "policy", "import", "policy.json")
    stage.run("notation", "sign", "--force-referrers-tag=false", image)
    stage.expect_in("verified", "Successfully verified", stage.run("notation", "verify", image).stdout)


LOGINS: dict[str, Callable[[Stage], None]] = {
    "docker": lambda stage: use_engine(stage, docker.start(stage)),
    "podman": lambda stage: use_engine(stage, podman.start(stage)),
    "skopeo": use_skopeo,
    "containerd": use_containerd,
    "crane": use_crane,
    "oras": use_oras,
    "helm": use_helm,
    "cosign": use_cosign,
    "notation": use_notation,
}
