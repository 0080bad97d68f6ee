"""Prebuilt programs from conda-forge, installed into the tools cache by deploy/tool."""

import subprocess
from pathlib import Path

from gotools import Problem

INSTALLER = Path(__file__).resolve().parent.parent / "deploy" / "tool"


def installed(package: str, program: str = "") -> Path:
    """Returns the path of `program`, which defaults to the name of the package.

    `package` is NAME=VERSION, or a name pinned in deploy/tools.txt. Raises `Problem` if the package
    is unavailable; callers that can build the program from source catch it.
    """
    result = subprocess.run([INSTALLER, package], stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0:
        raise Problem(f"could not install {package} from conda-forge; see the message above")
    return Path(result.stdout.strip(), "bin", program or package.partition("=")[0])
