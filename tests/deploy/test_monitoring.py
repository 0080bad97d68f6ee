"""`make cluster`, and the dashboard and alerts against a Prometheus that scrapes live nodes."""

import json
import os
import re
import shutil
import signal
import time
import unittest
from urllib.parse import urlencode

from client import Client
from harness import BINARY, DEPLOY, Node, Server, add_hosts, certificates, code_blocks, directory, run
from kit.waiting import wait_for

ALERTS = DEPLOY / "monitoring/alerts.yml"


def start_prometheus(test, files):
    return Server(test.addCleanup, "prometheus", f"--config.file={files}/prometheus.yml",
                  "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:9090")


def query(expression):
    response = Client("127.0.0.1:9090").request("GET", "/api/v1/query?" + urlencode({"query": expression}))
    return [sample for sample in json.loads(response.body)["data"]["result"] if sample["value"][1] != "NaN"]


class Guide(unittest.TestCase):
    def test_documented_scrape_reads_the_metrics_listener(self):
        listener, scrape = code_blocks("monitoring.md", "## Scrape the nodes")
        # One node responds under all three names.
        add_hosts(self.addCleanup, {f"node{n}": f"127.0.1.{n}" for n in (1, 2, 3)})
        files = directory()
        node = Node("127.0.0.1:5000")
        node.settings = listener
        node.start(self.addCleanup)

        shutil.copy(ALERTS, files)
        (files / "prometheus.yml").write_text(scrape + "global: {scrape_interval: 2s}\n")
        prometheus = start_prometheus(self, files)
        prometheus.wait_for("three targets", lambda: len(query('roadstead_raft_has_leader{job="roadstead"}')) == 3)
        Client("node1:5002").request("GET", "/debug/health", 404)


class Cluster(unittest.TestCase):
    def start(self, env=None):
        self.data = directory() / "local cluster"
        cluster = Server(self.addCleanup, DEPLOY / "local-cluster", BINARY, self.data, env=env)
        self.leader = int(cluster.wait_for("the instructions", lambda: re.search(r"kill -9 (\d+)", cluster.log()))[1])
        return cluster

    def kill_leader(self):
        os.kill(self.leader, signal.SIGKILL)
        wait_for("the leader to exit", lambda: not os.path.exists(f"/proc/{self.leader}"))

    def pids(self, pattern):
        return [int(file.read_text()) for file in self.data.glob(pattern)]

    def test_local_cluster_fails_over_and_stops_every_process(self):
        cluster, client = self.start(), Client("127.0.0.1:5000")
        cluster.wait_for("HAProxy", client.ready)
        self.assertIn("another cluster", run(DEPLOY / "local-cluster", BINARY, self.data, fails=True))
        layer = client.push(midway=self.kill_leader)
        self.assertEqual(client.pull(), layer)
        for port in (5010, 5020, 5030):
            self.assertEqual(cluster.wait_for("the restarted node", Client(f"127.0.0.1:{port}").pull), layer)
        pids = self.pids("*.pid")
        self.assertEqual(cluster.stop(), 0)
        self.assertEqual([os.path.exists(f"/proc/{pid}") for pid in pids], [False] * 4)

    def test_dashboard_and_alerts_match_live_metrics(self):
        files = certificates("127.0.0.1")
        tls = {"certificate": f"{files}/127.0.0.1.pem", "key": f"{files}/127.0.0.1.key"}
        secret = "0123456789abcdef" * 2
        (files / "scanner.secret").write_text(secret)
        self.start({
            "REGISTRY_SCANNING_SECRETFILE": f"{files}/scanner.secret",
            "REGISTRY_HTTP_TLS": json.dumps(tls),
            "REGISTRY_CLUSTER_TLS": json.dumps({**tls, "ca": f"{files}/ca.pem"}),
            # The debug listener rejects the events, so they stay pending.
            "REGISTRY_NOTIFICATIONS_ENDPOINTS": json.dumps([{"name": "ci", "url": "http://127.0.0.1:5011/events"}]),
            "REGISTRY_REPLICATION_RULES": json.dumps(
                [{"name": "dr", "direction": "push", "url": "http://127.0.0.1:5011", "repositories": ["none"]}]
            ),
        })
        (files / "prometheus.yml").write_text(json.dumps({
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": [str(ALERTS)],
            "scrape_configs": [
                {"job_name": "roadstead", "static_configs": [{"targets": [f"127.0.0.1:50{n}1" for n in (1, 2, 3)]}]},
            ],
        }))
        prometheus = start_prometheus(self, files)
        client = Client("127.0.0.1:5010", (files / "ca.pem").read_text())
        client.push()
        # A worker's first request creates the scan queue and its metrics.
        job = {"scanner": "trivy", "database": int(time.time() * 1000), "lease_ms": 600_000, "accepts_retry": "true"}
        client.request("POST", f"/api/v1/scanner/jobs?{urlencode(job)}", headers={"Authorization": f"Bearer {secret}"})
        run(BINARY, "verify", "--address=127.0.0.1:5013")
        run(BINARY, "in-use", "bind", "prod", "--repository=**", "--address=127.0.0.1:5013")
        prometheus.wait_for("three targets", lambda: len(query("up == 1")) == 3)
        self.assertEqual(client.push(), client.pull())
        self.assertEqual(query('ALERTS{alertstate="firing"}'), [])

        client.push("running")
        (files / "report").write_text("app:running")
        run(BINARY, "in-use", "report", "--source=prod", files / "report", "--address=127.0.0.1:5013")
        run(BINARY, "image", "block", "app:running", "--reason=leaked", "--address=127.0.0.1:5013")
        self.assert_alert("RoadsteadRunningImageRefused")

        shutil.rmtree(self.data / "blobs/roadstead/v1/objects")
        self.assertRaises(AssertionError, client.pull)
        self.assert_alert("RoadsteadDamagedBlobs")
        wait_for("a condition alert", lambda: query('ALERTS{alertname="RoadsteadConditionError",name="blob_damaged"}'))

        dashboard = json.loads((DEPLOY / "monitoring/dashboard.json").read_text())
        expressions = [
            target["expr"].replace("$job", "roadstead").replace("$__rate_interval", "5m")
            for panel in dashboard["panels"] if panel["type"] != "row" for target in panel["targets"]
        ]
        # These nodes have no blob cache, so its hit ratio is 0 / 0.
        expressions = [f"count({e})" if "blob_cache_hits" in e else e for e in expressions]
        expressions += re.findall(r"\b(?:roadstead|registry_http)_\w+", ALERTS.read_text() + json.dumps(dashboard["templating"]))
        # Only a paired site has these metrics, so the tests of pairs check them.
        expressions = [e for e in expressions if not e.startswith("roadstead_site_")]
        wait_for("data for every query", lambda: not self.assertEqual([e for e in expressions if not query(e)], []))

        # A leader that loses both followers may still consider itself the leader.
        for pid in set(self.pids("node*.pid")) - {self.leader}:
            os.kill(pid, signal.SIGSTOP)
            self.addCleanup(os.kill, pid, signal.SIGCONT)
        self.assert_alert("RoadsteadNodeDown")
        self.assert_alert("RoadsteadQuorumLost|RoadsteadNoLeader")

    def assert_alert(self, name):
        wait_for(f"{name} to be pending or firing", lambda: query(f'ALERTS{{alertname=~"{name}"}}'))
