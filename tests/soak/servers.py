"""The processes under test: Roadstead sites and Distribution."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
from collections import defaultdict
from pathlib import Path

from client import Client
from failure import DEADLINE, Failure, require, until
from kit.probes import LEADS
from kit.processes import execute
from kit.servers import Server
from kit.sockets import peer_inode
from relay import Relay

# Shorter waits, which only a test build accepts.
BOUNDS = {
    "ROADSTEAD_HEARTBEAT_MS": "2500",
    "ROADSTEAD_ARCHIVE_HEAD_MS": "1000",
    "ROADSTEAD_ARCHIVE_MAINTENANCE_MS": "10000",
    "ROADSTEAD_DEPENDENCY_QUIET_MS": "8000",
    "ROADSTEAD_USAGE_FLUSH_MS": "2000",
}
# No SDK may fall back to a cloud's metadata service, and no trace may leave the machine.
ISOLATED = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true", "OTEL_TRACES_EXPORTER": "none"}
NOT_FOUND, UNREACHABLE, REFUSED, PROBLEMS_FOUND = 5, 6, 7, 8


class Process(Server):
    def __init__(self, world, name):
        super().__init__(name, world.directory / f"{name}.log")
        self.address = world.new_address()
        self.config = world.directory / f"{name}.yml"
        world.processes.append(self)

    def configure(self, config):
        self.config.write_text(json.dumps(config, indent=2))

    def spawn(self, program, config, environment):
        self.configure(config)
        self.launch([program, "serve", self.config], env=environment)


class Registry:
    """Processes that serve the same content."""

    has_referrers_api = False

    def __init__(self, world, name, nodes, authorization=None):
        self.name = name
        self.nodes = nodes
        self._avoided = None
        self.client = Client(name, self.addresses, authorization)
        # Other registries connect through this.
        self.front = Relay(world.new_address(), self.addresses)
        # The digests that have been pulled and compared, by repository.
        self.verified = defaultdict(set)

    def running(self):
        return [node for node in self.nodes if node.is_started and not node.is_paused]

    def addresses(self):
        return [node.address for node in self.running() if node is not self._avoided]

    @contextlib.contextmanager
    def avoiding(self, node):
        """Within the block, clients avoid the node, as a load balancer would."""
        self._avoided = node
        try:
            yield
        finally:
            self._avoided = None

    def stop(self, number=signal.SIGTERM):
        for node in self.nodes:
            node.end(number)


class Distribution(Registry):
    def __init__(self, world, name, storage):
        super().__init__(world, name, [Process(world, name)])
        self._storage = {**storage, "delete": {"enabled": True}, "redirect": {"disable": True}}

    def start(self):
        (node,) = self.nodes
        config = {
            "version": "0.1",
            "log": {"level": "warn"},
            "http": {"addr": text(node.address)},
            "storage": self._storage,
        }
        node.spawn(os.environ.get("DISTRIBUTION") or "docker-registry", config, ISOLATED)
        node.wait_until_ready(lambda: self.client.send(node.address, "GET", "/v2/").ok)


class Node(Process):
    def __init__(self, world, name):
        super().__init__(world, name)
        self.admin, self.remote, self.peer, self.debug = (world.new_address() for _ in range(4))
        self.datadir = world.directory / name
        self.slow_fsync_file = world.directory / f"{name}.slow-fsync"
        # With a relay, peers still connect to `peer`, but the node listens elsewhere.
        self.peer_listener, self.peer_relay = self.peer, None

    def relay_peers(self, address):
        self.peer_listener, self.peer_relay = address, Relay(self.peer, lambda: [address])

    def has_connection(self, connection):
        """Whether this node has the other end of a local TCP connection."""
        with contextlib.suppress(OSError):
            wanted = f"socket:[{peer_inode(connection)}]"
            for descriptor in Path(f"/proc/{self.process.pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):
                    if os.readlink(descriptor) == wanted:
                        return True
        return False

    def cached_files(self) -> list[Path]:
        return sorted(self.datadir.glob("blobcache/sha*"))

    def erase(self):
        shutil.rmtree(self.datadir, ignore_errors=True)


class Site(Registry):
    """A Roadstead cluster, or a single node without a data directory."""

    has_referrers_api = True

    def __init__(self, world, name, size):
        nodes = [Node(world, f"{name}{number + 1}") for number in range(size)]
        super().__init__(world, name, nodes, world.authorization)
        self.is_cluster = size > 1
        # Only where it is needed, because a relay hides the refused connections that start an early election.
        if self.is_cluster and "sickness" in world.features:
            for node in nodes:
                node.relay_peers(world.new_address())
        # The directories of the bucket that are its store and, during a move, `storage.next`.
        self.root, self.next_root = name, None
        self.store = Relay(world.new_address(), lambda: [world.bucket.address])
        self.environment = {**ISOLATED, **BOUNDS, "TMPDIR": str(world.directory)}
        self.environment["ROADSTEAD_CONTEXTS"] = str(world.directory / f"{name}-contexts.json")
        self._world = world

    def settings(self, node):
        config = self._world.settings(self)
        config["http"] = {
            "addr": text(node.address),
            "debug": {"addr": text(node.debug), "prometheus": {"enabled": True}},
        }
        config["cluster"] = {
            "admin": {"addr": text(node.admin)},
            "proposaltimeout": "4s",
            "drain": {"notice": "0s", "timeout": "2s"},
        }
        if self._world.has_remote_admin:
            files = self._world.certificates() / node.remote[0]
            tls = {"certificate": f"{files}.pem", "key": f"{files}.key"}
            config["cluster"]["admin"].update(listen=text(node.remote), tls=tls)
        if self.is_cluster:
            config["cluster"].update(
                datadir=str(node.datadir),
                listen=text(node.peer_listener),
                advertise=text(node.peer),
                members=[text(member.peer) for member in self.nodes],
                heartbeat="400ms",
                election={"min": "1200ms", "max": "2s"},
                # Local reads may be stale, as documented, and could not be told from wrong ones.
                reads={"local_after": "10m"},
            )
        return config

    def spawn(self, node, **variables):
        if "sickness" in self._world.features:
            variables.update(LD_PRELOAD=self._world.slow_fsync_library(), SLOW_FSYNC_FILE=node.slow_fsync_file)
        node.spawn(self._world.binary, self.settings(node), {**self.environment, **variables})

    def start(self):
        """Starts the nodes that are stopped, and waits until all are ready."""
        for node in self.nodes:
            if not node.is_started:
                self.spawn(node)
        for node in self.nodes:
            node.wait_until_ready(lambda node=node: self.is_ready(node))

    def is_ready(self, node):
        return self.client.send(node.address, "GET", "/readyz").ok

    def form(self):
        """Starts the nodes, and waits until all of them vote."""
        self.start()
        if self.is_cluster:
            until(
                f"{self.name} has all voters",
                lambda: sum(it["is_voter"] for it in self.status()["members"]) == len(self.nodes),
            )

    def restart(self):
        """Restarts the nodes one at a time, with the current settings."""
        for node in self.nodes:
            node.end(signal.SIGTERM)
            self.start()

    def run(self, *arguments, allow=(), stdin="", **variables):
        """Runs a command. An exit code other than 0 and those in `allow` fails the seed."""
        command = [self._world.binary, *map(str, arguments)]
        try:
            result = execute(*command, statuses=None, stdin=stdin, env={**self.environment, **variables})
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name}: `{' '.join(command[1:])}` timed out after {DEADLINE} s") from None
        summary = f"`{' '.join(command[1:])}` exited with {result.returncode}"
        with open(self._world.directory / "commands.log", "a") as log:
            print(f"{self._world.clock()} {self.name}: {summary}\n{result.output}", file=log)
        require(result.returncode in (0, *allow), f"{self.name}: {summary}: {result.output[-600:]}")
        return result

    def admin(self, *arguments, allow=()):
        """Runs a command against the leader, and repeats it while there is none."""

        def attempt():
            node = self.leader()
            result = self.run(*arguments, "--address", text(node.admin), allow=range(1, 9))
            is_transient = result.returncode == UNREACHABLE or (result.returncode and "leader" in result.stderr)
            # A node without a data directory verifies the store in the background after each start.
            is_verifying = result.returncode == REFUSED and "`roadstead verify`" in result.stderr
            return not is_transient and not (is_verifying and self is self._world.single) and result

        result = until(f"{self.name} accepts `{' '.join(map(str, arguments))}`", attempt)
        require(
            result.returncode in (0, *allow),
            f"{self.name}: `{' '.join(map(str, arguments))}` exited with {result.returncode}: {result.output[-600:]}",
        )
        return result

    def json(self, *arguments):
        return json.loads(self.admin(*arguments, "--output", "json").stdout)

    def through(self, node: Node, *arguments: object, allow: tuple[int, ...] = ()) -> int:
        """Runs a command against one node, repeats it while the site is unavailable, and returns its exit code."""

        def attempt() -> subprocess.CompletedProcess[str] | None:
            result = self.run(*arguments, "--address", text(node.admin), allow=(UNREACHABLE, *allow))
            return None if result.returncode == UNREACHABLE else result

        return until(f"{node.name} accepts `{' '.join(map(str, arguments))}`", attempt).returncode

    def status(self):
        return self.json("cluster", "status")

    def leader(self):
        def find():
            for node in self.running():
                node.must_run()
                if not self.is_cluster or LEADS.encode() in self.client.send(node.debug, "GET", "/metrics").body:
                    return node
            return None

        return until(f"{self.name} has a leader", find)

    def verify(self):
        """Runs `verify`, and returns the kinds of damage that it counted. Orphans are not damage."""
        output = self.admin("verify", allow=(PROBLEMS_FOUND,)).stdout
        return re.findall(r"^(missing|wrong size|wrong hash|unreadable|incomplete\D*?) +[1-9]", output, re.MULTILINE)

    def wait_for_archive(self):
        """Waits until the archive has everything that was acknowledged."""

        def applied(status):
            return max(it["status"]["last_applied_index"] for it in status["members"] if it["status"])

        if self.is_cluster:
            index = applied(self.status())
            until(
                f"{self.name} has archived entry {index}",
                lambda: (self.status()["archive"] or {"index": 0})["index"] >= index,
            )


def text(address):
    return "{}:{}".format(*address)
