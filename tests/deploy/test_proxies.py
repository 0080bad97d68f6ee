"""The HAProxy file of `roadstead init`, and those of docs/guides/proxies.md."""

import contextlib
import http.server
import os
import re
import shutil
import signal
import socket
import ssl
import threading
import time
import unittest
from collections import Counter
from urllib.parse import urlencode

import failover
from client import Client
from crane import Crane
from harness import BINARY, Node, Server, add_hosts, code_blocks, directory, run, tool
from kit import clusters
from kit.images import sha256
from kit.waiting import wait_for

HOST = "registry.example.com"
# Clients connect from the address that they connect to.
CLIENT = "192.0.2.1"
NODES = {f"node{number}.example": f"127.0.0.1{number}" for number in (1, 2, 3)}
NODE_ADMIN_PORT = 5057


def localize(text, files):
    text = re.sub(r"(?<=\.example:)5056|(?<=5000,)5056", str(NODE_ADMIN_PORT), text)
    return re.sub("/etc/(nginx|traefik)", str(files), text)


def haproxy(files):
    config = files / "haproxy.cfg"
    config.write_text(localize(config.read_text(), files))
    return "haproxy", "-db", "-f", config


def nginx(files):
    (site,) = code_blocks("proxies.md", "## nginx")
    # The workers cannot enter `spool`, so a request fails if nginx buffers it on disk.
    temporary = "".join(f"{kind}_temp_path {files}/spool/{kind};" for kind in ("client_body", "proxy"))
    (files / "spool").mkdir(0o700)
    (files / "nginx.conf").write_text(
        f"daemon off; pid {files}/pid; worker_processes 2; error_log stderr; events {{}}\n"
        f"http {{ access_log off; {temporary}\n{localize(site, files)} }}"
    )
    return "nginx", "-e", "stderr", "-c", files / "nginx.conf"


def traefik(files):
    for name, text in zip(("traefik.yml", "roadstead.yml"), code_blocks("proxies.md", "## Traefik"), strict=False):
        (files / name).write_text(localize(text, files))
    return tool("traefik"), f"--configFile={files}/traefik.yml"


class Proxied:
    """A setup from `roadstead init`. Subclasses start the nodes and name the proxy."""

    @classmethod
    def setUpClass(cls):
        add_hosts(cls.addClassCleanup, {HOST: CLIENT, **NODES})
        cls.setup = directory() / "setup"
        run(BINARY, "init", cls.setup, f"--host={HOST}", f"--node={','.join(NODES)}", "--proxy=127.0.0.0/8",
            f"--shared-directory={directory()}")
        cls.ca = cls.setup / "ca/https-ca.pem"
        cls.password = (cls.setup / "admin-password").read_text().strip()

    def connect(self, address):
        return Client(address, self.ca.read_text(), f"admin:{self.password}")

    def start_proxy(self):
        files = shutil.copytree(self.setup / "haproxy", directory(), dirs_exist_ok=True)
        files.chmod(0o755)
        self.client = self.connect(HOST)
        variables = {"NO_PROXY": "*", "ROADSTEAD_IPV6": "1"}
        Server(self.addCleanup, *type(self).proxy(files), env=variables).wait_for("the proxy", self.client.ready)


