"""Follows each tutorial, and checks what its text claims between the code blocks."""

import base64
import functools
import json
import re
import unittest

import kube
from client import Client, traffic
from engine import docker
from harness import REPOSITORY, code_blocks
from kit.waiting import wait_for
from machines import NETWORK, NODES, SERVERS, Workstation, boot_servers, start_s3
from page import Page

PAGES = REPOSITORY / "docs/tutorials"
COMPILING = {"make dist": "it compiles; dist/ has the packages of the binary under test"}
REGISTRY = "registry.example.com"


class Tutorials(unittest.TestCase):
    def test_every_page_has_a_test(self):
        for path in PAGES.glob("*.md"):
            self.assertTrue(hasattr(self, f"test_{path.stem}"), path)

    def test_laptop(self):
        shell, client = Workstation(self.addCleanup), Client("localhost:5000")
        page = Page(PAGES / "laptop.md", shell, COMPILING, failing=["docker pull localhost:5000/hello:1.0"])
        page.follow_through("Browse the registry")
        links = re.findall(r"<(http://localhost.*?)>", (PAGES / "laptop.md").read_text())
        self.assertTrue(links)
        for link in links:
            self.assertIn(b"hello", client.request("GET", link).body)
        listening = shell.output("busybox netstat -ltn | grep -E ':(5000|5055) '")
        self.assertEqual({line.split()[3] for line in listening.splitlines()}, {"127.0.0.1:5000", "127.0.0.1:5055"})

        page.follow_through("Undo the deletion")
        blobs = "find data/roadstead/v1/objects -type f"
        self.assertTrue(shell.output(blobs))
        page.follow_through("Free the space")
        self.assertEqual(shell.output(blobs), "")

        page.finish()
        self.assertRaises(ConnectionRefusedError, client.ready)
        shell.output("test ! -e ~/roadstead-tutorial; test ! -e /usr/bin/roadstead")

    def test_laptop_leaves_another_registry_alone(self):
        shell, other = Workstation(self.addCleanup), Client("localhost:5000")
        page = Page(PAGES / "laptop.md", shell, COMPILING)
        page.follow_through("Install Roadstead")
        shell.output("mkdir ~/other && cd ~/other; roadstead serve >log 2>&1 &")
        wait_for("the other registry", other.ready)
        with self.assertRaisesRegex(AssertionError, "another registry"):
            page.follow_through("Start the registry")

    def test_production(self):
        servers, store = boot_servers(self.addCleanup, SERVERS), start_s3(self.addCleanup)
        shell = Workstation(self.addCleanup, AWS_ACCESS_KEY_ID=store.access_key, AWS_SECRET_ACCESS_KEY=store.secret_key)
        page = Page(PAGES / "production.md", shell, COMPILING, failing=["roadstead doctor"])
        page.follow_through("Push an image")
        ca, admin = shell.output("cat setup/ca/https-ca.pem"), "admin:" + shell.output("cat setup/admin-password")
        with traffic(Client(REGISTRY, ca, admin)):
            page.follow_through("Stop a node")
        page.follow_through("Check the metrics")

        for address in [REGISTRY, *(f"{node}:5000" for node in NODES)]:
            tags = Client(address, ca, admin).request("GET", "/v2/hello/tags/list")
            self.assertEqual(json.loads(tags.body)["tags"], ["1.0", "1.1"])
            Client(address, ca).request("GET", "/v2/hello/tags/list", 401)
            Client(address, ca, "admin:wrong").request("POST", "/v2/hello/blobs/uploads/", 401)
        for node in NODES:
            on_node = functools.partial(docker, "exec", servers[node], "sh", "-ec")
            self.assertEqual(on_node("systemctl is-enabled roadstead"), "enabled")
            self.assertEqual(on_node("stat -c %U /proc/$(systemctl show --value -p MainPID roadstead)/"), "roadstead")
            self.assertEqual(on_node("find /etc/roadstead -type f -perm /o=r; ls ~reader"), "")
        targets = re.findall(r'"(node\d)[\w.]*:(\d+)"', "".join(code_blocks("monitoring.md", "## Scrape the nodes")))
        self.assertEqual(len(targets), len(NODES))
        for node, port in targets:
            self.assertIn(b"roadstead_", Client(f"{node}.example.com:{port}").request("GET", "/metrics").body)
        workers = 'for pid in $(pidof haproxy); do stat -c %U "/proc/$pid/"; done'
        self.assertEqual(sorted(docker("exec", servers[REGISTRY], "sh", "-c", workers).split()), ["haproxy", "root"])

        # The setup can store credentials, which a migration from another registry needs.
        rule = "kind: ReplicationRule, name: old, direction: pull, url: https://old.example.com, repositories: [old/**]"
        shell.output(f"echo '{{{rule}, manual: true, username: robot, password: secret}}' | roadstead apply -f -")

        kubernetes = kube.cluster()
        kubernetes.run("ip", "route", "add", NETWORK, "via", kube.HOST)
        kubernetes.add_registry(REGISTRY, f"https://{REGISTRY}", ca)
        shell.use_kubernetes(kubernetes.kubeconfig)
        page.finish()
        secret = kubernetes.get("/api/v1/namespaces/hello/secrets/registry")["data"][".dockerconfigjson"]
        login = json.loads(base64.b64decode(secret))["auths"][REGISTRY]
        robot = Client(REGISTRY, ca, "{username}:{password}".format(**login))
        robot.request("GET", "/v2/hello/tags/list")
        robot.request("POST", "/v2/hello/blobs/uploads/", 403)
        robot.request("GET", "/v2/app/tags/list", 403)

    def test_team(self):
        shell, address = Workstation(self.addCleanup), "localhost:5200"
        Page(PAGES / "laptop.md", shell, COMPILING).follow_through("Install Roadstead")
        failing = [f"docker push {address}/billing/web:v1.0", "roadstead tag delete shop/web:v1.0"]
        page = Page(PAGES / "team.md", shell, failing=failing)
        preview = page.follow_through("Remove old builds")
        self.assertEqual(re.findall(r"build-\d", preview.partition(": kept")[0]), ["build-1"])

        release = "/v2/shop/web/manifests/v1.0"
        bob = Client(address, user="bob:" + shell.output("cat bob-password"))
        bob.request("POST", "/v2/shop/web/blobs/uploads/", 202)
        bob.request("DELETE", "/v2/shop/web/manifests/build-2", 403)

        ci = Client(address, user="robot+shop+ci:" + shell.output("cat ci-secret"))
        other = ci.request("GET", "/v2/shop/web/manifests/build-2")
        refusal = ci.request("PUT", release, 403, other.body, {"Content-Type": other.headers["Content-Type"]})
        self.assertIn(b"immutable", refusal.body)

        output, failed = shell.run("roadstead apply -f <(sed s/100GiB/200GiB/ shop.yaml)")
        self.assertTrue(failed, output)
        self.assertIn("quota", output)

        shell.output("roadstead retention run --context admin")
        page.follow_through("Take a backup")
        tags = json.loads(bob.request("GET", "/v2/shop/web/tags/list").body)["tags"]
        self.assertEqual(tags, ["build-2", "v1.0"])

        shell.output("echo not-a-member | roadstead user create carol --password-stdin")
        Client(address, user="carol:not-a-member").request("GET", release, 403)
        Client(address).request("GET", release, 401)

        page.finish()
        self.assertRaises(ConnectionRefusedError, bob.ready)
        shell.output("test ! -e ~/team-tutorial; test ! -e ~/.config/roadstead")
