"""A Kubernetes cluster of one node, with a real kubelet, Services and DNS. `kube-node` runs it."""

import contextlib
import functools
import http.client
import json
import os
import socket
import ssl
import struct
import subprocess
import threading
from pathlib import Path

from engine import docker
from harness import BINARY, DEPLOY, directory, run, shared, tool
from kit.waiting import wait_for

# The two ends of the link between the test and the node. Pods reach the test's servers at HOST.
HOST, NODE = "10.243.0.1", "10.243.0.2"
# The node's address in the network of the pods, where the API server and DNS listen.
ADDRESS = "10.244.0.1"
TOKEN = "test-token"
# The registry for which the kubelet runs `roadstead credential-provider`.
SECRETLESS = f"{HOST}:5110"
# DNS caches the names in these namespaces for 30 seconds, as many clusters do. The others save that time.
CACHED_NAMESPACES = ("cached-scale", "cached-delete", "cached-uninstall", "cached-versions")
PROGRAMS = {
    "coredns": "coredns", "etcd": "etcd", "kubernetes-client": "kubectl",
    "kubernetes-node": "kubelet", "kubernetes-server": "kube-apiserver",
}


class Cluster:
    def __init__(self):
        self.home = directory()
        self.kubeconfig = self.home / "kubeconfig"
        self.images = set()
        self._install_provider()
        self._start()
        self.ca = (self.home / "ca.pem").read_text()
        self.tls = ssl.create_default_context(cadata=self.ca)
        self._connect()
        self._keep_logs()
        self.load(pause_image())
        try:
            wait_for("the kubelet", lambda: self.kubectl("wait", "--for=condition=Ready", "node/node"))
            wait_for("the controllers", lambda: self.get("/api/v1/namespaces/default/serviceaccounts/default"))
        except AssertionError as error:
            raise AssertionError(f"{error}\n{run('tail', '--lines=5', *self.home.glob('log/*.log'))}") from None

    def _install_provider(self) -> None:
        providers = self.home / "providers"
        providers.mkdir()
        (providers / "roadstead").symlink_to(BINARY.resolve())
        settings = (DEPLOY / "credential-provider/kubelet.yaml").read_text()
        (providers / "kubelet.yaml").write_text(settings.replace("registry.example.com", SECRETLESS))

    def _start(self):
        # The distribution's containerd and iptables come first, because conda's environments bundle others.
        path = ["/usr/sbin", "/usr/bin", *(str(tool(*program).parent) for program in PROGRAMS.items()), os.environ["PATH"]]
        zones = " ".join(f"{namespace}.svc.cluster.local" for namespace in CACHED_NAMESPACES)
        log = self.home / "node.log"
        with open(log, "w") as output:
            # In its own session, so that Ctrl-C lets it clean up. It stops when its input closes.
            process = subprocess.Popen(
                [Path(__file__).with_name("kube-node")], cwd=self.home, env={"PATH": ":".join(path), "CACHED_ZONES": zones},
                stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True,
            )
        shared.callback(process.communicate, timeout=240)
        wait_for("the node to start", lambda: process.poll() is not None or (self.home / "started").exists(), 240)
        assert process.poll() is None, f"the node failed to start:\n{log.read_text()[-4000:]}"
        self.pid = (self.home / "pid").read_text().strip()
        self._input = process.stdin

    def set_controller_gates(self, gates: str) -> None:
        """Restarts the controllers with these feature gates."""
        self._input.write(f"{gates}\n".encode())
        self._input.flush()
        wait_for("the controllers to restart", lambda: (self.home / "gates").read_text() == gates)

    def _connect(self):
        run("ip", "link", "add", "kube", "type", "veth", "peer", "name", "test", "netns", self.pid)
        for execute, link, address in ((run, "kube", HOST), (self.run, "test", NODE)):
            execute("ip", "address", "add", f"{address}/30", "dev", link)
            execute("ip", "link", "set", link, "up")
        for network in ("10.244.0.0/24", "10.96.0.0/24"):
            run("ip", "route", "add", network, "via", NODE)

    def _keep_logs(self):
        """Links each container's log into another directory, because the kubelet deletes it with the pod."""
        self.kept, stopped = directory(), threading.Event()

        def link():
            while not stopped.wait(0.2):
                with contextlib.suppress(FileNotFoundError):
                    for log in self.home.glob("log/pods/*/*/*.log"):
                        with contextlib.suppress(FileExistsError):
                            os.link(log, self.kept / "_".join(log.parts[-3:]))

        threading.Thread(target=link, daemon=True).start()
        shared.callback(stopped.set)

    def logs(self, namespace, pod="*", uid="*"):
        """Returns the output of each run of the matching pods' containers, also of deleted ones, oldest first."""
        texts = (file.read_text() for file in self.kept.glob(f"{namespace}_{pod}_{uid}_*.log"))
        # Each line starts with a time, a stream and a flag.
        return ["\n".join(line.split(" ", 3)[-1] for line in text.splitlines()) for text in sorted(texts) if text]

    def run(self, *command, **options):
        """Runs a command on the node."""
        return run("nsenter", f"--target={self.pid}", "--user", "--net", "--mount", "--pid", *command, **options)

    def kubectl(self, *arguments, **options):
        program, cache = tool("kubernetes-client", "kubectl"), self.home / "cache"
        return run(program, f"--kubeconfig={self.kubeconfig}", f"--cache-dir={cache}", *arguments, **options)

    def create(self, manifest, *options):
        self.kubectl("create", "--filename=-", *options, stdin=json.dumps(manifest))

    def get(self, path):
        """Returns an object of the API, or None. Polling with kubectl would take too much CPU time."""
        with contextlib.closing(http.client.HTTPSConnection(ADDRESS, 6443, timeout=60, context=self.tls)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            content = json.load(response)
        assert response.status in (200, 404), f"GET {path}: {content}"
        return content if response.status == 200 else None

    def cached_seconds(self, name):
        """Resolves a name, and returns how much longer the cluster's DNS will give the same answer."""
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        # One question, for an A record.
        query = struct.pack("!6H", 0, 0, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 1, 1)
        with socket.socket(type=socket.SOCK_DGRAM) as connection:
            connection.settimeout(5)
            connection.sendto(query, (ADDRESS, 53))
            # The response ends with the record's time to live, length and address.
            return struct.unpack("!IH4s", connection.recv(512)[-10:])[0]

    def load(self, image):
        """Copies an image from the private Docker daemon to the node, and returns its name."""
        if image not in self.images:
            archive = self.home / "image.tar"
            docker("save", f"--output={archive}", image)
            wait_for("containerd", lambda: self.run("ctr", "version"))
            self.run("ctr", "--namespace=k8s.io", "images", "import", archive)
            archive.unlink()
            self.images.add(image)
        return image

    def add_registry(self, name, url, ca=None):
        """Makes the container runtime pull the images of the registry `name` from `url`."""
        files = self.home / "certs.d" / name
        files.mkdir()
        settings = f'server = "{url}"\n[host."{url}"]\n'
        if ca:
            (files / "ca.pem").write_text(ca)
            settings += f'ca = "{files}/ca.pem"\n'
        (files / "hosts.toml").write_text(settings)


cluster = functools.cache(Cluster)


@functools.cache
def pause_image():
    """Builds the image of the process that holds a pod's namespaces."""
    root = directory()
    run("cc", "-static", "-xc", "-o", root / "pause", "-", stdin="#include <unistd.h>\nint main(void) { pause(); }")
    run("tar", "-cf", "root.tar", "pause", cwd=root)
    docker("import", '--change=ENTRYPOINT ["/pause"]', root / "root.tar", "localhost/pause:test")
    return "localhost/pause:test"
