"""The chart on a real API server and its controllers, following the procedures in docs/guides/kubernetes.md."""

import concurrent.futures
import json
import re
import unittest

from client import Client, digest
from engine import Bucket, cluster_status, docker, logs
from harness import BINARY, CHART, HA_VALUES, certificates, helm, released_chart, run, wait_for
from kube import Release

FAST = "--set=drain.noticeSeconds=0"
NO_WAIT = "--set=upgradeCheck.waitSeconds=0"
ROLLING_ORDER = ["roadstead-2", "roadstead-1", "roadstead-0"]


class Case(unittest.TestCase):
    def assert_voters(self, release, count):
        def settled():
            members = cluster_status(release.pod(1).container)["members"]
            self.assertEqual([bool(member["is_voter"] and member["status"]) for member in members], [True] * count)
            return True

        release.wait_for_rollout()
        wait_for(f"{count} voters", settled)

    def cluster(self, namespace, *arguments, claim_size=None, **options):
        """Installs three replicas on a shared volume."""
        release = Release(self, namespace)
        release.kubelet.claim_size = claim_size
        release.upgrade(release.create_shared_claim(), FAST, "--set=replicas=3", *arguments, **options)
        self.assert_voters(release, 3)
        return release


class Installation(Case):
    def test_default_values_serve_and_upgrade_to_tls(self):
        release = Release(self, "single")
        release.upgrade()
        release.wait_for_rollout()
        layer = Client(release.address(0)).push()

        files = certificates("registry")
        release.kubectl("create", "secret", "tls", "https", f"--cert={files}/registry.pem", f"--key={files}/registry.key")
        release.upgrade("--set=tls.existingSecret=https,policy.quotas[0].prefix=team,policy.quotas[0].size=5GiB")
        release.wait_for_rollout()
        client = Client(release.address(0), (files / "ca.pem").read_text())
        client.tls.check_hostname = False
        self.assertEqual(client.pull(), layer)
        self.assertIn("5GiB", release.roadstead(0, "policy", "show"))

    def test_admin_api_accepts_the_administrator(self):
        release = Release(self, "admin")
        files = certificates("admin,127.0.0.1")
        keys = {"ca.crt": "ca.pem", "tls.crt": "admin.pem", "tls.key": "admin.key"}
        release.create_secret("admin-tls", {key: (files / name).read_text() for key, name in keys.items()})
        release.create_secret("users", {"htpasswd": run(BINARY, "htpasswd", "admin", stdin="secret")})
        release.upgrade(
            "--set=auth.htpasswdSecret=users,adminAPI.enabled=true,adminAPI.tlsSecret=admin-tls,adminAPI.requireAuth=true",
            '--set-json=config.access.rules=[{"repositories": ["**"], "users": ["admin"], "actions": ["admin"]}]',
            "--set=env[0].name=ROADSTEAD_CONTEXTS,env[0].value=/tmp/contexts.json",
        )
        release.wait_for_rollout()
        release.kubectl("get", "service", "roadstead-admin")
        release.roadstead(0, "cluster", "status", fails=True)
        release.roadstead(0, "login", "https://127.0.0.1:5056", "--ca=/etc/roadstead/admin/ca.crt", "--username=admin",
                          "--password-stdin", stdin="secret")
        self.assertEqual(len(cluster_status(release.pod(0).container)["members"]), 1)

    def test_one_replica_with_an_assigned_user_grows_to_three(self):
        release = Release(self, "openshift")
        release.kubelet.assigned_user = 1000680000
        files = certificates("peer,*.roadstead-headless.openshift.svc.cluster.local")
        keys = {"ca.crt": "ca.pem", "tls.crt": "peer.pem", "tls.key": "peer.key"}
        release.create_secret("peers", {key: (files / name).read_text() for key, name in keys.items()})
        release.upgrade(release.create_shared_claim(), "--set=peerTLS.existingSecret=peers,openshift=true")
        release.wait_for_rollout()
        self.assertEqual(docker("exec", release.pod(0).container, "id", "-u"), "1000680000")
        layer = Client(release.address(0)).push()
        release.upgrade("--set=replicas=3")
        self.assert_voters(release, 3)
        self.assertEqual(Client(release.address(2)).pull(), layer)

    def test_default_volume_moves_to_s3_and_grows_to_three(self):
        bucket = Bucket(self)
        release = Release(self, "move", bucket.network)
        release.upgrade(FAST)
        release.wait_for_rollout()
        before = Client(release.address(0)).push()

        def s3(section):
            return [f"--set={section}.s3.{key}={value}" for key, value in bucket.settings.items()]

        release.create_secret("registry-s3", {"AWS_ACCESS_KEY_ID": bucket.key, "AWS_SECRET_ACCESS_KEY": bucket.secret})
        release.upgrade("--set=envFrom[0].secretRef.name=registry-s3,config.storage.redirect.disable=true",
                        *s3("config.storage.next"))
        release.wait_for_rollout()
        release.roadstead(0, "store", "move", "start", "--wait")
        during = Client(release.address(0)).push("during")
        release.roadstead(0, "store", "move", "finish", "--yes")
        release.upgrade(*s3("config.storage"))
        release.wait_for_rollout()
        release.upgrade("--set=replicas=3")
        docker("exec", release.pod(0).container, "rm", "-r", "/var/lib/registry/roadstead/v1")
        self.assert_voters(release, 3)
        for ordinal in range(3):
            client = Client(release.address(ordinal))
            self.assertEqual([client.pull(), client.pull("during")], [before, during])

    def test_blob_cache_uses_its_volume_and_size(self):
        bucket = Bucket(self)
        release = Release(self, "cache", bucket.network)
        s3 = {**bucket.settings, "accesskey": bucket.key, "secretkey": bucket.secret}
        release.upgrade("--values=-", stdin=json.dumps({
            "config": {"storage": {"s3": s3, "redirect": {"disable": True}}},
            "blobCache": {"size": "64MiB", "volume": {"emptyDir": {}}},
        }))
        release.wait_for_rollout()
        client = Client(release.address(0))
        self.assertEqual(client.push(), client.pull())
        volume = release.pod(0).paths["blob-cache"]
        wait_for("the cached layer", lambda: any(file.stat().st_size >= 2 << 20 for file in volume.rglob("*")))
        metrics = Client(release.address(0, 5001)).request("GET", "/metrics").body.decode()
        self.assertEqual(float(re.search(r"^roadstead_blob_cache_capacity_bytes (\S+)", metrics, re.M)[1]), 64 << 20)

    def test_s3_example_scales_and_replaces_a_lost_volume(self):
        bucket = Bucket(self)
        release = Release(self, "ha", bucket.network)
        release.create_secret("registry-s3", {"AWS_ACCESS_KEY_ID": bucket.key, "AWS_SECRET_ACCESS_KEY": bucket.secret})
        users = [run(BINARY, "htpasswd", user, stdin="secret") for user in ("admin", "alice")]
        release.create_secret("registry-users", {"htpasswd": "\n".join(users)})

        def client(ordinal, user="alice"):
            return Client(release.address(ordinal), user=f"{user}:secret")

        def identity():
            return release.kubelet.secret("roadstead-peer-tls"), release.statefulset()["spec"]["template"]

        release.upgrade("--values", HA_VALUES, FAST, "--set=config.storage.redirect.disable=true,autoReplace=5s",
                        *(f"--set=config.storage.s3.{key}={value}" for key, value in bucket.settings.items()))
        release.kubectl("get", "ingress,networkpolicy,poddisruptionbudget", "roadstead")
        self.assert_voters(release, 3)
        Client(release.address(0)).request("GET", "/v2/", 401)
        client(0, "admin").request("GET", "/ui/admin")
        client(0).request("GET", "/ui/admin", 403)
        layer = client(0).push()

        before = identity()
        release.upgrade("--set=replicas=5")
        self.assertEqual(identity(), before, "scaling must keep the certificate and restart no pod")
        self.assert_voters(release, 5)
        self.assertEqual(client(4).pull(), layer)

        # The refusal prints the commands that make the upgrade safe.
        refusal = release.refused_upgrade("--set=replicas=3")
        removals = re.findall(r"-- roadstead (cluster remove \S+)", refusal)
        self.assertEqual(removals, [f"cluster remove {release.peer(ordinal)}" for ordinal in (4, 3)])
        for removal in removals:
            release.roadstead(0, *removal.split())
        release.upgrade("--set=replicas=3")
        release.kubectl("delete", "pvc", "data-roadstead-3", "data-roadstead-4")
        self.assert_voters(release, 3)

        # Pod 0 bootstrapped the cluster. With an empty volume it must join, not bootstrap again.
        release.lose_volume(0)
        self.assert_voters(release, 3)
        self.assertEqual(client(0).pull(), layer)


