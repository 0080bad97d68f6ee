"""Processes and temporary directories for the deployment tests."""

import atexit
import contextlib
import functools
import os
import re
import shutil
import signal
import tempfile
from pathlib import Path

import condatools
from kit import nodes
from kit.processes import BINARY, Daemon, execute
from kit.waiting import DEADLINE, Failure, wait_for

REPOSITORY = Path(__file__).resolve().parents[2]
DEPLOY = REPOSITORY / "deploy"
CHART = DEPLOY / "helm/roadstead"
HA_VALUES = CHART / "examples/ha-s3.yaml"

tool = functools.cache(condatools.installed)
# Resources that suites share. They are released in reverse order when the run ends.
shared = contextlib.ExitStack()
atexit.register(shared.close)


def directory():
    path = Path(tempfile.mkdtemp(prefix="deploy-"))
    path.chmod(0o755)
    shared.callback(shutil.rmtree, path, ignore_errors=True)
    return path


def run(*command, env=None, fails=False, timeout=600, stdin="", cwd=None):
    """Returns standard output, or standard error if the command is expected to fail."""
    result = execute(*command, statuses=None, stdin=stdin, timeout=timeout, env={**os.environ, **(env or {})}, cwd=cwd)
    assert (result.returncode != 0) == fails, str(result)
    return (result.stderr if fails else result.stdout).strip()


def code_blocks(page, heading):
    """Returns the code blocks under a heading, such as "## nginx", of a page in docs/guides."""
    section = (REPOSITORY / "docs/guides" / page).read_text().split(f"\n{heading}\n")[1]
    return re.findall(r"^```\w+\n(.*?)^```", re.split(r"^##+ ", section, flags=re.M)[0], re.M | re.S)


def add_hosts(cleanup, addresses):
    """Resolves names to local addresses, in the namespaces that tests/deploy/run creates."""
    assert "DEBIAN_ROOTFS" in os.environ, "use tests/deploy/run"
    hosts = directory() / "hosts"
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{ip} {name}\n" for name, ip in addresses.items()))
    run("mount", "--bind", hosts, "/etc/hosts")
    cleanup(run, "umount", "--lazy", "/etc/hosts")
    for ip in addresses.values():
        run("ip", "address", "add", f"{ip}/32", "dev", "lo")
        cleanup(run, "ip", "address", "delete", f"{ip}/32", "dev", "lo")


def helm(*arguments, **options):
    return run(tool("kubernetes-helm", "helm"), *arguments, **options)


@functools.cache
def released_chart(commit):
    """Extracts the chart of a release from the Git history."""
    path = directory()
    run("git", "-C", REPOSITORY, "archive", f"--output={path}/chart.tar", f"{commit}:deploy/helm")
    run("tar", "-xf", "chart.tar", cwd=path)
    return path / "roadstead"


@functools.cache
def packages():
    """Returns a directory with what `make dist` writes for the binary under test."""
    dist = directory()
    run(DEPLOY / "package/build", BINARY, dist)
    return dist


class Server(Daemon):
    """A background process. `cleanup` registers the function that stops it."""

    def __init__(self, cleanup, *command, env=None):
        self.directory = directory()
        super().__init__(command, self.directory / "log", env={**os.environ, **(env or {})}, cwd=self.directory)
        cleanup(self.stop)

    def wait_for(self, description, condition):
        try:
            result = wait_for(description, lambda: self.poll() is not None or condition())
            assert self.poll() is None, f"exited before {description}"
            return result
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()[-4000:]}") from None

    def stop(self):
        try:
            return self.end(signal.SIGTERM, 60)
        except Failure:
            return self.end()


class Node(nodes.Node):
    """A node in a new directory. `sections` add or replace those of its configuration."""

    # unittest runs no cleanups after Ctrl-C.
    ready_timeout, has_own_session = DEADLINE, False

    def __init__(self, address="", *, name="the registry", config=None, admin="", **sections):
        home = directory()
        super().__init__(home, name=name, log=home / "log", config=config, address=address, admin=admin)
        self.sections.update({"storage": {"filesystem": {"rootdirectory": str(home / "data")}}, **sections})

    def use_tls(self, files, host):
        """Serves a certificate from the directory that `certificates` returned."""
        self.http["tls"] = {"certificate": f"{files}/{host}.pem", "key": f"{files}/{host}.key"}
        self.ca = files / "ca.pem"


def certificates(*hosts):
    """Returns a world-readable directory with ca.pem, and HOST.pem and HOST.key for each host."""
    path = directory()
    run(BINARY, "cluster", "certs", "--folder", path, *hosts)
    for file in path.iterdir():
        file.chmod(0o644)
    return path
