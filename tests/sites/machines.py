"""Sites from `roadstead init`, with each machine in a network namespace. Needs the namespaces of `run`."""

import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path

from kit.processes import BINARY, Daemon, execute
from kit.waiting import wait_for

SHARED_NAME = "registry.example.com"
# crane would also try plain HTTP on a private address, so this range is one for documentation.
SUBNET = "192.0.2"
CONFIG = Path("/etc/roadstead/config.yml")
DATA = Path("/run/data")
LINK_SOURCE = Path(__file__).resolve().parents[1] / "sick/link.c"
ROUND_TRIP = 0.040


class Network:
    """A switch for each site, and a long link between them. The test's own machine is at east."""

    def __init__(self, cleanup, directory):
        assert os.getpid() == 1, "this test changes /etc and the network; start it with tests/sites/run"
        self._cleanup = cleanup
        self._addresses = {"localhost": "127.0.0.1"}
        execute("cc", "-O2", "-o", directory / "link", LINK_SOURCE)
        command = [directory / "link", "to-west", "to-east", "0", str(ROUND_TRIP / 2), "0", "0", "0"]
        link = subprocess.Popen(["nice", "-n", "-20", *command], stdout=subprocess.PIPE)
        cleanup(link.communicate)
        cleanup(link.kill)
        assert link.stdout.readline(), "the link did not start; it requires /dev/net/tun"
        for number, (site, end) in enumerate((("east", "to-west"), ("west", "to-east"))):
            # Without its own MAC address, a bridge changes it as ports are added.
            execute("ip", "link", "add", f"lan-{site}", "address", f"02:00:00:00:00:0{number + 1}", "up", "type", "bridge")
            cleanup(execute, "ip", "link", "delete", f"lan-{site}")
            execute("ip", "link", "set", end, "up", "master", f"lan-{site}")
        execute("ip", "link", "set", "lan-west", "arp", "off")
        execute("ip", "address", "add", f"{SUBNET}.1/24", "dev", "lan-east")

    def add(self, site, host):
        """Creates a machine, and returns its address. Its namespace has the name of the host."""
        link = host.partition(".")[0]
        address = self._addresses[host] = f"{SUBNET}.{10 + len(self._addresses)}"
        execute("ip", "netns", "add", host)
        self._cleanup(execute, "ip", "netns", "delete", host)
        execute("ip", "link", "add", link, "up", "master", f"lan-{site}", "type", "veth", "peer", "name", "eth0", "netns", host)
        self._cleanup(execute, "ip", "link", "delete", link)
        commands = f"address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
        execute("ip", "-n", host, "-batch", "-", stdin=commands)
        return address

    @contextlib.contextmanager
    def cut(self, east, west):
        """Keeps the nodes of each site from reaching the other site. Clients still reach both."""

        def routes(verb):
            for site, other in ((east, west), (west, east)):
                for node in site.nodes:
                    execute("ip", "-n", node, "route", verb, "blackhole", self._addresses[other.host])

        routes("add")
        yield
        routes("delete")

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
        self.nodes = [f"{name}{number}.example.com" for number in (1, 2, 3)]
        self._disks = directory / f"{name}-disks"
        self._processes = {}
        proxy = network.add(name, self.host)
        for node in self.nodes:
            network.add(name, node)
        cleanup(self.kill)
        execute(
            BINARY, "init", self.setup, f"--host={self.host}", f"--proxy={proxy}", f"--node={','.join(self.nodes)}",
            f"--shared-directory={self._disks}/store", f"--data-dir={DATA}",
        )

    def _on(self, node):
        """The prefix of a command that runs on a node. `ip netns exec` keeps the mounts private."""
        mounts = f"mount --bind {self.setup}/nodes/{node} {CONFIG.parent}; mount --bind {self._disks}/{node} {DATA}"
        return ["ip", "netns", "exec", node, "sh", "-ec", f'{mounts}; exec "$@"', "sh"]

    def _spawn(self, host, *command):
        self._processes[host] = Daemon(command, self.setup.with_name(f"{host}.log"), env={"PATH": os.environ["PATH"]})

    def start(self):
        """Starts the machines that are down."""
        for directory in (CONFIG.parent, DATA, *(self._disks / name for name in ("store", *self.nodes))):
            directory.mkdir(parents=True, exist_ok=True)
        for node in self.nodes:
            if node not in self._processes:
                self._spawn(node, *self._on(node), BINARY, "serve", CONFIG)
        for node in self.nodes:
            self._wait_for(f"{node}:5000")
        if self.host not in self._processes:
            self._spawn(self.host, "ip", "netns", "exec", self.host, "haproxy", "-db", "-f", self.setup / "haproxy/haproxy.cfg")
        self._wait_for(self.host)

    def members(self):
        variables = {"PATH": os.environ["PATH"], "HOME": self._disks}
        command = (BINARY, "cluster", "status", "--output=json", "--address=127.0.0.1:5055")
        return json.loads(execute(*self._on(self.nodes[0]), *command, env=variables).stdout)["members"]

    def leader(self):
        (address,) = (it["address"] for it in self.members() if it["status"] and it["status"]["role"] == "leader")
        return address.partition(":")[0]

    def _wait_for(self, address):
        request = ("curl", "-fsS", "--noproxy", "*", "--cacert", self.setup.with_name("east") / "ca/https-ca.pem", f"https://{address}/readyz")
        wait_for(f"{address} is ready", lambda: execute(*request))

    def kill(self, *hosts):
        """Kills some machines, or all."""
        processes = [self._processes.pop(host) for host in hosts or list(self._processes)]
        for process in processes:
            process.kill()
        for process in processes:
            process.end()

    def erase(self):
        shutil.rmtree(self._disks)