class Upgrades(Case):
    def test_released_chart_upgrades_only_when_the_quorum_is_safe(self):
        release = self.cluster("released", "--set=networkPolicy.metricsFrom[0].podSelector.matchLabels.a=b",
                               chart=released_chart())
        certificate = release.kubelet.secret("roadstead-peer-tls")
        layer = Client(release.address(1)).push()

        release.fail_pod(0)
        self.assertIn("these pods are down: roadstead-0.", release.refused_upgrade(NO_WAIT))
        self.assertIn("has 3 voters, but replicas is 1", release.refused_upgrade("--set=replicas=1"))
        self.assertIn("configure no shared storage", release.helm("upgrade", "roadstead", CHART, "--reset-values", fails=True))
        Client(release.address(1)).push("refused")

        def is_waiting():
            jobs = [pod for name, pod in list(release.kubelet.pods.items()) if "-check-" in name]
            return jobs[-1].is_started and "waiting: restarting a pod would lose the quorum" in logs(jobs[-1].container)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            upgrade = pool.submit(release.upgrade, "--set=commonLabels.team=platform")
            wait_for("the check", is_waiting)
            self.assertEqual(release.kubelet.terminated, [])
            release.recover_pod(0)
            upgrade.result()
        self.assert_voters(release, 3)
        self.assertEqual(release.kubelet.terminated, ROLLING_ORDER)
        self.assertEqual(release.kubelet.secret("roadstead-peer-tls"), certificate)
        self.assertEqual(Client(release.address(0)).pull(), layer)

    def test_pod_that_the_controller_deletes_keeps_running_while_the_quorum_needs_it(self):
        release = self.cluster("restart")
        release.fail_pod(0)
        # No Helm hook runs, as when a pod fails in the middle of a rollout.
        release.kubectl("rollout", "restart", "statefulset/roadstead")
        wait_for("the preStop hook", lambda: "delaying shutdown" in logs(release.pod(2).container))
        layer = Client(release.address(1)).push()
        self.assertEqual(release.kubelet.terminated, [])

        release.recover_pod(0)
        self.assert_voters(release, 3)
        self.assertEqual(release.kubelet.terminated, ROLLING_ORDER)
        self.assertEqual(Client(release.address(0)).pull(), layer)

        # Stopping the whole cluster on purpose does not wait.
        release.fail_pod(0)
        release.upgrade("--set=replicas=0")
        release.wait_for_rollout()

    def test_upgrade_repairs_a_bad_rollout_and_a_cluster_without_quorum(self):
        release = self.cluster("repair")
        layer = Client(release.address(0)).push()

        release.upgrade("--set=env[0].name=REGISTRY_CLUSTER_HEARTBEAT,env[0].value=never")
        wait_for("pod 2 to crash", lambda: (pod := release.pod(2)).container and "heartbeat" in logs(pod.container).lower())
        release.helm("rollback", "roadstead")
        self.assertIn("2 of 3 voters are up", release.kubelet.job_logs[-1])
        self.assert_voters(release, 3)
        self.assertEqual(release.kubelet.terminated, ["roadstead-2"])

        # Pods that do not respond may have a quorum, so they do not count as down.
        members = [release.pod(ordinal).container for ordinal in range(3)]
        docker("pause", *members)
        try:
            self.assertIn("cannot read metrics", release.refused_upgrade(NO_WAIT))
        finally:
            docker("unpause", *members)

        release.fail_pod(1)
        release.fail_pod(2)
        wait_for("the quorum to be lost", lambda: Client(release.address(0)).request("GET", "/readyz", 503))
        self.assertIn("has 3 voters", release.refused_upgrade("--set=replicas=1"))
        release.upgrade()
        self.assertIn("no quorum to lose", release.kubelet.job_logs[-1])
        release.recover_pod(1)
        release.recover_pod(2)
        self.assert_voters(release, 3)
        self.assertEqual(Client(release.address(2)).pull(), layer)


