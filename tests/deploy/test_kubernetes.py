"""The chart on a real API server, following the procedures in docs/kubernetes.md."""

import json
import unittest

from client import Client
from engine import Bucket, cluster_status, docker
from harness import BINARY, HA_VALUES, certificates, run, wait_for
from kube import Release


class Chart(unittest.TestCase):
    def assert_voters(self, release, count):
        def settled():
            members = cluster_status(release.containers[1])["members"]
            self.assertEqual([bool(member["is_voter"] and member["status"]) for member in members], [True] * count)
            return True

        wait_for(f"{count} voters", settled)

    def test_default_values_serve_and_upgrade_to_tls(self):
        release = Release(self, "single")
        release.upgrade()
        release.start(0)
        layer = Client(release.address(0)).push()

        before = release.pod(0)["metadata"]["annotations"]
        files = certificates("registry")
        release.kubectl("create", "secret", "tls", "https", f"--cert={files}/registry.pem", f"--key={files}/registry.key")
        release.upgrade("--set=tls.existingSecret=https,policy.quotas[0].prefix=team,policy.quotas[0].size=5GiB")
        wait_for("the controller", lambda: release.get("statefulset", "roadstead")["status"]["observedGeneration"] == 2)
        release.restart(0)
        self.assertNotEqual(release.pod(0)["metadata"]["annotations"], before)
        client = Client(release.address(0), (files / "ca.pem").read_text())
        client.tls.check_hostname = False
        self.assertEqual(client.pull(), layer)
        self.assertIn("5GiB", docker("exec", release.containers[0], "roadstead", "policy", "show"))

    def test_one_replica_on_a_shared_volume_grows_to_three(self):
        release = Release(self, "shared")
        release.kubectl("create", "--filename=-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "blobs"},
            "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}},
        }))
        files = certificates("peer,*.roadstead-headless.shared.svc.cluster.local")
        keys = {"ca.crt": "ca.pem", "tls.crt": "peer.pem", "tls.key": "peer.key"}
        release.create_secret("peers", {key: (files / name).read_text() for key, name in keys.items()})
        release.upgrade("--set=sharedVolume.existingClaim=blobs,peerTLS.existingSecret=peers")
        release.start(0)
        layer = Client(release.address(0)).push()
        release.upgrade("--set=replicas=3")
        release.start(1, 2)
        self.assert_voters(release, 3)
        self.assertEqual(Client(release.address(2)).pull(), layer)

    def test_s3_example_scales_and_replaces_a_lost_volume(self):
        bucket = Bucket(self)
        release = Release(self, "ha", bucket.network)
        release.create_secret("registry-s3", {"AWS_ACCESS_KEY_ID": bucket.key, "AWS_SECRET_ACCESS_KEY": bucket.secret})
        release.create_secret("registry-users", {"htpasswd": run(BINARY, "htpasswd", "alice", stdin="secret")})

        def client(ordinal):
            return Client(release.address(ordinal), user="alice:secret")

        def remove(ordinal):
            address = f"roadstead-{ordinal}.roadstead-headless.ha.svc.cluster.local:7400"
            docker("exec", release.containers[1], "roadstead", "cluster", "remove", address)

        def identity():
            return release.secret("roadstead-peer-tls"), release.get("statefulset", "roadstead")["spec"]["template"]

        release.upgrade("--values", HA_VALUES, "--set=config.storage.redirect.disable=true",
                        *(f"--set=config.storage.s3.{key}={value}" for key, value in bucket.settings.items()))
        release.kubectl("get", "ingress,networkpolicy,poddisruptionbudget", "roadstead")
        release.start(0, 1, 2)
        self.assert_voters(release, 3)
        Client(release.address(0)).request("GET", "/v2/", 401)
        layer = client(0).push()

        before = identity()
        release.upgrade("--set=replicas=5")
        self.assertEqual(identity(), before, "scaling must keep the certificate and restart no pod")
        release.start(3, 4)
        self.assert_voters(release, 5)
        self.assertEqual(client(4).pull(), layer)
        release.restart(2)

        remove(4)
        remove(3)
        release.upgrade("--set=replicas=3")
        release.kubectl("delete", "pvc", "data-roadstead-3", "data-roadstead-4")
        self.assert_voters(release, 3)

        # Pod 0 bootstrapped the cluster. With an empty volume it must join, not bootstrap again.
        docker("kill", release.containers[0])
        remove(0)
        release.kubectl("delete", "pvc", "data-roadstead-0", "--wait=false")
        release.kubectl("delete", "pod", "roadstead-0")
        release.start(0)
        self.assert_voters(release, 3)
        self.assertEqual(client(0).pull(), layer)
