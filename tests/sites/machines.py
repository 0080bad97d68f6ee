"""Sites from `roadstead init`, with each machine in a network namespace. Needs the namespaces of `run`."""

import os
import shutil
from pathlib import Path

from kit.processes import BINARY, Daemon, execute
from kit.waiting import wait_for

SHARED_NAME = "registry.example.com"
# crane would also try plain HTTP on a private address, so this range is one for documentation.
SUBNET = "192.0.2"
CONFIG = Path("/etc/roadstead/config.yml")
DATA = Path("/run/data")


class Network:
    def __init__(self, cleanup):
        assert os.getpid() == 1, "this test changes /etc and the network; start it with tests/sites/run"
        self._cleanup = cleanup
        self._addresses = {"localhost": "127.0.0.1"}
        # Without its own MAC address, a bridge changes it as ports are added.
        execute("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        cleanup(execute, "ip", "link", "delete", "lan")
        execute("ip", "address", "add", f"{SUBNET}.1/24", "dev", "lan")

    def add(self, host):
        """Creates a machine, and returns its address. Its namespace has the name of the host."""
        link = host.partition(".")[0]
        address = self._addresses[host] = f"{SUBNET}.{10 + len(self._addresses)}"
        execute("ip", "netns", "add", host)
        self._cleanup(execute, "ip", "netns", "delete", host)
        execute("ip", "link", "add", link, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns", host)
        self._cleanup(execute, "ip", "link", "delete", link)
        commands = f"address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
        execute("ip", "-n", host, "-batch", "-", stdin=commands)
        return address

    def point_at(self, site):
        """Points the shared name at a site."""
        addresses = {**self._addresses, SHARED_NAME: self._addresses[site.host]}
        hosts = Path("/etc/hosts.new")
        hosts.write_text("".join(f"{address} {host}\n" for host, address in addresses.items()))
        hosts.replace("/etc/hosts")


class Site:
    """Three nodes that share a directory, behind HAProxy."""

    def __init__(self, cleanup, network, directory, name):
        self.name = name
        self.host = f"{name}.example.com"
        self.setup = directory / name
        self._nodes = [f"{name}{number}.example.com" for number in (1, 2, 3)]
        self._disks = directory / f"{name}-disks"
        self._processes = []
        proxy = network.add(self.host)
        for node in self._nodes:
            network.add(node)
        cleanup(self.kill)
        execute(
            BINARY, "init", self.setup, f"--host={self.host}", f"--proxy={proxy}", f"--node={','.join(self._nodes)}",
            f"--shared-directory={self._disks}/store", f"--data-dir={DATA}",
        )

    def _on(self, node):
        """The prefix of a command that runs on a node. `ip netns exec` keeps the mounts private."""
        mounts = f"mount --bind {self.setup}/nodes/{node} {CONFIG.parent}; mount --bind {self._disks}/{node} {DATA}"
        return ["ip", "netns", "exec", node, "sh", "-ec", f'{mounts}; exec "$@"', "sh"]

    def _spawn(self, host, *command):
        self._processes.append(Daemon(command, self.setup.with_name(f"{host}.log"), env={"PATH": os.environ["PATH"]}))

    def start(self):
        self.start_nodes()
        self.start_balancer()

    def start_nodes(self):
        for directory in (CONFIG.parent, DATA, *(self._disks / name for name in ("store", *self._nodes))):
            directory.mkdir(parents=True, exist_ok=True)
        for node in self._nodes:
            self._spawn(node, *self._on(node), BINARY, "serve", CONFIG)
        for node in self._nodes:
            self._wait_for(f"{node}:5000")

    def on_node(self, *arguments):
        """Runs the CLI on a node, which needs no load balancer."""
        variables = {"PATH": os.environ["PATH"], "HOME": self._disks}
        return execute(*self._on(self._nodes[0]), BINARY, *arguments, "--address=127.0.0.1:5055", env=variables)

    def start_balancer(self):
        self._spawn(self.host, "ip", "netns", "exec", self.host, "haproxy", "-db", "-f", self.setup / "haproxy/haproxy.cfg")
        self._wait_for(self.host)

    def _wait_for(self, address):
        request = ("curl", "-fsS", "--noproxy", "*", "--cacert", self.setup.with_name("ca.pem"), f"https://{address}/readyz")
        wait_for(f"{address} is ready", lambda: execute(*request))

    def kill(self):
        for process in self._processes:
            process.kill()
        while self._processes:
            self._processes.pop().end()

    def erase(self):
        shutil.rmtree(self._disks)
