"""A running object store: its process, its folder, its bucket and its keys.

Each listens on a loopback port of its own, logs to a file, and is ended by its process id.
"""

import contextlib
import http.client
import os
import secrets
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Optional, Union

from gotools import Problem

# Apart from those of the benchmark and of the registries under test.
PORTS = range(7400, 7500)
READY_WITHIN = 180
BUCKET = "registry"

Argument = Union[str, Path]


def reserve_ports(count: int, reservations: contextlib.ExitStack) -> list[int]:
    """Returns unused ports that no other caller gets until `reservations` is closed."""
    found = []
    # A random start makes it unlikely that a server gets the ports of one that has just ended.
    start = secrets.randbelow(len(PORTS))
    for port in (*PORTS[start:], *PORTS[:start]):
        with contextlib.ExitStack() as attempt, socket.socket() as probe, contextlib.suppress(OSError):
            # A server binds its ports seconds later. An abstract socket reserves each one until then,
            # and disappears if this process is killed.
            attempt.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0roadstead-store-port-{port}")
            # As the servers bind it: what is only waiting for late packets does not count.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", port))
            reservations.push(attempt.pop_all())
            found.append(port)
            if len(found) == count:
                return found
    raise Problem(f"no {count} free ports on 127.0.0.1 from {PORTS.start} to {PORTS.stop - 1}")


def tail(path, lines=20):
    text = path.read_text(errors="replace").splitlines()[-lines:]
    return "\n".join(f"    {line}" for line in text)


class Store:
    """The processes of one server, and what a test needs to use its bucket."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.directory = directory
        self.log = directory / "log"
        self.bucket = BUCKET
        self.access_key = "GK" + secrets.token_hex(12)
        self.secret_key = secrets.token_hex(32)
        self.region = "eu-central-1"
        self._reservations = contextlib.ExitStack()
        self.port, *self.spare_ports = reserve_ports(8, self._reservations)
        self.endpoint = f"http://127.0.0.1:{self.port}"
        # The driver's section of the configuration, with <placeholders> for the values above.
        self.config = ""
        # Lets tests inspect an Azure or Swift container without signing requests.
        self.token = ""
        self._processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir(parents=True)

    def spawn(self, *command: Argument, **variables: str) -> None:
        """Starts a server process, without the caller's cloud settings and proxies."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), **variables}
        with open(self.log, "ab") as log:
            # In its own session, so that Ctrl-C reaches only this script, which stops it in order.
            process = subprocess.Popen(
                command,
                env=environment,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._processes.append(process)

    def run(self, *command: Argument) -> str:
        """Runs a setup command and returns its output."""
        result = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise Problem(f"{command[0]} failed: {result.stdout}{result.stderr}")
        return result.stdout

    def request(
        self, method: str, target: str, headers: dict[str, str], body: Optional[str] = None
    ) -> http.client.HTTPResponse:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            content = response.read()
            if response.status >= 300:
                raise Problem(f"{method} {target} returned {response.status}: {content!r}")
            return response

    def wait_until(self, is_ready: Callable[[], object]) -> None:
        deadline = time.monotonic() + READY_WITHIN
        last = ""
        while time.monotonic() < deadline:
            self.check_alive()
            try:
                if is_ready():
                    return
            except (OSError, http.client.HTTPException, Problem) as error:
                last = str(error)
            time.sleep(0.1)
        raise Problem(f"{self.name} was not ready after {READY_WITHIN} s: {last}\n{tail(self.log)}")

    def check_alive(self) -> None:
        for process in self._processes:
            if process.poll() is not None:
                raise Problem(f"{self.name} exited with status {process.returncode}:\n{tail(self.log)}")

    def environment(self) -> dict[str, str]:
        names = ("endpoint", "region", "bucket", "access_key", "secret_key", "config", "token")
        return {
            "ROADSTEAD_SUITE_STORE": "bucket",
            "CONFORMANCE_STORE": "bucket",
            "ROADSTEAD_STORE_SERVER": self.name,
            "ROADSTEAD_STORE_DIRECTORY": str(self.directory),
            **{f"ROADSTEAD_STORE_{name.upper()}": getattr(self, name) for name in names},
            # No SDK may fall back to a cloud's metadata service.
            "AWS_EC2_METADATA_DISABLED": "true",
            "GCE_METADATA_HOST": f"127.0.0.1:{self.port}",
            "GCE_METADATA_IP": f"127.0.0.1:{self.port}",
            "IDENTITY_ENDPOINT": self.endpoint,
        }

    def stop(self) -> None:
        # The data is discarded, so there is no reason to wait for a clean shutdown.
        for process in self._processes:
            process.kill()
            process.wait()
        self._reservations.close()


@contextlib.contextmanager
def running(name: str, directory: Path, start: Callable[[Store], None]) -> Iterator[Store]:
    """Runs a store in a fresh directory for the duration of the block."""
    store = Store(name, directory)
    try:
        start(store)
        yield store
        store.check_alive()
    finally:
        store.stop()
