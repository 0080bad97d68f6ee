"""What each client does, one file a client. `play(stage)` plays it; `TOOLS` names its programs."""

from . import buildkit, containerd, containerd2, cosign, crane, docker, helm, jib, notation, oras, podman, regctl, skopeo

SCENARIOS = {
    "docker": docker,
    "podman": podman,
    "skopeo": skopeo,
    "containerd": containerd,
    "containerd2": containerd2,
    "buildkit": buildkit,
    "jib": jib,
    "crane": crane,
    "oras": oras,
    "regctl": regctl,
    "helm": helm,
    "cosign": cosign,
    "notation": notation,
}
