"""The setups that `roadstead init` writes, with each node in a network namespace."""

import contextlib
import glob
import os
import shutil
from pathlib import Path

import s3_servers
import server
from client import Client
from harness import Server, run
from kit import clusters
from kit.processes import BINARY
from kit.waiting import wait_for
from unit import Unit

FAKETIME, *_ = glob.glob("/usr/lib*/faketime/libfaketimeMT.so.1") + glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
# crane would also try plain HTTP on a private address, so these are from a range for documentation.
PROXY, STORE = "192.0.2.1", "192.0.2.2"
HOSTS = [f"192.0.2.1{number}" for number in range(1, 6)]
PEER_PORT, STORE_PORT = 7400, 9000
PROBLEMS_FOUND = 8
# The default differs between kernels, and decides whether transfers fill the queue of a narrow link.
USE_RENO = ("sh", "-c", "echo reno > /proc/sys/net/ipv4/tcp_congestion_control")


class Machine:
    """The host of a node, with its own network, disk and clock."""

    def __init__(self, cleanup, cluster, name, host):
        self.name, self.host, self.peer = name, host, f"{host}:{PEER_PORT}"
        self.files = cluster.setup / "nodes" / host
        self.disk, self.log = cluster.home / name, cluster.home / f"{name}.log"
        self.clock_file, self.slow_fsync_file = self.files / "clock", self.files / "slow-fsync"
        self.client = Client(f"{host}:5000", cluster.ca.read_text(), cluster.user)
        self.id = None
        config = cluster.home / "etc/config.yml"
        self.unit = Unit(self.files, name=name, log=self.log, config=config, address=self.client.address, admin="127.0.0.1:5055")
        self.unit.ca, self.unit.debug, self.unit.client_variables = cluster.ca, f"{host}:5002", dict(os.environ)
        # All nodes have the same paths in their files. `ip netns exec` keeps these mounts private.
        mounts = f"mount --bind {self.files} {cluster.home}/etc; mount --bind {self.disk} {cluster.home}/data"
        self.unit.prefix = ["ip", "netns", "exec", name, "sh", "-ec", f'{mounts}; exec "$@"', "sh"]

        run("ip", "netns", "add", name)
        cleanup(run, "ip", "netns", "delete", name)
        run("ip", "link", "add", name, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns", name)
        cleanup(run, "ip", "link", "delete", name)
        run("ip", "-n", name, "-batch", "-", stdin=f"address add {host}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")
        run("ip", "netns", "exec", name, *USE_RENO)
        # A disk in memory is slow or full only when a case makes it so.
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=512m", "tmpfs", self.disk)
        cleanup(run, "umount", "--lazy", self.disk)
        cleanup(self.unit.kill)

        self.clock_file.write_text("+0")
        with open(self.files / "environment", "a") as environment:
            environment.write(f"""
PATH={cluster.home}
AWS_EC2_METADATA_DISABLED=true
LD_PRELOAD={cluster.home}/slow_fsync.so:{FAKETIME}
SLOW_FSYNC_FILE={self.slow_fsync_file}
FAKETIME_TIMESTAMP_FILE={self.clock_file}
FAKETIME_NO_CACHE=1
FAKETIME_DONT_FAKE_MONOTONIC=1
NO_FAKE_STAT=1
ROADSTEAD_DEPENDENCY_QUIET_MS=20000
""")

    def configure(self, settings):
        """Sets keys such as `cluster.heartbeat` in the unit's environment file, for the next start."""
        with open(self.files / "environment", "a") as environment:
            for key, value in settings.items():
                print(f"REGISTRY_{key.replace('.', '_').upper()}={value}", file=environment)

    def start(self):
        self.unit.serve()

    def restart(self):
        assert (status := self.unit.stop()) == 0, f"{self.name} exited with {status}"
        self.start()

    def run(self, *command):
        return run(*self.unit.prefix, *command)

    def admin(self, *arguments, allow=()):
        """Runs the CLI on this machine. It must exit with 0 or a status in `allow`."""
        return self.unit.run(*arguments, statuses=(0, *allow))

    def passes_config_check(self):
        return self.admin("config", "check", self.unit.config, allow=(3, 4)).returncode == 0

    def status(self):
        return self.unit.json("cluster", "status")

    def conditions(self):
        return self.unit.json("doctor", statuses=(0, PROBLEMS_FOUND))["conditions"]

    def metrics(self):
        """Scrapes the node from another machine."""
        return self.unit.metrics(timeout=3)

    def is_leader(self):
        return self.metrics()["roadstead_raft_is_leader"] == 1

    def erase(self):
        shutil.rmtree(self.disk / "metadata")


class Site:
    """A network, and the files from which its nodes start."""

    def __init__(self, stack: contextlib.ExitStack, home: Path):
        self.home, self.setup = home, home / "setup"
        self.ca = self.setup / "ca/https-ca.pem"
        cleanup = stack.callback
        for name in ("etc", "data"):
            (home / name).mkdir()
        (home / "roadstead").symlink_to(BINARY)
        run("cc", "-shared", "-fPIC", "-o", home / "slow_fsync.so", Path(__file__).with_name("slow_fsync.c"))
        run("cc", "-O", "-o", home / "link", Path(__file__).with_name("link.c"))
        run(*USE_RENO)
        # Without its own MAC address, a bridge changes it as ports are added.
        run("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        cleanup(run, "ip", "link", "delete", "lan")
        for address in (PROXY, STORE):
            run("ip", "address", "add", f"{address}/24", "dev", "lan")

    def _init(self, cleanup, hosts, *options):
        run(BINARY, "init", self.setup, f"--config-dir={self.home}/etc", f"--data-dir={self.home}/data", *options)
        self.password = (self.setup / "admin-password").read_text().strip()
        self.user = f"admin:{self.password}"
        self.nodes = [Machine(cleanup, self, f"node{number}", host) for number, host in enumerate(hosts, 1)]


class SingleNode(Site):
    """One node without a proxy, which keeps blobs and metadata on the same disk."""

    def __init__(self, stack, home):
        super().__init__(stack, home)
        self._init(stack.callback, HOSTS[:1], f"--host={HOSTS[0]}")
        self.nodes[0].start()

    def wait_until_healthy(self):
        wait_for("a healthy node", lambda: self.nodes[0].client.ready() and not self.nodes[0].conditions(), 90)


class Cluster(Site):
    """Three or five nodes behind HAProxy, with MinIO as their store."""

    def __init__(self, stack, home, size=3, settings=None):
        super().__init__(stack, home)
        cleanup, hosts = stack.callback, HOSTS[:size]
        self.store = self._start_store(stack)
        self._init(
            cleanup, hosts, f"--host={PROXY}", f"--proxy={PROXY}", f"--node={','.join(hosts)}",
            f"--s3-bucket={self.store.bucket}", f"--s3-region={self.store.region}",
            f"--s3-endpoint=http://{STORE}:{STORE_PORT}",
        )
        credentials = {"storage.s3.accesskey": self.store.access_key, "storage.s3.secretkey": self.store.secret_key}
        for node in self.nodes:
            node.configure({**credentials, **(settings or {})})
        clusters.Cluster("the cluster", [node.unit for node in self.nodes]).form()
        ids = {it["address"]: it["node"] for it in self.nodes[0].status()["members"]}
        for node in self.nodes:
            node.id = ids[node.peer]

        # The second file only lets the test read the state of the servers.
        (home / "stats.cfg").write_text("listen test-stats\n bind 127.0.0.1:8404\n mode http\n stats uri /\n")
        proxy = Server(cleanup, "haproxy", "-db", "-f", self.setup / "haproxy/haproxy.cfg", "-f", home / "stats.cfg")
        cleanup(lambda: (home / "haproxy.log").write_text(proxy.log()))
        proxy.wait_for("HAProxy", lambda: not self.servers_down())
        login = ("login", f"https://{PROXY}", f"--ca={self.ca}", "--username=admin", "--password-stdin")
        self.remote(*login, stdin=self.password)

    def _start_store(self, stack):
        """Starts MinIO, which listens on loopback, and a relay through which the nodes reach it."""
        # /run is in memory, so a busy disk of the host does not make the store slow.
        directory = Path("/run", self.home.name)
        stack.callback(shutil.rmtree, directory)
        store = stack.enter_context(server.running("minio", directory, s3_servers.minio))
        relay = f"global\n maxconn 500\nlisten s3\n bind {STORE}:{STORE_PORT}\n server minio 127.0.0.1:{store.port}\n"
        (directory / "relay.cfg").write_text(relay)
        process = Server(stack.callback, "haproxy", "-db", "-f", directory / "relay.cfg")
        process.wait_for("the store", lambda: Client(f"{STORE}:{STORE_PORT}").request("GET", "/minio/health/live"))
        return store

    def remote(self, *arguments, **options):
        """Runs the CLI on a workstation, which reaches the admin port through HAProxy."""
        return run(BINARY, *arguments, env={"ROADSTEAD_CONTEXTS": str(self.home / "contexts.json")}, **options)

    def servers_down(self):
        rows = Client("127.0.0.1:8404").request("GET", "/;csv").body.decode().splitlines()
        return ["/".join(row.split(",")[:2]) for row in rows if ",DOWN" in row]

    def by_role(self):
        """Returns the leader, and then the followers."""
        leader = wait_for("a leader", lambda: self.nodes[0].status()["leader"])
        return sorted(self.nodes, key=lambda node: node.id != leader)

    def assign(self, role):
        """Returns a node with the role, a peer with the other role, and the third node."""
        leader, follower, third = self.by_role()
        return (leader, follower, third) if role == "leader" else (follower, leader, third)

    def leader_changes(self):
        """Returns a function that counts the changes of leader from now on."""

        def totals():
            return [node.metrics()["roadstead_raft_leader_changes_total"] for node in self.nodes]

        before = totals()
        return lambda: int(max(new - old for old, new in zip(before, totals(), strict=True)))

    def wait_until_healthy(self):
        def is_healthy():
            assert not (down := self.servers_down()), f"HAProxy does not use {down}"
            for node in self.nodes:
                node.client.ready()
                exported = [series for series in node.metrics() if series.startswith("roadstead_condition{")]
                assert not exported, f"{node.name} exports {exported}; doctor reports {node.conditions()}"
            for node in self.nodes:
                assert not (conditions := node.conditions()), f"doctor on {node.name} reports {conditions}"
            return True

        wait_for("a healthy cluster", is_healthy, 90)
