"""The servers that are measured: how each is started, and what the kernel says that it used.

Each runs on a loopback port with a folder of its own, is reached over plain HTTP, logs to a file, and
is ended by its process id.
"""

import atexit
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import gotools
from gotools import Problem, cache
from kit.configuration import storage_settings
from kit.nodes import Node
from kit.processes import execute
from kit.servers import Server

OLAREG = gotools.GoTool("github.com/olareg/olareg", "v0.3.0", "cmd/olareg", (1, 26))
DISTRIBUTION3 = gotools.GoTool("github.com/distribution/distribution/v3", "v3.1.5", "cmd/registry", (1, 26))
# Without build tags, this is the minimal build, which has no extensions.
ZOT = gotools.GoTool("zotregistry.dev/zot/v2", "v2.1.24", "cmd/zot", (1, 27))

TICKS = os.sysconf("SC_CLK_TCK")
# Variables of the caller's shell that would change what is measured.
NOT_INHERITED = ("REGISTRY_", "OTEL_", "AWS_", "ETCD_")
SYNCS = "fsync,fdatasync,sync_file_range,syncfs,msync"
# A value for `traced` that also delays every fsync.
SLOW_DISK = "slow disk"


def say(text):
    print(f"bench: {text}", file=sys.stderr, flush=True)


def program(name, variable=None):
    given = os.environ.get(variable) if variable else None
    # nginx lies where only root's PATH leads.
    found = given or shutil.which(name, path=os.environ.get("PATH", "") + ":/usr/sbin")
    if not found or not os.access(found, os.X_OK):
        raise Problem(f"there is no {given or name}; the benchmark's target of `make` installs it")
    return str(Path(found).resolve()) if given else found


def ran(command):
    """What a command prints, which has to succeed."""
    return execute(*command, timeout=None).stdout


def roadstead():
    if os.environ.get("ROADSTEAD"):
        return program("roadstead", "ROADSTEAD")
    built = Path(os.environ.get("CARGO_TARGET_DIR") or cache() / "target") / "release" / "roadstead"
    if not os.access(built, os.X_OK):
        raise Problem(f"there is no registry to measure at {built}; `make bench` builds it")
    return str(built)


def distribution():
    """The command of Distribution 3. By default, it exports traces to a local collector."""
    return ["env", "OTEL_TRACES_EXPORTER=none", str(gotools.installed(DISTRIBUTION3, say))]


def olareg():
    """olareg at its pinned version, built once into the cache."""
    if os.environ.get("OLAREG"):
        return program("olareg", "OLAREG")
    return str(gotools.installed(OLAREG, say))


# --- What each is told ---------------------------------------------------------------------------

# What Debian's package ships, without its password file.
DISTRIBUTION_CONFIG = """version: 0.1
log:
  fields:
    service: registry
storage:
  cache:
    blobdescriptor: inmemory
{driver}
  delete:
    enabled: true
health:
  storagedriver:
    enabled: true
    interval: 10s
    threshold: 3
http:
  addr: 127.0.0.1:{port}
  headers:
    X-Content-Type-Options: [nosniff]
"""

NGINX_CONFIG = """{user}
daemon off;
worker_processes 1;
pid {folder}/nginx.pid;
error_log {folder}/error.log;
events {{ worker_connections 256; }}
http {{
  access_log {folder}/access.log;
  sendfile on;
  tcp_nopush on;
  keepalive_requests 100000000;
  client_body_temp_path {folder}/body;
  proxy_temp_path {folder}/proxy;
  fastcgi_temp_path {folder}/fastcgi;
  uwsgi_temp_path {folder}/uwsgi;
  scgi_temp_path {folder}/scgi;
  server {{
    listen 127.0.0.1:{port};
    root {data};
    location = /v2/ {{ return 200; }}
  }}
}}
"""


def peer_command(name, folder, port, settings, driver):
    data, config = folder / "data", folder / "config"
    driver = driver or f"  filesystem:\n    rootdirectory: {data}"
    if name == "distribution3":
        config.write_text(DISTRIBUTION_CONFIG.format(driver=driver, port=port) + settings)
        return [*distribution(), "serve", str(config)]
    if name == "olareg":
        return [olareg(), "serve", "--addr", "127.0.0.1", "--port", str(port), "--dir", str(data)]
    if name == "zot":
        http = {"address": "127.0.0.1", "port": str(port)}
        config = config.with_suffix(".json")
        config.write_text(json.dumps({"storage": {"rootDirectory": str(data)}, "http": http, "log": {"level": "info"}}))
        return [str(gotools.installed(ZOT, say)), "serve", str(config)]
    user = "user root;" if os.geteuid() == 0 else ""
    config.write_text(NGINX_CONFIG.format(user=user, folder=folder, data=data, port=port))
    return [program("nginx"), "-p", str(folder), "-e", str(folder / "error.log"), "-c", str(config)]


