# shellcheck shell=bash
# shellcheck disable=SC2034 # The scripts that source this file use its variables.
# Settings and file names that the release scripts share. See docs/guides/releasing.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

fail() {
    printf 'release: %s\n' "$*" >&2
    exit 1
}

# Runs a program of a conda-forge package.
pinned() { # package, program, argument...
    local prefix
    prefix=$(deploy/tool "$1") || return
    "$prefix/bin/$2" "${@:3}"
}
cosign() { pinned cosign cosign "$@"; }
crane() { pinned crane crane "$@"; }
helm() { pinned kubernetes-helm helm "$@"; }

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
dist=$(realpath -m "${DIST:-dist}")
architectures=(amd64 arm64)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

tarball() { echo "roadstead-$version-linux-$1.tar.gz"; }
deb() { echo "roadstead_${version}_$1.deb"; }
image_archive() { echo "roadstead-$version-linux-$1.image.tar"; }
sbom() { echo "roadstead-$version-linux-$1.spdx.json"; }
chart=roadstead-$version.tgz
# Holds the published image's name and digest.
image_reference=roadstead-$version.image.txt
signature=SHA256SUMS.sigstore.json

require() { # file in $dist, make target that writes it
    [ -f "$dist/$1" ] || fail "$dist/$1 is missing; run make $2"
}

require_pushed() {
    require "$image_reference" release-push
    grep -qF "$image_reference" "$dist/SHA256SUMS" || fail "SHA256SUMS lists only one architecture; run make release-push"
    (cd "$dist" && sha256sum --check --quiet SHA256SUMS) || fail "files in $dist changed after make release-push"
}

# Without PUSH_PASSWORD, the tools use Docker's credentials.
log_in() { # registry
    [ -n "${PUSH_PASSWORD:-}" ] || return 0
    export DOCKER_CONFIG=$scratch HELM_REGISTRY_CONFIG=$scratch/config.json
    crane auth login "$1" --username "${PUSH_USER:?is required with PUSH_PASSWORD}" --password-stdin <<<"$PUSH_PASSWORD"
}
