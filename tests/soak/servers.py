"""The processes under test: Roadstead sites and Distribution."""

import contextlib
import copy
import json
import os
import re
import shutil
import subprocess
from collections import defaultdict
from pathlib import Path

from client import TIMEOUT, Client
from failure import DEADLINE, Failure, require, until
from kit import nodes
from kit.clusters import Cluster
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
    timeout, ready_timeout, max_delay, has_own_session = TIMEOUT, DEADLINE, 1, False
    inherited = ISOLATED

    def __init__(self, world, name, command=()):
        super().__init__(name, world.directory, command, text(world.new_address()), world.directory / f"{name}.log")
        world.processes.append(self)


class Registry(Cluster):
    """Processes that serve the same content."""

    has_referrers_api = False
    max_delay = 1

    def __init__(self, world, name, nodes, authorization=None):
        super().__init__(name, nodes)
        self._avoided = None
        self.client = Client(name, self.addresses, authorization)
        # Other registries connect through this.
        self.front = Relay(world.new_address(), lambda: map(split, self.addresses()))
        # The digests that have been pulled and compared, by repository.
        self.verified = defaultdict(set)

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


class Distribution(Registry):
    def __init__(self, world, name, storage):
        config = world.directory / f"{name}.yml"
        node = Process(world, name, [os.environ.get("DISTRIBUTION") or "docker-registry", "serve", config])
        node.config, node.ready_path = config, "/v2/"
        storage = {**storage, "delete": {"enabled": True}, "redirect": {"disable": True}}
        sections = {"version": "0.1", "log": {"level": "warn"}, "http": {"addr": node.address}, "storage": storage}
        config.write_text(json.dumps(sections, indent=2))
        super().__init__(world, name, [node])


class Node(nodes.Node):
    """Takes its configuration and its environment from the site at each start."""

    timeout, ready_timeout, max_delay, has_own_session = TIMEOUT, DEADLINE, 1, False
    command_timeout = DEADLINE

    def __init__(self, world, site, name):
        home, log = world.directory / name, world.directory / f"{name}.log"
        super().__init__(home, binary=world.binary, name=name, log=log, new_address=lambda: text(world.new_address()))
        self.export_metrics()
        self.cluster.update(proposaltimeout="4s", drain={"notice": "0s", "timeout": "2s"})
        self.remote, self.peer_relay, self._site = text(world.new_address()), None, site
        self.slow_fsync_file = home / "slow-fsync"
        if "sickness" in world.features:
            self.variables = {"LD_PRELOAD": world.slow_fsync_library(), "SLOW_FSYNC_FILE": self.slow_fsync_file}
        world.processes.append(self)

    @property
    def inherited(self):
        return self._site.environment

    def configuration(self):
        return self._site.settings(self)

    def is_leader(self):
        return not self._site.is_cluster or super().is_leader()

    def relay_peers(self, address):
        """Peers still connect to `peer`, but the node listens at `address`."""
        self.cluster["listen"], self.peer_relay = text(address), Relay(split(self.peer), lambda: [address])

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
        members = [Node(world, self, f"{name}{number + 1}") for number in range(size)]
        super().__init__(world, name, members, world.authorization)
        self.is_cluster = size > 1
        if self.is_cluster:
            # Local reads may be stale, as documented, and could not be told from wrong ones.
            self.join(heartbeat="400ms", election={"min": "1200ms", "max": "2s"}, reads={"local_after": "10m"})
            for node in self.nodes:
                node.cluster["advertise"] = node.peer
                # Only where it is needed, because a relay hides the refused connections that start an early election.
                if "sickness" in world.features:
                    node.relay_peers(world.new_address())
        # The directories of the bucket that are its store and, during a move, `storage.next`.
        self.root, self.next_root = name, None
        self.store = Relay(world.new_address(), lambda: [world.bucket.address])
        self.environment = {**ISOLATED, **BOUNDS, "TMPDIR": str(world.directory)}
        self.environment["ROADSTEAD_CONTEXTS"] = str(world.directory / f"{name}-contexts.json")
        self._world = world

    def settings(self, node):
        config = {**self._world.settings(self), "http": copy.deepcopy(node.http), "cluster": copy.deepcopy(node.cluster)}
        if self._world.has_remote_admin:
            files = self._world.certificates() / split(node.remote)[0]
            tls = {"certificate": f"{files}.pem", "key": f"{files}.key"}
            config["cluster"]["admin"].update(listen=node.remote, tls=tls)
        return config

    def run(self, *arguments, allow=(), stdin="", **variables):
        """Runs a command without an address, and logs it. An exit code other than 0 and those in `allow` fails the seed."""
        command, environment = " ".join(map(str, arguments)), {**self.environment, **variables}
        try:
            result = self.nodes[0].run(*arguments, status=None, stdin=stdin, env=environment)
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name}: `{command}` timed out after {DEADLINE} s") from None
        summary = f"`{command}` exited with {result.returncode}"
        with open(self._world.directory / "commands.log", "a") as log:
            print(f"{self._world.clock()} {self.name}: {summary}\n{result.output}", file=log)
        require(result.returncode in (0, *allow), f"{self.name}: {summary}: {result.output[-600:]}")
        return result

    def admin(self, *arguments, allow=()):
        """Runs a command against the leader, and repeats it while there is none."""

        def attempt():
            node = self.leader()
            result = self.run(*arguments, "--address", node.admin, allow=range(1, 9))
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
            result = self.run(*arguments, "--address", node.admin, allow=(UNREACHABLE, *allow))
            return None if result.returncode == UNREACHABLE else result

        return until(f"{node.name} accepts `{' '.join(map(str, arguments))}`", attempt).returncode

    def status(self):
        return self.json("cluster", "status")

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


def split(address):
    host, _, port = address.partition(":")
    return host, int(port)
