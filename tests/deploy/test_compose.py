"""The Compose files, unchanged except for the HAProxy, Garage and Trivy images, and `make cluster`."""

import json
import os
import signal
import unittest

import failover
from client import Client
from engine import Compose, cluster_status, docker, inspect, logs, trivy_image
from harness import BINARY, DEPLOY, Server, directory, run
from kit.images import sha256
from kit.waiting import wait_for

ADDRESS = "127.0.0.1:5000"


class LocalCluster(unittest.TestCase):
    def setUp(self):
        self.data, self.client = directory(), Client(ADDRESS)
        self.cluster = Server(self.addCleanup, DEPLOY / "local-cluster", BINARY, self.data)
        self.cluster.wait_for("HAProxy", self.client.ready)

    def send(self, node, number):
        os.kill(int((self.data / f"{node}.pid").read_text()), number)

    def test_clients_leave_a_frozen_node(self):
        self.addCleanup(self.send, "node1", signal.SIGCONT)
        failover.check_silence(self.client, lambda: self.send("node1", signal.SIGSTOP))

    def test_draining_node_finishes_its_transfers(self):
        failover.check_drain(self.client, lambda: self.send("node1", signal.SIGTERM), Client("127.0.0.1:5010"))

    def test_survivor_serves_blobs_next_to_an_empty_replacement(self):
        layer = self.client.push()
        self.assertEqual(Client("127.0.0.1:5010").pull(), layer)
        for node in ("node2", "node3"):
            self.send(node, signal.SIGKILL)
            (self.data / node).rename(self.data / f"{node}.lost")
        self.cluster.wait_for("the replacement", lambda: "node3 restarted" in self.cluster.log())
        for _ in failover.during_checks():
            self.assertEqual(sha256(self.client.request("GET", f"/v2/app/blobs/{layer}").body), layer)

    def test_removed_node_stays_stopped(self):
        run(BINARY, "cluster", "remove", "127.0.0.1:5032", "--yes", "--address=127.0.0.1:5013")
        self.cluster.wait_for("the notice", lambda: "node3 exited with status 3 and stays stopped" in self.cluster.log())
        self.assertEqual(self.client.push(), self.client.pull())


class Projects(unittest.TestCase):
    def test_single_node_keeps_images_across_down_and_up(self):
        compose, client = Compose(self, "compose.yaml"), Client(ADDRESS)
        compose.up()
        layer = client.push()
        compose("down")
        compose.up()
        self.assertEqual(client.pull(), layer)

    def test_one_variable_adds_a_scanner(self):
        for file, node in {"compose.yaml": "registry", "cluster.yaml": "node1"}.items():
            compose = Compose(self, file, COMPOSE_PROFILES="scanner", TRIVY_IMAGE=trivy_image())
            compose.up()
            client = Client(ADDRESS)
            if file == "cluster.yaml":
                password, ca = (compose("run", "--rm", "secrets", name) for name in ("password", "ca"))
                client = Client(ADDRESS, ca, f"admin:{password}")
                wait_for("HAProxy", client.ready)
            client.push()
            scanned = compose("exec", node, "roadstead", "vulnerabilities", "scan", "app:latest", "--wait", "--output=json")
            self.assertEqual(json.loads(scanned)["scans"][0]["counts"]["high"], 1)
            compose("down", "--timeout=0")

    def test_cluster_handles_a_frozen_a_draining_and_a_removed_node(self):
        compose = Compose(self, "cluster.yaml")
        compose.up()
        password, ca = (compose("run", "--rm", "secrets", name) for name in ("password", "ca"))
        client, node = Client(ADDRESS, ca, f"admin:{password}"), compose("ps", "--quiet", "node3")
        wait_for("HAProxy", client.ready)
        self.assertEqual(client.negotiate("h2", "http/1.1"), "http/1.1")
        (network,) = inspect(node)["NetworkSettings"]["Networks"].values()
        docker("kill", "--signal=HUP", node)
        failover.check_drain(client, lambda: docker("kill", "--signal=TERM", node), Client(f"{network['IPAddress']}:5000"))
        self.assertEqual(docker("wait", node), "0")
        compose.up()

        failover.check_silence(client, lambda: docker("pause", node))
        docker("unpause", node)

        compose("exec", "node1", "roadstead", "cluster", "remove", "node3:7400", "--yes")
        wait_for("the node to give up", lambda: "not restarting after exit status 3" in logs(node))
        restarts = inspect(node)["RestartCount"]
        for _ in failover.during_checks():
            client.pull()
        self.assertEqual(inspect(node)["RestartCount"], restarts)
        docker("stop", node)
        self.assertEqual(inspect(node)["State"]["ExitCode"], 3)

    def test_cluster_survives_a_node_killed_during_a_push(self):
        compose = Compose(self, "cluster.yaml")
        compose.up()
        password, ca = (compose("run", "--rm", "secrets", name) for name in ("password", "ca"))
        client = Client(ADDRESS, ca, f"admin:{password}")
        wait_for("HAProxy", client.ready)
        Client(ADDRESS, ca).request("GET", "/v2/", 401)
        client.request("GET", "/ui/admin")
        self.assertNotIn(password, compose("logs"))

        status = cluster_status(compose("ps", "--quiet", "node1"))
        leader = next(member["address"] for member in status["members"] if member["node"] == status["leader"])
        layer = client.push(midway=lambda: compose("kill", leader.partition(":")[0]))
        self.assertEqual(client.pull(), layer)

        files, name = directory(), f"{ADDRESS}/team/app:1"
        (files / "data").write_bytes(os.urandom(8 << 20))
        run("tar", "-cf", "layer.tar", "data", cwd=files)
        image_id = docker("import", files / "layer.tar", name)
        docker("login", "--username=admin", "--password-stdin", ADDRESS, stdin=password)
        self.addCleanup(docker, "logout", ADDRESS)
        docker("push", name)
        docker("rmi", name)

        # The password, the CA and the images outlive the containers.
        compose("down")
        compose.up()
        wait_for("HAProxy", client.ready)
        self.assertEqual(client.pull(), layer)
        docker("pull", name)
        self.assertEqual(docker("inspect", "--format={{.Id}}", name), image_id)