class Cluster(Proxied):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.nodes = {}
        for name, ip in NODES.items():
            home = cls.setup / "nodes" / name
            config = re.sub(r"/(etc|var/lib)/roadstead", str(home), (home / "config.yml").read_text())
            # Without http.host, URLs are built from the headers that the proxy sets.
            config = re.sub(r"(?m)^  host: .*\n", "", config)
            # The nodes share a machine, so each listens on its own address.
            config = re.sub(r'(?<=[" ])(127\.0\.0\.1)?(:\d+)', rf"{ip}\2", config)
            # The proxy has the admin port on all addresses.
            (home / "config.yml").write_text(config.replace(":5056", f":{NODE_ADMIN_PORT}"))
            node = Node(f"{name}:5000", name=name, config=home / "config.yml", admin=f"{ip}:5055")
            node.ca, node.variables = cls.ca, {"REGISTRY_CLUSTER_ADMIN_ADDR": node.admin}
            if cls.proxy is nginx:
                node.variables["REGISTRY_CLUSTER_FORWARD"] = "true"
            cls.addClassCleanup(node.close)
            cls.nodes[name] = node

    def start_node(self, name, ready_path, **variables):
        """Starts a stopped node with other variables, until the end of the test."""
        node = self.nodes[name]
        node.serve(**variables)
        self.addCleanup(node.close)
        node.wait_until_ready(lambda: node.responds(ready_path))

    def cli(self, *arguments, **options):
        """Runs the CLI with the saved login, which connects through the proxy."""
        return self.nodes["node1.example"].run(*arguments, user="admin", **options).stdout

    def log_in(self):
        self.cli("login", f"https://{HOST}", f"--ca={self.ca}", "--username=admin", "--password-stdin", stdin=self.password)

    def setUp(self):
        for node in self.nodes.values():
            if node.has_exited:
                node.end()
        clusters.Cluster("the cluster", self.nodes.values()).start()
        self.start_proxy()

    def test_crane_signs_in_and_transfers_a_large_layer(self):
        crane, image = Crane(ca=self.ca), f"{HOST}/team/large:1"
        self.assertIn("UNAUTHORIZED", crane("ls", f"{HOST}/team/large", fails=True))
        crane("auth", "login", HOST, "--username=admin", "--password-stdin", stdin=self.password)
        self.assertEqual(sha256(crane.push(image, 128 << 20)), sha256(crane.pull(image)))

    def test_ipv6_client_gets_headers_as_distribution_spells_them(self):
        self.client.push()
        curl = ("curl", "-fsS", "--http1.1", "--noproxy", "*", "--cacert", self.ca, "--resolve", f"{HOST}:443:[::1]")
        head = run(*curl, "--user", f"admin:{self.password}", "--head", f"https://{HOST}/v2/app/manifests/latest")
        for name in ("Docker-Content-Digest", "Content-Length", "Etag"):
            self.assertIn(f"\n{name}: ", head)
        socket.create_connection(("::1", 5056)).close()

    def test_chunked_upload_is_not_buffered(self):
        content = os.urandom(8 << 20)
        self.client.finish_upload(self.client.start_upload(), content, iter([content]))
        self.assertEqual(sha256(self.client.request("GET", f"/v2/app/blobs/{sha256(content)}").body), sha256(content))

    def test_urls_and_audited_address_ignore_forwarding_headers_of_the_client(self):
        claimed = {"Forwarded": "host=other.example;proto=http", "X-Forwarded-Host": "other.example",
                   "X-Forwarded-Proto": "http", "X-Forwarded-Port": "81", "X-Forwarded-For": "192.0.2.99"}
        challenge = Client(HOST, self.ca.read_text()).request("GET", "/v2/", 401, headers=claimed)
        self.assertIn(f'realm="https://{HOST}/v2/token"', challenge.headers["WWW-Authenticate"])
        self.client.headers.update(claimed)
        self.assertRegex(self.client.start_upload(), f"^https://{HOST}/v2/app/")
        self.client.push("audited")
        audit = self.nodes["node1.example"].run("audit", "list", "--repository=app", "--output=json").stdout
        self.assertIn(f'"{CLIENT}"', audit)
        self.assertNotIn("192.0.2.99", audit)

    def test_ui_sign_in(self):
        self.client.push()
        browser = Client(HOST, self.ca.read_text())

        def visit(*request, **options):
            response = browser.request(*request, **options)
            for cookie in response.headers.get_all("Set-Cookie", []):
                self.assertIn("Secure", cookie)
                browser.headers["Cookie"] = f"{cookie.split(';')[0]}; {browser.headers.get('Cookie', '')}"
            return response.body.decode()

        csrf = re.search(r'name="csrf" value="([^"]+)"', visit("GET", "/ui/login"))[1]
        form = urlencode({"csrf": csrf, "username": "admin", "password": self.password})
        visit("POST", "/ui/login", 303, form, {"Content-Type": "application/x-www-form-urlencoded"})
        self.assertIn(">app<", visit("GET", "/ui/"))

    def test_no_request_fails_while_a_node_drains(self):
        node = self.nodes["node1.example"].process
        node.terminate()
        deadline = time.monotonic() + 120
        while node.poll() is None:
            self.assertLess(time.monotonic(), deadline, "the node did not stop")
            self.assertEqual(self.client.push(), self.client.pull())
        self.assertEqual(node.returncode, 0)
        self.assertEqual(self.client.push(), self.client.pull())

    def test_draining_node_finishes_its_transfers(self):
        failover.check_drain(self.client, self.nodes["node1.example"].process.terminate, self.connect("node1.example:5000"))
        self.assertEqual(self.nodes["node1.example"].process.wait(60), 0)

    def test_pushes_avoid_a_node_without_free_space(self):
        self.nodes["node3.example"].end()
        reserve = str(shutil.disk_usage(self.setup).total)
        self.start_node("node3.example", "/", REGISTRY_STORAGE_RESERVE=reserve)
        for _ in failover.during_checks():
            self.client.request("GET", "/v2/")
        for _ in range(6):
            self.assertEqual(self.client.push(), self.client.pull())

    def check_silent_node(self, silence):
        self.log_in()
        failover.check_silence(self.client, silence, ends_transfers=type(self).proxy is haproxy)
        for _ in range(6):
            self.assertIn("app", self.cli("audit", "list", "--repository=app", timeout=10))

    def test_clients_leave_a_frozen_node(self):
        node = self.nodes["node2.example"]
        self.addCleanup(node.send_signal, signal.SIGCONT)
        self.check_silent_node(lambda: node.send_signal(signal.SIGSTOP))

    def test_clients_leave_a_node_whose_packets_are_dropped(self):
        self.check_silent_node(lambda: self.drop(f"5000:{NODE_ADMIN_PORT}", NODES["node3.example"]))

    def drop(self, ports, destination="127.0.0.0/8"):
        run("iptables", "--append", "INPUT", "-p", "tcp", "-d", destination, "--dport", ports, "-j", "DROP")
        self.addCleanup(run, "iptables", "--flush", "INPUT")

    def test_admin_port_streams_a_backup(self):
        self.log_in()
        backup = directory() / "backup"
        self.cli("cluster", "backup", backup)
        self.assertGreater(backup.stat().st_size, 0)

    def test_upload_survives_a_killed_node_and_blobs_survive_the_quorum(self):
        self.log_in()
        layer = self.client.push(midway=lambda: self.nodes["node2.example"].end())
        self.assertEqual(self.client.pull(), layer)
        self.nodes["node3.example"].end()
        wait_for("the loss of quorum", lambda: self.connect("node1.example:5000").request("GET", "/readyz", 503))
        # This makes nginx count the surviving node as failed.
        with self.assertRaisesRegex(AssertionError, "latest: 50[23] "):
            self.client.pull()
        for _ in NODES:
            self.assertEqual(sha256(self.client.request("GET", f"/v2/app/blobs/{layer}").body), layer)

        self.start_node("node2.example", "/livez", REGISTRY_CLUSTER_DATADIR=str(directory()))
        for _ in failover.during_checks():
            self.assertEqual(sha256(self.client.request("GET", f"/v2/app/blobs/{layer}").body), layer)
        # nginx cannot tell that the replacement has not started.
        if type(self).proxy is not nginx:
            for _ in range(4):
                self.assertIn("1 of 3 voters reachable", self.cli("cluster", "status"))


