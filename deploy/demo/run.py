#!/usr/bin/env python3
"""Runs a registry with sample content on loopback until interrupted.

DIRECTORY must be empty, absent or from an earlier run, which is then resumed. Nothing in it is deleted.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
import samples
from client import Client, DemoError, basic, execute

MARKER, FILLED = "roadstead-demo", "filled"
START_SECONDS, STOP_SECONDS = 120, 30
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Daemon(subprocess.Popen[bytes]):
    """Runs in its own session, so that Ctrl-C lets the demo stop the scanner before the registry."""

    def __init__(self, name: str, *command: str | Path) -> None:
        self.name, self.log = name, Path(f"{name}.log").absolute()
        with self.log.open("w") as log:
            super().__init__(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def require_running(self) -> None:
        if self.poll() is not None:
            raise DemoError("\n".join([f"the {self.name} exited; see {self.log}", *self.log.read_text().splitlines()[-3:]]))

    def __exit__(self, *_: object) -> None:
        for number in SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        self.terminate()
        try:
            self.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            self.wait()


def require_free(port: int) -> None:
    with socket.socket() as probe:
        # Connections of the previous run may still be in TIME_WAIT.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError as error:
            raise DemoError(f"cannot use port {port}: {error.strerror}; choose another with `make demo PORT=N`") from None


def claim(directory: Path) -> None:
    """Enters the directory, and locks it until this process exits."""
    directory.mkdir(parents=True, exist_ok=True)
    if directory.stat().st_uid != os.getuid():
        raise DemoError(f"{directory} belongs to another user; choose another directory")
    if any(directory.iterdir()) and not (directory / MARKER).is_file():
        raise DemoError(f"{directory} is not empty, and the demo did not create it; move it, or choose another directory")
    directory.chmod(0o700)
    os.chdir(directory)
    try:
        fcntl.flock(os.open(MARKER, os.O_CREAT | os.O_WRONLY, 0o600), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise DemoError(f"another demo is running in {directory}") from None


def isolate(binary: Path, address: str, admin_address: str) -> None:
    """Replaces the environment, which may name another registry or store, and writes the demo's own command."""
    kept = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
    os.environ.clear()
    # The addresses override the configuration, because an earlier run may have had other ports.
    os.environ.update(kept, REGISTRY_HTTP_ADDR=address, REGISTRY_CLUSTER_ADMIN_ADDR=admin_address)
    variables = [f"ROADSTEAD_CONTEXTS={Path.cwd()}/contexts.json", f"ROADSTEAD_ADMIN_ADDR={admin_address}"]
    command = shlex.join(["env", "-u", "ROADSTEAD_CONTEXT", *variables, str(binary)])
    Path("roadstead").write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    Path("roadstead").chmod(0o700)


def wait_until_ready(registry: Daemon, address: str, admin_address: str) -> None:
    """Sends no request before the registry has logged that the ports are its own."""
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        registry.require_running()
        log = registry.log.read_text()
        if f"listening on http://{address}" in log and f"admin API available at {admin_address}" in log:
            with contextlib.suppress(DemoError):
                execute("./roadstead", "health", "registry/config.yml")
                return
        time.sleep(0.1)
    raise DemoError(f"the registry did not become ready; see {registry.log}")


def welcome(directory: Path, address: str, admin_password: str) -> str:
    accounts = [("admin", admin_password, "administrator")]
    accounts += [(name, samples.password(name), role) for name, role in samples.USERS.items()]
    table = "\n".join(f"  {name:6} {password}  {role}" for name, password, role in accounts)
    roadstead, docker = shlex.quote(f"{directory}/roadstead"), shlex.quote(f"{directory}/docker")
    return f"""
Open http://{address}/ui/ and sign in:

{table}

Open the Vulnerabilities page, or restore shop/cart:pr-17 from the trash. In another terminal, try:

  {roadstead} doctor
  {roadstead} vulnerabilities search SAMPLE-0001
  {roadstead} retention preview
  docker --config {docker} pull {address}/platform/base:12
  docker --config {docker} pull {address}/platform/base:unsigned  # denied

These commands have their own logins, and leave yours alone. The images hold filler, and do not run.
The findings appear within seconds. They are invented: the demo's scanner examines no real image.

Press Ctrl-C to stop. The next run keeps your changes; to start over, remove {shlex.quote(str(directory))}."""


def run(binary: Path, directory: Path, port: int) -> None:
    address, admin_address = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
    scanner_program = Path(__file__).resolve().with_name("scanner")
    os.umask(0o077)
    require_free(port)
    require_free(port + 1)
    claim(directory)
    isolate(binary, address, admin_address)
    if not Path("registry/config.yml").exists():
        execute(binary, "init", "--local", "registry", f"--port={port}", f"--admin-port={port + 1}")
    password = Path("registry/admin-password").read_text().strip()

    with Daemon("registry", binary, "serve", "registry/config.yml") as registry:
        wait_until_ready(registry, address, admin_address)
        login = ["login", f"http://{admin_address}", "--name=demo", "--username=admin", "--password-stdin"]
        execute("./roadstead", *login, stdin=password)
        if not Path(FILLED).exists():
            print("Adding the samples...", flush=True)
            samples.fill(Client(address, basic("admin", password)))
            Path(FILLED).touch()
        Path("docker").mkdir(exist_ok=True)
        # Alice did not push the samples, so the pull gate makes no exception for her.
        logins = {address: {"auth": basic("alice", samples.password("alice"))}}
        Path("docker/config.json").write_text(json.dumps({"auths": logins}))

        options = [f"--registry=http://{address}", "--secret-file=registry/scanner.secret", f"--program={scanner_program}"]
        with Daemon("scanner", binary, "scanner", "--offline", *options) as scanner:
            print(welcome(directory, address, password), flush=True)
            while True:
                time.sleep(0.5)
                registry.require_running()
                scanner.require_running()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", metavar="BINARY", type=Path)
    parser.add_argument("directory", metavar="DIRECTORY", type=Path)
    parser.add_argument("port", metavar="PORT", type=int, nargs="?", default=5100, help="default 5100; the admin API uses the next")
    arguments = parser.parse_args()
    if not 0 < arguments.port < 65535:
        parser.error("PORT must be between 1 and 65534")
    for number in SIGNALS:
        signal.signal(number, signal.default_int_handler)
    try:
        run(arguments.binary.resolve(strict=True), arguments.directory.absolute(), arguments.port)
    except KeyboardInterrupt:
        pass
    except (DemoError, OSError) as error:
        sys.exit(f"demo: {error}")


if __name__ == "__main__":
    main()