# --- A running server ----------------------------------------------------------------------------


class Measured(Server):
    """A server, and what the kernel knows of it once it is ready."""

    # Answered with 200 as soon as requests are.
    ready_path = "/v2/"
    max_delay, stop_timeout = 0.002, 30
    traced = False

    @property
    def inherited(self):
        return {key: value for key, value in os.environ.items() if not key.startswith(NOT_INHERITED)}

    def launch(self, command, variables=None):
        if self.traced:
            tracer = [program("strace"), "-f", "--seccomp-bpf", "-qq", "-e", f"trace={SYNCS}"]
            if self.traced == SLOW_DISK:
                tracer += ["-e", "inject=fsync,fdatasync:delay_exit=5ms"]
            command = [*tracer, "-e", "signal=none", "-o", self.home / "trace", *command]
        self.began = time.monotonic()
        super().launch(command, variables)

    def wait_until_ready(self, probe=None):
        super().wait_until_ready(probe)
        self.ready_after = time.monotonic() - self.began
        own = children(self.process.pid)
        self.pid = own[0] if self.traced else self.process.pid
        self.pids = own if self.traced else [self.process.pid, *own]
        if self.name == "roadstead" and os.environ.get("BENCH_PERF"):
            profile(self.pid, self.home.name)

    def cpu(self):
        """Seconds of processor time, user and system, since the start."""
        ticks = 0
        for pid in self.pids:
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / TICKS

    def memory(self, field):
        """Megabytes (of a million bytes), from /proc: VmRSS is now, VmHWM the peak."""
        total = 0
        for pid in self.pids:
            for line in Path(f"/proc/{pid}/status").read_text().splitlines():
                if line.startswith(field + ":"):
                    total += int(line.split()[1]) * 1024
        return total / 1e6

    def syncs(self):
        """How many calls of the traced server made the disk write so far."""
        # An interrupted call has two lines, of which only the second says "resumed".
        lines = (self.home / "trace").read_text(errors="replace").splitlines()
        return sum("resumed" not in line and "(" in line for line in lines)

    def send_signal(self, number):
        """Signals the server, and not its tracer."""
        os.kill(self.pid, number)

    def stop(self, how=signal.SIGTERM):
        self.must_run()
        if self.shut_down(how) is None:
            say(f"{self.name} did not stop within {self.stop_timeout} s and was killed")

    def close(self):
        self.stop()

    def __exit__(self, kind, *_):
        # A server that has exited must not hide the first problem.
        with contextlib.suppress(Problem if kind else ()):
            self.stop()


class Roadstead(Measured, Node):
    # A wait with a deadline polls, which would add to the measured time.
    command_timeout = None

    def __init__(self, folder, settings=""):
        super().__init__(folder, settings, roadstead(), name="roadstead", log=folder / "log")
        self.client_variables = dict(os.environ)


def prepared(name, folder, settings="", driver=None):
    """Returns a server that is not started. `settings` are further lines of YAML, and `driver` those of another store."""
    (folder / "data").mkdir(parents=True, exist_ok=True)
    if name == "roadstead":
        return Roadstead(folder, f"{settings}\n{storage_settings(driver)}" if driver else settings)
    server = Measured(name, folder)
    server.command = peer_command(name, folder, server.port, settings, driver)
    return server


def running(name, folder, traced=False, settings="", driver=None):
    """Returns a server for a `with` block."""
    server = prepared(name, folder, settings, driver)
    server.traced = traced
    return server


def profile(pid, name):
    """Records a process until it exits. The benchmark does not exit before the recording is complete."""
    output = Path(os.environ["BENCH_PERF"]) / f"{name}-{pid}.data"
    command = [program("perf"), "record", "--quiet", "--no-buildid", "-g", "-F", "499", "-p", str(pid), "-o", output]
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    atexit.register(process.wait)


def children(parent):
    found = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            if int(fields[1]) == parent:
                found.append(int(stat.parent.name))
    return found


@contextlib.contextmanager
def all_running(names, folder, traced=False):
    """The named servers beside each other, each in a fresh folder that is gone afterwards."""
    try:
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(running(name, folder / name, traced)) for name in names]
    finally:
        for name in names:
            shutil.rmtree(folder / name, ignore_errors=True)


@contextlib.contextmanager
def apart(*servers):
    """Has the client on one processor and the servers, which answer in turn, on another.

    Where a server's threads happen to run makes a short request up to a fifth longer, for as long as the
    server lives: that must not be the difference between two of them.
    """
    everywhere = sorted(os.sched_getaffinity(0))
    own, theirs = everywhere[:1], everywhere[-1:]
    for pid in [pid for server in servers for pid in server.pids]:
        for thread in os.listdir(f"/proc/{pid}/task"):
            # An idle one may end meanwhile.
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), theirs)
    os.sched_setaffinity(0, own)
    try:
        yield
    finally:
        os.sched_setaffinity(0, everywhere)