class Retries(Proxied):
    """Stand-ins for the nodes, which fail at the moment that a test needs."""

    def setUp(self):
        received = self.received = []
        not_ready = self.not_ready = set()

        class Node(http.server.BaseHTTPRequestHandler):
            def respond(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if self.path.startswith("/v2/"):
                    received.append((self.command, body))
                if not self.path.endswith("/crash"):
                    ip = self.server.server_address[0]
                    is_busy = self.path.endswith("/busy") and len(received) == 1
                    self.send_response(503 if is_busy or (self.path == "/readyz" and ip in not_ready) else 200)
                    self.send_header("Node", ip)
                    self.send_header("Content-Length", "0")
                    self.end_headers()

            do_GET = do_PUT = do_DELETE = respond

            def log_message(self, *arguments):
                pass

        self.nodes = []
        for name, ip in NODES.items():
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(*(self.setup / "nodes" / name / file for file in ("https.pem", "https.key")))
            server = http.server.ThreadingHTTPServer((ip, 5000), Node)
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever).start()
            self.nodes.append(self.enter(server))
        self.start_proxy()

    def enter(self, server):
        stack = contextlib.ExitStack()
        stack.enter_context(server)
        stack.callback(server.shutdown)
        self.addCleanup(stack.close)
        return stack

    def test_received_write_is_not_replayed(self):
        self.client.request("DELETE", "/v2/app/manifests/crash", 502)
        self.client.request("PUT", "/v2/app/manifests/crash", 502, b"{}")
        self.assertEqual(self.received, [("DELETE", b""), ("PUT", b"{}")])

    def test_unsent_write_goes_to_another_node(self):
        self.nodes[0].close()
        for _ in NODES:
            self.client.request("PUT", "/v2/app/manifests/latest", 200, b"{}")
        self.assertEqual(self.received, [("PUT", b"{}")] * 3)

    def test_clients_avoid_the_flow_control_of_http2(self):
        self.assertEqual(self.client.negotiate("h2", "http/1.1"), "http/1.1")

    def test_read_is_retried(self):
        self.client.request("GET", "/v2/app/manifests/busy")
        self.assertEqual(len(self.received), 2)


