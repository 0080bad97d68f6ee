"""The object store servers, each at a pinned version, installed into the tools cache."""

import shutil
import subprocess
import sys
from pathlib import Path

import condatools
from gotools import GoTool, Problem, cache, installed

VERSITYGW = GoTool("github.com/versity/versitygw", "v1.12.0", "cmd/versitygw", (1, 26))
# The tags omit the service mesh client and the traces of gRPC, which are a third of the source to compile.
FAKE_GCS = GoTool("github.com/fsouza/fake-gcs-server", "v1.56.1", "", (1, 26), "disable_grpc_modules,grpcnotrace")
AZURITE_VERSION = "3.38.0"
PREBUILT = {"garage": "garage=2.2.0", "minio": "minio-server=2025.01.20", "weed": "seaweedfs=4.18"}


def say(text: str) -> None:
    print(f"stores: {text}", file=sys.stderr, flush=True)


def prebuilt(program: str) -> Path:
    return condatools.installed(PREBUILT[program], program)


def built(tool: GoTool) -> Path:
    return Path(installed(tool, say))


def system(program: str) -> str:
    path = shutil.which(program)
    if not path:
        raise Problem(f"{program} is not installed; run `deploy/setup stores`")
    return path


def azurite() -> Path:
    directory = Path(cache(), "tools", f"azurite-{AZURITE_VERSION}")
    program = directory / "node_modules" / ".bin" / "azurite-blob"
    if not program.exists():
        say(f"installing Azurite {AZURITE_VERSION} into {directory}")
        options = ["--prefix", str(directory), "--no-audit", "--no-fund", "--ignore-scripts"]
        if subprocess.run([system("npm"), "install", *options, f"azurite@{AZURITE_VERSION}"], check=False).returncode:
            raise Problem("could not install Azurite; see the message above")
    return program