class Faults(Case):
    def assert_endpoints(self, release, ordinals, service="roadstead"):
        wait_for(f"the endpoints of {service}", lambda: not self.assertEqual(release.endpoints(service), ordinals))

    def assert_condition(self, release, name, count):
        """Waits until every pod's metrics report the condition for `count` nodes."""
        def reported(ordinal):
            metrics = Client(release.address(ordinal, 5001)).request("GET", "/metrics").body.decode()
            return len(re.findall(rf'^roadstead_condition{{.*name="{name}"', metrics, re.M))

        wait_for(name, lambda: not self.assertEqual([reported(ordinal) for ordinal in range(3)], [count] * 3))

    def test_rollout_completes_with_a_sick_pod(self):
        release = self.cluster("sick", "--set=config.storage.reserve=1GiB", claim_size="4G")
        # A restart does not repair a volume that is below the reserve.
        run("mount", "--options=remount,size=1G", release.pod(1).paths["data"])
        self.assert_condition(release, "disk_full", 1)
        layer = wait_for("a push through the sick pod", Client(release.address(1)).push)
        self.assert_endpoints(release, {0, 1, 2})

        release.upgrade("--set=podAnnotations.revision=second")
        self.assertIn("3 of 3 voters are up", release.kubelet.job_logs[-1])
        self.assert_voters(release, 3)
        self.assertEqual(release.kubelet.terminated, ROLLING_ORDER)
        self.assert_condition(release, "disk_full", 1)
        self.assertEqual(Client(release.address(1)).pull(), layer)
        wait_for("a push through the restarted pod", Client(release.address(1)).push)

        run("mount", "--options=remount,size=4G", release.pod(1).paths["data"])
        self.assert_condition(release, "disk_full", 0)

    def test_rollout_repairs_a_fault_of_all_pods(self):
        bucket = Bucket(self)
        release = Release(self, "all-sick", bucket.network)
        s3 = {**bucket.settings, "accesskey": bucket.key, "secretkey": bucket.secret}
        values = {"replicas": 3, "config": {"storage": {"s3": s3, "redirect": {"disable": True}}}}
        release.upgrade(FAST, "--values=-", stdin=json.dumps(values))
        self.assert_voters(release, 3)
        layer = Client(release.address(0)).push()

        release.upgrade("--set=config.storage.s3.regionendpoint=http://garage:1")
        self.assert_voters(release, 3)
        self.assert_condition(release, "store_unavailable", 3)
        for ordinal in range(3):
            Client(release.address(ordinal)).request("GET", "/v2/app/manifests/latest")

        release.helm("rollback", "roadstead")
        self.assertIn("3 of 3 voters are up", release.kubelet.job_logs[-1])
        self.assert_voters(release, 3)
        self.assertEqual(release.kubelet.terminated, ROLLING_ORDER * 2)
        self.assert_condition(release, "store_unavailable", 0)
        for ordinal in range(3):
            client = Client(release.address(ordinal))
            self.assertEqual(client.pull(), layer)
            client.push("repaired")

    def test_hooks_count_an_unready_pod_as_a_voter(self):
        release = self.cluster("unready", '--set-json=config.health.file=[{"file": "/tmp/unready", "interval": "1s"}]')
        (release.pod(1).paths["tmp"] / "unready").touch()
        self.assert_endpoints(release, {0, 2})
        release.upgrade()
        self.assertIn("3 of 3 voters are up", release.kubelet.job_logs[-1])

        release.fail_pod(0)
        release.kubectl("rollout", "restart", "statefulset/roadstead")
        self.assert_endpoints(release, set(), "roadstead-ready")
        wait_for("the preStop hook", lambda: "delaying shutdown" in logs(release.pod(2).container))
        Client(release.address(2)).push()
        self.assertEqual(release.kubelet.terminated, [])

        # Unready pods do not wait for each other when the whole cluster stops.
        (release.pod(2).paths["tmp"] / "unready").touch()
        release.upgrade("--set=replicas=0")
        release.wait_for_rollout()

    def test_frozen_pod_leaves_the_service_and_returns(self):
        release = self.cluster("frozen")
        self.assert_endpoints(release, {0, 1, 2})
        docker("kill", "--signal=STOP", release.pod(0).container)
        self.assert_endpoints(release, {1, 2})
        self.assert_endpoints(release, {0, 1, 2}, "roadstead-headless")
        layer = Client(release.address(1)).push()
        docker("kill", "--signal=CONT", release.pod(0).container)
        self.assert_endpoints(release, {0, 1, 2})
        self.assertEqual(Client(release.address(0)).pull(), layer)

    def test_pinned_survivor_serves_pulls_by_digest_while_an_empty_pod_waits(self):
        release = self.cluster("survivor", "--set=autoReplace=5s")
        survivor = Client(release.address(1))
        layer = survivor.push()
        manifest = digest(survivor.request("GET", "/v2/app/manifests/latest").body)
        release.fail_pod(2)
        release.lose_volume(0)
        wait_for("the empty pod", lambda: Client(release.address(0)).request("GET", "/livez"))
        self.assert_endpoints(release, set())

        self.assertIn("all traffic goes to roadstead-1", release.upgrade("--no-hooks", "--set=pinnedPod=roadstead-1"))
        self.assert_endpoints(release, {1})
        self.assertEqual(survivor.pull(manifest), layer)

        release.recover_pod(2)
        self.assert_voters(release, 3)
        release.upgrade("--no-hooks", "--set=pinnedPod=")
        self.assert_endpoints(release, {0, 1, 2})
        self.assertEqual(release.kubelet.terminated, [])
        release.fail_pod(1)
        self.assert_endpoints(release, {0, 2})