class ActiveChecks(Retries):
    def test_other_nodes_share_the_requests_of_one_that_is_not_ready(self):
        sick, *others = NODES.values()
        self.not_ready.add(sick)
        # A node can take 6 of the 10 seconds to notice its fault.
        for _ in failover.during_checks(4):
            self.client.request("GET", "/v2/")
        served = Counter(self.client.request("GET", "/v2/").headers["Node"] for _ in range(100))
        self.assertEqual(sorted(served), others)
        self.assertGreater(min(served.values()), 25)


class HAProxy(Cluster, unittest.TestCase):
    proxy = haproxy

    def test_registry_does_not_need_the_admin_port(self):
        with failover.uploads_survive(self.client):
            self.drop(NODE_ADMIN_PORT)

    def test_download_outlasts_the_quorum(self):
        # The blob exceeds the socket buffers.
        content = os.urandom(64 << 20)
        self.client.finish_upload(self.client.start_upload(), content, content)
        with contextlib.closing(failover.connect(self.client)) as connection:
            connection.request("GET", f"/v2/app/blobs/{sha256(content)}", headers=self.client.headers)
            response = connection.getresponse()
            self.drop(7400)
            wait_for("the loss of quorum", lambda: self.connect("node1.example:5000").request("GET", "/readyz", 503))
            start = b"".join(response.read(64 << 10) for _ in failover.during_checks())
            self.assertEqual(sha256(start + response.read()), sha256(content))


class HAProxyRetries(ActiveChecks, unittest.TestCase):
    proxy = haproxy


class Nginx(Cluster, unittest.TestCase):
    proxy = nginx


class NginxRetries(Retries, unittest.TestCase):
    proxy = nginx


class Traefik(Cluster, unittest.TestCase):
    proxy = traefik

    def test_upload_outlasts_the_default_read_timeout(self):
        pieces = [os.urandom(64 << 10) for _ in range(13)]

        def slow_link():
            for piece in pieces:
                yield piece
                time.sleep(5)

        content = b"".join(pieces)
        self.client.finish_upload(self.client.start_upload(), content, slow_link())
        self.assertEqual(sha256(self.client.request("GET", f"/v2/app/blobs/{sha256(content)}").body), sha256(content))


class TraefikRetries(ActiveChecks, unittest.TestCase):
    proxy = traefik
