"""The machines that the tutorials assume: a workstation, servers that boot systemd, and an S3 service.

Each machine is a container of the private Docker daemon, which is also the workstation's Docker Engine.
"""

import functools
import os
import shutil
import signal
from pathlib import Path

import s3_servers
import server
from engine import SYSTEMD_COMMAND, SYSTEMD_OPTIONS, docker, environment
from harness import Server, certificates, directory, packages, run, shared, tool
from kit.waiting import wait_for
from page import Shell, shared_files

NETWORK, GATEWAY, S3 = "10.0.0.0/24", "10.0.0.1", "s3.example.com"
NODES = {f"node{number}.example.com": f"10.0.0.1{number}" for number in (1, 2, 3)}
SERVERS = {"registry.example.com": "10.0.0.10", **NODES}
SPARE_NODES = {f"node{number}.example.com": f"10.0.0.1{number}" for number in (4, 5)}
# These share the address of registry.example.com.
PROXIES = {f"proxy{number}.example.com": f"10.0.0.2{number}" for number in (1, 2)}
HOME = "/srv/reader"

# Stop the daemons and containers on SIGTERM, as on Ctrl-C.
signal.signal(signal.SIGTERM, signal.default_int_handler)

# The machines have no package mirror, so HAProxy is already installed, but disabled.
MACHINE = f"""
FROM localhost/server-rootfs
COPY ca.pem /usr/local/share/ca-certificates/s3.crt
RUN update-ca-certificates && useradd --create-home --home-dir {HOME} --shell /bin/bash reader \\
 && echo 'reader ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/reader \\
 && su reader -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519 && cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys' \\
 && echo "*.example.com,10.0.0.* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts \\
 && echo DefaultEnvironment=AWS_EC2_METADATA_DISABLED=true >>/etc/systemd/system.conf \\
 && echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/no-sync \\
 && rm /etc/apt/sources.list \\
 && systemctl disable haproxy firewalld && systemctl mask timers.target getty.target systemd-logind e2scrub_reap
"""
# Docker Hub is out of reach, so `FROM busybox` finds this image locally.
BUSYBOX = """
FROM scratch
COPY --from=localhost/server-rootfs /bin/busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
"""


@functools.cache
def s3_certificates():
    """The machines trust this CA, as they would trust the public CA of an S3 service."""
    return certificates(S3)


def resolve(addresses):
    """Sets names in the hosts file of all machines. It never shrinks, so that no lookup finds it empty."""
    with open("/etc/hosts", "r+") as hosts:
        known = {name: address for address, name in map(str.split, hosts)}
        hosts.seek(0)
        hosts.write("".join(f"{address:15} {name}\n" for name, address in (known | addresses).items()))


@functools.cache
def image():
    resolve({"workstation": "127.0.0.1", S3: GATEWAY, **SERVERS})
    docker("import", os.environ["SERVER_ROOTFS"], "localhost/server-rootfs")
    docker("build", "--network=none", "--tag=busybox", "-", stdin=BUSYBOX)
    docker("build", "--network=none", "--tag=localhost/machine", "--file=-", s3_certificates(), stdin=MACHINE)
    return "localhost/machine"


def start(cleanup, name, options, *command):
    machine = image()
    container = docker("run", "--detach", f"--hostname={name}", "--volume=/etc/hosts:/etc/hosts:ro", *options, machine, *command)
    cleanup(docker, "rm", "--force", container)
    return container


class Workstation(Shell):
    """An unprivileged user's session in a clone. It shares the network of the test and of Docker Engine."""

    def __init__(self, cleanup, mounts=None, **variables):
        files, socket = shared_files(), environment()["DOCKER_HOST"].removeprefix("unix://")
        mounts = {
            **(mounts or {}),
            packages(): f"{HOME}/clone/dist:ro",
            files: files,
            socket: "/run/docker.sock",
            "/etc/docker": "/etc/docker",
            "/usr/bin/docker": "/usr/bin/docker:ro",
            tool("kubernetes-client", "kubectl"): "/usr/bin/kubectl:ro",
            **{plugins: f"{plugins}:ro" for plugins in Path("/usr/libexec/docker").glob("cli-plugins")},
        }
        options = [
            "--network=host", "--user=reader", "--env=LANG=C.UTF-8", f"--group-add={os.stat(socket).st_gid}", f"--workdir={HOME}/clone",
            *(f"--volume={source}:{target}" for source, target in mounts.items()),
            *(f"--env={name}={value}" for name, value in variables.items()),
        ]
        container = start(cleanup, "workstation", options, "sleep", "infinity")
        super().__init__(cleanup, files, "/usr/bin/docker", f"--host=unix://{socket}", "exec", "--interactive", container, "bash")

    def use_kubernetes(self, kubeconfig):
        (self.files / "kubeconfig").write_text(kubeconfig.read_text())
        self.output(f"export KUBECONFIG={self.files}/kubeconfig")


@functools.cache
def network():
    return docker("network", "create", f"--subnet={NETWORK}", f"--gateway={GATEWAY}", "servers")


def boot_servers(cleanup, addresses):
    """Boots servers, and returns their containers by name once they accept SSH connections."""
    # keepalived adds an address.
    options = [f"--network={network()}", "--cap-add=NET_ADMIN", *SYSTEMD_OPTIONS]
    containers = {name: start(cleanup, name, [*options, f"--ip={address}"], *SYSTEMD_COMMAND) for name, address in addresses.items()}
    resolve(addresses)
    for name, container in containers.items():
        wait_for(name, functools.partial(docker, "exec", container, "systemctl", "is-active", "multi-user.target"))
    return containers


def start_s3(cleanup):
    """Starts Garage with an empty bucket, behind HAProxy for TLS."""
    home, files = directory(), s3_certificates()
    store = shared.enter_context(server.running("garage", home / "garage", s3_servers.garage))
    shutil.copy(files / f"{S3}.key", files / f"{S3}.pem.key")
    (home / "haproxy.cfg").write_text(f"""
global
    maxconn 200
listen s3
    bind {GATEWAY}:443 ssl crt {files}/{S3}.pem
    timeout connect 10s
    timeout client 5m
    timeout server 5m
    server garage 127.0.0.1:{store.port}
""")
    proxy = Server(cleanup, "haproxy", "-db", "-f", home / "haproxy.cfg")
    proxy.wait_for("the S3 service", lambda: run("ss", "--no-header", "--listening", "--tcp", f"src {GATEWAY}:443"))
    return store