class RenderedManifests(Case):
    def sync(self, release, *arguments):
        """Applies `helm template` as Argo CD does: first the hooks, and the rest once they have succeeded."""
        rendered = helm("template", "roadstead", CHART, f"--namespace={release.namespace}", FAST, "--set=replicas=3", *arguments)
        documents = re.split(r"^---$", rendered, flags=re.M)
        hooks = "\n---\n".join(document for document in documents if "helm.sh/hook:" in document)
        release.kubectl("apply", "--filename=-", stdin=hooks)
        release.kubectl("wait", "--for=condition=complete", "--timeout=120s", "job", "--all")
        release.kubectl("delete", "--filename=-", stdin=hooks)
        release.kubectl("apply", "--filename=-", stdin="\n---\n".join(d for d in documents if "helm.sh/hook:" not in d))
        self.assert_voters(release, 3)

    def test_job_creates_the_certificate_once(self):
        release = Release(self, "rendered")
        claim = release.create_shared_claim()
        self.sync(release, claim)
        certificate = release.kubelet.secret("roadstead-peer-generated")
        self.assertEqual(set(certificate), {"ca.crt", "tls.crt", "tls.key"})
        self.sync(release, claim)
        self.assertEqual(release.kubelet.secret("roadstead-peer-generated"), certificate)
        self.assertEqual(release.kubelet.terminated, [])
        self.assertNotIn("PRIVATE KEY", json.dumps(release.kubelet.job_logs))

    def test_job_keeps_the_certificate_of_the_released_chart(self):
        release = Release(self, "adopted")
        claim = release.create_shared_claim()
        rendered = helm("template", "roadstead", released_chart(), "--namespace=adopted", FAST, "--set=replicas=3", claim)
        release.kubectl("apply", "--filename=-", stdin=rendered)
        self.assert_voters(release, 3)
        certificate = release.kubelet.secret("roadstead-peer-tls")
        layer = Client(release.address(0)).push()

        self.sync(release, claim)
        # Argo CD prunes the Secret that is no longer rendered.
        release.kubectl("delete", "secret", "roadstead-peer-tls")
        self.sync(release, claim)
        self.assertEqual(release.kubelet.secret("roadstead-peer-generated"), certificate)
        self.assertEqual(Client(release.address(0)).pull(), layer)
