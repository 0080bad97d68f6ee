"""Sites from `roadstead init`, with each machine in a network namespace. Needs the namespaces of `run`."""

import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

from kit.clusters import Cluster
from kit.nodes import Node
from kit.processes import BINARY, execute
from kit.servers import Server
from kit.waiting import DEADLINE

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
                    execute("ip", "-n", node.name, "route", verb, "blackhole", self._addresses[other.host])

        routes("add")
        yield
        routes("delete")

    def point_at(self, site):
        """Points the shared name at a site."""
        addresses = {**self._addresses, SHARED_NAME: self._addresses[site.host]}
        hosts = Path("/etc/hosts.new")
        hosts.write_text("".join(f"{address} {host}\n" for host, address in addresses.items()))
        hosts.replace("/etc/hosts")


class Machine(Server):
    ready_timeout, max_delay, has_own_session = DEADLINE, 0.3, False
    inherited = {"PATH": os.environ["PATH"]}


class Member(Machine, Node):
    def __init__(self, site, host):
        log = site.setup.with_name(f"{host}.log")
        super().__init__(site.setup.parent, name=host, log=log, config=CONFIG, address=f"{host}:5000", admin="127.0.0.1:5055")
        self.debug = f"{host}:5002"
        # `ip netns exec` keeps these mounts private.
        mounts = f"mount --bind {site.setup}/nodes/{host} {CONFIG.parent}; mount --bind {site.disks}/{host} {DATA}"
        self.prefix = ["ip", "netns", "exec", host, "sh", "-ec", f'{mounts}; exec "$@"', "sh"]


class Site(Cluster):
    """Three nodes that share a directory, behind HAProxy."""

    def __init__(self, cleanup, network, directory, name):
        self.host, self.setup, self.disks = f"{name}.example.com", directory / name, directory / f"{name}-disks"
        hosts = [f"{name}{number}.example.com" for number in (1, 2, 3)]
        super().__init__(name, [Member(self, host) for host in hosts])
        haproxy = ("ip", "netns", "exec", self.host, "haproxy", "-db", "-f", self.setup / "haproxy/haproxy.cfg")
        self._proxy = Machine(self.host, directory, haproxy, self.host, directory / f"{self.host}.log")
        self._machines = (*self.nodes, self._proxy)
        for machine in self._machines:
            machine.ca = directory / "east/ca/https-ca.pem"
        proxy = network.add(name, self.host)
        for host in hosts:
            network.add(name, host)
        cleanup(self.kill)
        execute(
            BINARY, "init", self.setup, f"--host={self.host}", f"--proxy={proxy}", f"--node={','.join(hosts)}",
            f"--shared-directory={self.disks}/store", f"--data-dir={DATA}",
        )

    def start(self):
        """Starts the machines that are down."""
        for directory in (CONFIG.parent, DATA, self.disks / "store", *(self.disks / node.name for node in self.nodes)):
            directory.mkdir(parents=True, exist_ok=True)
        super().start()
        if not self._proxy.is_started:
            self._proxy.serve()
        self._proxy.wait_until_ready()

    def kill(self):
        """Kills all machines at the same time."""
        machines = [machine for machine in self._machines if machine.is_started]
        for machine in machines:
            machine.send_signal(signal.SIGKILL)
        for machine in machines:
            machine.end()

    def erase(self):
        shutil.rmtree(self.disks)
