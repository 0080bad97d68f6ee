"""The chart under a real kubelet, following the procedures in docs/guides/kubernetes.md."""

import concurrent.futures
import json
import os
import re
import sys
import time
import unittest
from pathlib import Path

import s3_servers
import server
from client import Client, traffic
from engine import docker, image, trivy_image
from harness import BINARY, CHART, HA_VALUES, Server, certificates, directory, helm, released_chart, run, tool
from helm_release import Release
from kit.images import sha256
from kit.waiting import wait_for
from kube import ADDRESS, HOST, pause_image

FAST = "--set=drain.noticeSeconds=0"
NO_WAIT = "--set=upgradeCheck.waitSeconds=0"
TYPO = "--set=config.log.levle=debug"
# Release 0.2.0, whose chart had no hooks and generated a new peer certificate in each render.
FIRST_CHART = "2e04c76"


class Bucket:
    """A Garage server that the pods can reach."""

    def __init__(self, test):
        files, running = directory(), server.running("garage", directory() / "garage", s3_servers.garage)
        store = running.__enter__()
        test.addCleanup(running.__exit__, None, None, None)
        (files / "haproxy.cfg").write_text(
            f"global\n maxconn 200\nlisten s3\n bind {HOST}:3900\n server garage 127.0.0.1:{store.port}\n"
        )
        proxy = Server(test.addCleanup, "haproxy", "-db", "-f", files / "haproxy.cfg")
        proxy.wait_for("the bucket", lambda: run("ss", "--no-header", "--listening", "--tcp", f"src {HOST}:3900"))
        self.key, self.secret = store.access_key, store.secret_key
        self.settings = {
            "bucket": store.bucket, "region": store.region, "regionendpoint": f"http://{HOST}:3900", "forcepathstyle": "true",
        }


def assign_user(test, release, user):
    """Gives the namespace's pods a user and a group on admission, as OpenShift does."""
    kind, name = {"apiVersion": "admissionregistration.k8s.io/v1beta1"}, {"metadata": {"name": "assign-user"}}
    context = f"Object.spec.securityContext{{runAsUser: {user}, fsGroup: {user}}}"
    expression = f"Object{{spec: Object.spec{{securityContext: {context}}}}}"
    pods = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    namespace = {"matchLabels": {"kubernetes.io/metadata.name": release.namespace}}
    release.create({**kind, **name, "kind": "MutatingAdmissionPolicy", "spec": {
        "matchConstraints": {"resourceRules": [pods], "namespaceSelector": namespace}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}],
    }})
    release.create({**kind, **name, "kind": "MutatingAdmissionPolicyBinding", "spec": {"policyName": "assign-user"}})
    test.addCleanup(release.kubectl, "delete", "mutatingadmissionpolicy,mutatingadmissionpolicybinding", "assign-user")
    probe = json.dumps(restricted_pod("probe", "none"))
    wait_for("the policy", lambda: str(user) in release.kubectl("create", "--dry-run=server", "-ojson", "-f-", stdin=probe))


def restricted_pod(name, reference, **security):
    security.update(runAsNonRoot=True, allowPrivilegeEscalation=False, capabilities={"drop": ["ALL"]},
                    seccompProfile={"type": "RuntimeDefault"})
    container = {"name": "main", "image": reference, "imagePullPolicy": "Always", "securityContext": security}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container]}}


def report(text):
    print(f"({text})", end=" ", file=sys.stderr, flush=True)


class Case(unittest.TestCase):
    def assert_voters(self, release, count):
        def settled():
            self.assertEqual([bool(member["is_voter"] and member["status"]) for member in release.members(1)], [True] * count)
            return True

        release.wait_for_rollout()
        wait_for(f"{count} voters", settled)

    def assert_endpoints(self, release, ordinals, service="roadstead"):
        wait_for(f"the endpoints of {service}", lambda: not self.assertEqual(release.endpoints(service), ordinals))

    def assert_replaced(self, release, before):
        """Checks that each process of `before` was replaced, from the highest pod down."""
        after = release.processes()
        self.assertEqual([process for process in after if process in before], [])
        created = [release.pod(ordinal)["metadata"]["creationTimestamp"] for ordinal in range(3)]
        self.assertEqual(created, sorted(set(created), reverse=True))

    def cluster(self, namespace, *arguments, **options):
        """Installs three replicas on a shared volume."""
        release = Release(self, namespace)
        self.install(release, FAST, *arguments, **options)
        return release

    def install(self, release, *arguments, replicas=3, **options):
        release.upgrade(release.create_shared_claim(), f"--set=replicas={replicas}", *arguments, **options)
        self.assert_voters(release, replicas)

    def first_chart(self, release):
        """Returns the oldest chart, which runs the binary under test."""
        docker("tag", image(), "localhost/roadstead:0.2.0")
        release.cluster.load("localhost/roadstead:0.2.0")
        return released_chart(FIRST_CHART)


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

    def test_generated_administrator_keeps_the_password_across_upgrades(self) -> None:
        release = Release(self, "generated")
        self.assertIn("Choose one", release.upgrade("--set=service.type=NodePort", fails=True))
        notes = release.upgrade("--set=service.type=NodePort,auth.generateAdmin=true")
        self.assertIn("get secret roadstead-admin-generated", notes)
        release.wait_for_rollout()
        secret = release.secret("roadstead-admin-generated")
        login = f"admin:{secret['password']}"
        Client(release.address(0)).request("GET", "/v2/", 401)
        layer = Client(release.address(0), user=login).push()
        self.assertEqual(len(release.members(0)), 1)

        release.upgrade("--set=config.log.level=debug")
        release.wait_for_rollout()
        self.assertEqual(release.secret("roadstead-admin-generated"), secret)
        client = Client(release.address(0), user=login)
        self.assertEqual(client.pull(), layer)
        client.request("GET", "/ui/admin")
        self.assertNotIn(secret["password"], "".join(release.cluster.logs(release.namespace)))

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
        self.assertEqual(len(release.members(0)), 1)

    def test_one_replica_with_an_assigned_user_grows_to_three(self):
        release = Release(self, "openshift")
        assign_user(self, release, 1000680000)
        files = certificates("peer,*.roadstead-headless.openshift.svc.cluster.local")
        keys = {"ca.crt": "ca.pem", "tls.crt": "peer.pem", "tls.key": "peer.key"}
        release.create_secret("peers", {key: (files / name).read_text() for key, name in keys.items()})
        release.upgrade(release.create_shared_claim(), "--set=peerTLS.existingSecret=peers,openshift=true")
        release.wait_for_rollout()
        self.assertEqual(release.exec(0, "id", "-u"), "1000680000")
        layer = Client(release.address(0)).push()
        release.upgrade("--set=replicas=3")
        self.assert_voters(release, 3)
        self.assertEqual(Client(release.address(2)).pull(), layer)

    def test_default_volume_moves_to_s3_and_grows_to_three(self):
        release, bucket = Release(self, "move"), Bucket(self)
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
        release.exec(0, "rm", "-r", "/var/lib/registry/roadstead/v1")
        self.assert_voters(release, 3)
        for ordinal in range(3):
            client = Client(release.address(ordinal))
            self.assertEqual([client.pull(), client.pull("during")], [before, during])

    def test_blob_cache_uses_its_volume_and_size(self):
        release, bucket = Release(self, "cache"), Bucket(self)
        s3 = {**bucket.settings, "accesskey": bucket.key, "secretkey": bucket.secret}
        release.upgrade("--values=-", stdin=json.dumps({
            "config": {"storage": {"s3": s3, "redirect": {"disable": True}}},
            "blobCache": {"size": "64MiB", "volume": {"emptyDir": {}}},
        }))
        release.wait_for_rollout()
        client = Client(release.address(0))
        self.assertEqual(client.push(), client.pull())
        wait_for("the cached layer", lambda: release.exec(0, "find", "/var/cache/roadstead", "-size", "+2000k"))
        metrics = release.metrics(0)
        self.assertEqual(float(re.search(r"^roadstead_blob_cache_capacity_bytes (\S+)", metrics, re.M)[1]), 64 << 20)

    def test_s3_example_scales_and_replaces_a_lost_volume(self):
        release, bucket = Release(self, "ha"), Bucket(self)
        release.create_secret("registry-s3", {"AWS_ACCESS_KEY_ID": bucket.key, "AWS_SECRET_ACCESS_KEY": bucket.secret})
        users = [run(BINARY, "htpasswd", user, stdin="secret") for user in ("admin", "alice")]
        release.create_secret("registry-users", {"htpasswd": "\n".join(users)})

        def client(ordinal, user="alice"):
            return Client(release.address(ordinal), user=f"{user}:secret")

        def identity():
            return release.secret("roadstead-peer-tls"), release.statefulset()["spec"]["template"]

        # The cluster has one node.
        release.upgrade("--values", HA_VALUES, FAST, "--set=spread=preferred,resources.requests.cpu=100m",
                        "--set=config.storage.redirect.disable=true,autoReplace=5s",
                        *(f"--set=config.storage.s3.{key}={value}" for key, value in bucket.settings.items()))
        release.kubectl("get", "ingress,networkpolicy,poddisruptionbudget", "roadstead")
        self.assert_voters(release, 3)
        Client(release.address(0)).request("GET", "/v2/", 401)
        client(0, "admin").request("GET", "/ui/admin")
        client(0).request("GET", "/ui/admin", 403)
        client(0).request("GET", "/v2/app/tags/list", 403)
        project = {"kind": "Project", "name": "app", "members": [{"user": "alice", "role": "developer"}]}
        release.roadstead(0, "apply", "-f", "-", stdin=json.dumps(project))
        layer = client(0).push()

        before = identity()
        release.upgrade("--set=replicas=5")
        self.assertEqual(identity(), before, "scaling must keep the certificate and restart no pod")
        self.assert_voters(release, 5)
        self.assertEqual(client(4).pull(), layer)

        # The refusal prints the commands that make the upgrade safe.
        refusal = release.refused_upgrade("--set=replicas=3")
        removals = re.findall(r"-- roadstead (cluster remove [\w.-]+:7400)", refusal)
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


class Checks(Case):
    def test_bad_values_change_nothing_and_a_policy_restarts_no_pod(self):
        release = Release(self, "checked")
        self.assertIn("levle", release.upgrade(TYPO, fails=True))
        self.assertIsNone(release.statefulset())
        release.helm("uninstall", "roadstead")
        self.install(release, FAST, "--set-json=policy={}")
        before = release.processes()

        for setting, reason in {
            TYPO: "levle",
            "--set=policy.quota[0].size=1GiB": "correct the value `policy`",
            "--set=env[0].name=REGISTRY_CLUSTER_HEARTBEAT,env[0].value=never": "REGISTRY_CLUSTER_HEARTBEAT",
            "--set=autoReplace=5 minutes": "cluster.autoreplace",
        }.items():
            self.assertIn(reason, release.refused_upgrade(setting))
        self.assertIsNone(release.secret("roadstead-config-check"))
        # The previous revision is one that was refused.
        self.assertIn("REGISTRY_CLUSTER_HEARTBEAT", release.helm("rollback", "roadstead", fails=True))
        release.helm("rollback", "roadstead", "1")

        release.upgrade("--values=-", stdin="policy: {minimumage: [{repositories: [cache/**], age: 72h}]}")
        wait_for("the policy", lambda: "minimumage" in release.roadstead(0, "policy", "show"))
        self.assertEqual(release.processes(), before)

    def test_secrets_and_files_that_only_the_pods_have_do_not_fail_the_check(self):
        release = Release(self, "late")
        files = {"name": "files", "mountPath": "/files"}
        writer = restricted_pod("users", image())["spec"]["containers"][0]
        writer.update(imagePullPolicy="Never", volumeMounts=[files],
                      command=["sh", "-c", "printf secret | roadstead htpasswd alice >/files/htpasswd"])
        release.upgrade("--values=-", stdin=json.dumps({
            "config": {"auth": {"htpasswd": {"realm": "test", "path": "/files/htpasswd"}}},
            "initContainers": [writer], "extraVolumeMounts": [files], "extraVolumes": [{"name": "files", "emptyDir": {}}],
            "envFrom": [{"secretRef": {"name": "late"}}],
            "env": [{"name": "REGISTRY_HTTP_SECRET", "valueFrom": {"secretKeyRef": {"name": "late", "key": "KEY"}}}],
        }))
        # A parent chart creates its Secrets after the hooks.
        release.create_secret("late", {"KEY": "value"})
        release.wait_for_rollout()
        Client(release.address(0), user="alice:secret").push()
        self.assertIn("correct the value `policy`", release.refused_upgrade("--set=policy.quota[0].size=1GiB"))


class Operations(Case):
    """The default drain times, with cached DNS."""

    def test_previous_release_upgrades_and_rolls_back_under_load(self):
        release = Release(self, "cached-versions")
        previous = release.cluster.load(image(Path(os.environ["ROADSTEAD_PREVIOUS_RELEASE"])))
        self.assertNotEqual(previous, image())
        self.install(release, "--set=policy.quotas[0].prefix=team,policy.quotas[0].size=5GiB",
                     chart=released_chart(os.environ["ROADSTEAD_PREVIOUS_COMMIT"]))
        client = release.service()
        layer = client.push()

        def assert_runs(name):
            self.assert_voters(release, 3)
            versions = {release.roadstead(ordinal, "version").split()[1] for ordinal in range(3)}
            self.assertEqual(versions, {name.rpartition(":")[2]})

        with traffic(client, workers=2) as layers:
            release.upgrade()
            assert_runs(image())
            release.helm("rollback", "roadstead")
            assert_runs(previous)
        report(f"{len(layers)} pushes and pulls")
        self.assertEqual(client.pull(), layer)
        self.assertIn("5GiB", release.roadstead(0, "policy", "show"))

    def test_scaling_from_five_to_three_fails_no_request(self):
        release = Release(self, "cached-scale")
        self.install(release, replicas=5)
        self.assert_endpoints(release, set(range(5)))
        with traffic(release.service(), workers=3) as layers:
            for ordinal in (4, 3):
                release.roadstead(1, "cluster", "remove", release.peer(ordinal))
            release.upgrade("--set=replicas=3")
            release.kubectl("delete", "pvc", "data-roadstead-3", "data-roadstead-4")
            self.assert_voters(release, 3)
        report(f"{len(layers)} pushes and pulls")

    def test_deleted_pod_returns_before_its_old_address_leaves_the_cache(self):
        release = Release(self, "cached-delete")
        self.install(release, FAST)
        (follower, *_) = (it for it in range(3) if "roadstead_raft_is_leader 0" in release.metrics(it))
        old = release.address(follower)

        # A lookup just before the deletion keeps the old address in the cache for its full time.
        name, other = release.peer(follower).removesuffix(":7400"), (follower + 1) % 3
        wait_for("a fresh cache entry", lambda: release.cluster.cached_seconds(name) >= 28)
        release.kubectl("delete", "pod", f"roadstead-{follower}")
        wait_for("the new pod", lambda: release.container(follower)["started"])
        began = time.monotonic()
        wait_for("the pod to serve", Client(release.address(follower)).ready)
        seconds = time.monotonic() - began
        report(f"ready after {seconds:.1f} s")
        self.assertNotEqual(release.address(follower), old)
        self.assertIn(old.removesuffix(":5000"), release.exec(other, "nslookup", "-type=a", name), "the cache has expired")
        self.assertLess(seconds, 10)
        self.assertNotRegex(release.log(follower), "(?i)no quorum")
        Client(release.address(follower)).push()

    def test_pods_stop_together_and_their_volumes_can_be_reused(self):
        release = Release(self, "cached-uninstall")
        self.install(release)
        layer = release.service().push()

        def assert_stops(description, stop, within):
            stop()
            began = time.monotonic()
            wait_for("the pods to stop", lambda: not release.get("pods?labelSelector=app.kubernetes.io/name=roadstead")["items"])
            seconds = time.monotonic() - began
            report(f"{description}: {seconds:.0f} s")
            self.assertLess(seconds, within)

        # Each pod drains for 10 seconds, so one after another they would need more than 30.
        assert_stops("uninstall", lambda: release.helm("uninstall", "roadstead"), within=30)
        self.assertEqual(release.get("secrets")["items"], [])
        release.upgrade("--set=replicas=3,sharedVolume.existingClaim=blobs")
        self.assert_voters(release, 3)
        self.assertEqual(release.service().pull(), layer)
        # The hook first waits out what could be an election.
        assert_stops("replicas=0", lambda: release.upgrade("--set=replicas=0"), within=50)


class Pulls(Case):
    def test_kubelet_starts_only_images_that_the_gate_admits(self):
        release, files = Release(self, "gate"), directory()
        values = (FAST, f"--set=scanner.enabled=true,scanner.replicas=0,scanner.image={release.cluster.load(trivy_image())}")
        release.upgrade(*values, "--set-json=policy={}")
        release.wait_for_rollout()
        address = release.service().address
        release.cluster.add_registry("registry.example.com", f"http://{address}")
        docker("save", f"--output={files}/image.tar", pause_image())
        for repository in ("open", "blocked", "young", "unscanned"):
            pushed = run(tool("crane"), "push", "--insecure", files / "image.tar", f"{address}/{repository}:1",
                         env={"DOCKER_CONFIG": str(files), "NO_PROXY": "*"})

        def apply(policy):
            release.helm("upgrade", "roadstead", CHART, *values, f"--set-json=policy={json.dumps(policy)}")
            wait_for("the policy", lambda: ("blocklist" in release.roadstead(0, "policy", "show")) == bool(policy))

        def pull_errors(name):
            return " ".join(event["message"] for event in release.get(f"events?fieldSelector=involvedObject.name={name}")["items"])

        apply({
            "blocklist": [{"repositories": ["blocked"], "digest": pushed.rpartition("@")[2], "reason": "compromised release"}],
            "minimumage": [{"repositories": ["young"], "age": "72h"}],
            "vulnerabilities": [{"repositories": ["unscanned"], "deny": "critical"}],
        })
        reasons = {"blocked": "compromised release", "young": "too new", "unscanned": "waiting for its vulnerability scan"}
        for name in reasons:
            release.create(restricted_pod(name, f"registry.example.com/{name}:1", runAsUser=65532))
        for name, reason in reasons.items():
            wait_for(f"the refusal of {name}", lambda name=name, reason=reason: not self.assertIn(reason, pull_errors(name)))

        # The node now has the image, but each pod's pull still has to pass the gate.
        release.create(restricted_pod("open", "registry.example.com/open:1", runAsUser=65532))
        release.kubectl("wait", "--for=condition=Ready", "--timeout=60s", "pod/open")
        release.create(restricted_pod("late", "registry.example.com/blocked:1", runAsUser=65532))
        wait_for("the refusal of a stored image", lambda: not self.assertIn("ErrImagePull", pull_errors("late")))
        for name in (*reasons, "late"):
            self.assertEqual(release.get(f"pods/{name}")["status"]["phase"], "Pending")

        # The kubelet retries by itself.
        release.upgrade("--set=scanner.replicas=1")
        release.kubectl("wait", "--for=condition=Ready", "--timeout=180s", "pod/unscanned")
        apply({})
        release.kubectl("wait", "--for=condition=Ready", "--timeout=180s", "pods", *reasons, "late")


class Upgrades(Case):
    def test_released_chart_upgrades_only_when_the_quorum_is_safe(self):
        release = Release(self, "released")
        self.install(release, FAST, "--set=networkPolicy.metricsFrom[0].podSelector.matchLabels.a=b", chart=self.first_chart(release))
        certificate = release.secret("roadstead-peer-tls")
        layer, before = Client(release.address(1)).push(), release.processes()

        release.fail_pod(0)
        self.assertIn("these pods are down: roadstead-0.", release.refused_upgrade(NO_WAIT))
        self.assertIn("has 3 voters, but replicas is 1", release.refused_upgrade("--set=replicas=1"))
        self.assertIn("configure no shared storage", release.helm("upgrade", "roadstead", CHART, "--reset-values", fails=True))
        Client(release.address(1)).push("refused")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            upgrade = pool.submit(release.upgrade, "--set=commonLabels.team=platform")
            wait_for("the check", lambda: "waiting: restarting a pod would lose the quorum" in release.check_log())
            self.assertEqual(release.processes(1, 2), before[1:])
            release.recover_pod(0)
            upgrade.result()
        self.assert_voters(release, 3)
        self.assert_replaced(release, before)
        self.assertEqual(release.secret("roadstead-peer-tls"), certificate)
        self.assertEqual(Client(release.address(0)).pull(), layer)

    def test_pod_that_the_controller_deletes_keeps_running_while_the_quorum_needs_it(self):
        release = self.cluster("restart")
        before = release.processes()
        release.fail_pod(0)
        # No Helm hook runs, as when a pod fails in the middle of a rollout.
        release.kubectl("rollout", "restart", "statefulset/roadstead")
        wait_for("the preStop hook", lambda: "delaying shutdown" in release.log(2))
        layer = Client(release.address(1)).push()
        self.assertEqual(release.processes(1, 2), before[1:])

        release.recover_pod(0)
        self.assert_voters(release, 3)
        self.assert_replaced(release, before)
        self.assertEqual(Client(release.address(0)).pull(), layer)

        # Stopping the whole cluster on purpose does not wait.
        release.fail_pod(0)
        release.upgrade("--set=replicas=0")
        release.wait_for_rollout()

    def test_upgrade_repairs_a_bad_rollout_and_a_cluster_without_quorum(self):
        release = self.cluster("repair")
        layer, before = Client(release.address(0)).push(), release.processes(0, 1)

        release.upgrade("--no-hooks", TYPO)
        wait_for("pod 2 to crash", lambda: "levle" in release.log(2))
        # The Secret now has the bad file, but the other pods restart with their own.
        wait_for("the Secret to arrive", lambda: "levle" in release.exec(1, "cat", "/etc/roadstead/config/config.yml"))
        release.crash(1)
        release.reboot(1)
        self.assertEqual(wait_for("a pull", Client(release.address(1)).pull), layer)
        before[1:] = release.processes(1)

        release.helm("rollback", "roadstead")
        self.assertIn("2 of 3 voters are up", release.check_log())
        self.assert_voters(release, 3)
        self.assertEqual(release.processes(0, 1), before)

        # Pods that do not respond may have a quorum, so they do not count as down.
        rule = ("INPUT", "--protocol", "tcp", "--dport", "5001", "!", "--source", ADDRESS, "--jump", "DROP")
        for ordinal in range(3):
            release.filter_packets(ordinal, "--append", *rule)
        self.assertIn("cannot read metrics", release.refused_upgrade(NO_WAIT))
        for ordinal in range(3):
            release.filter_packets(ordinal, "--delete", *rule)

        release.fail_pod(1)
        release.fail_pod(2)
        wait_for("the quorum to be lost", lambda: Client(release.address(0)).request("GET", "/readyz", 503))
        self.assertIn("has 3 voters", release.refused_upgrade("--set=replicas=1"))
        release.upgrade()
        self.assertIn("no quorum to lose", release.check_log())
        release.recover_pod(1)
        release.recover_pod(2)
        self.assert_voters(release, 3)
        self.assertEqual(Client(release.address(2)).pull(), layer)

    def test_rollback_with_max_unavailable_needs_the_failed_pod_deleted(self) -> None:
        release = Release(self, "max-unavailable")
        release.cluster.set_controller_gates("MaxUnavailableStatefulSet=true")
        self.addCleanup(release.cluster.set_controller_gates, "")
        self.install(release, FAST)
        layer = Client(release.address(0)).push()
        before = release.processes(0, 1)
        release.upgrade("--no-hooks", TYPO)
        wait_for("pod 2 to crash", lambda: "levle" in release.log(2))
        failed = release.pod(2)["metadata"]["uid"]

        release.helm("rollback", "roadstead")
        generation = release.statefulset()["metadata"]["generation"]
        wait_for("the controller", lambda: release.statefulset()["status"]["observedGeneration"] == generation)
        self.assertEqual(release.pod(2)["metadata"]["uid"], failed)
        self.assertNotIn("deletionTimestamp", release.pod(2)["metadata"])

        release.kubectl("delete", "pod", "roadstead-2")
        self.assert_voters(release, 3)
        self.assertEqual(release.processes(0, 1), before)
        self.assertEqual(Client(release.address(2)).pull(), layer)


class Faults(Case):
    def assert_condition(self, release, name, count):
        """Waits until every pod's metrics report the condition for `count` nodes."""
        def reported(ordinal):
            return len(re.findall(rf'^roadstead_condition{{.*name="{name}"', release.metrics(ordinal), re.M))

        wait_for(name, lambda: not self.assertEqual([reported(ordinal) for ordinal in range(3)], [count] * 3))

    def test_rollout_completes_with_a_sick_pod(self):
        release = self.cluster("sick", "--set=config.storage.reserve=1GiB")
        before = release.processes()
        # A restart does not repair a volume that is below the reserve.
        release.cluster.run("mount", "--options=remount,size=1G", release.volume(1))
        self.assert_condition(release, "disk_full", 1)
        layer = wait_for("a push through the sick pod", Client(release.address(1)).push)
        self.assert_endpoints(release, {0, 1, 2})

        release.upgrade("--set=podAnnotations.revision=second")
        self.assertIn("3 of 3 voters are up", release.check_log())
        self.assert_voters(release, 3)
        self.assert_replaced(release, before)
        self.assert_condition(release, "disk_full", 1)
        self.assertEqual(Client(release.address(1)).pull(), layer)
        wait_for("a push through the restarted pod", Client(release.address(1)).push)

        release.cluster.run("mount", "--options=remount,size=4G", release.volume(1))
        self.assert_condition(release, "disk_full", 0)

    def test_rollout_repairs_a_fault_of_all_pods(self):
        release, bucket = Release(self, "all-sick"), Bucket(self)
        s3 = {**bucket.settings, "accesskey": bucket.key, "secretkey": bucket.secret}
        values = {"replicas": 3, "config": {"storage": {"s3": s3, "redirect": {"disable": True}}}}
        release.upgrade(FAST, "--values=-", stdin=json.dumps(values))
        self.assert_voters(release, 3)
        layer = Client(release.address(0)).push()

        healthy = release.pod(0)["metadata"]["uid"]

        def is_replaced():
            # The hook holds the last healthy pod once the others have reported their fault.
            if "delaying shutdown" in release.log(0):
                release.exec(0, "kill", "1")
            return release.pod(0)["metadata"]["uid"] != healthy

        release.upgrade(f"--set=config.storage.s3.regionendpoint=http://{HOST}:1")
        wait_for("the last pod", is_replaced, seconds=300)
        self.assert_voters(release, 3)
        self.assert_condition(release, "store_unavailable", 3)
        for ordinal in range(3):
            Client(release.address(ordinal)).request("GET", "/v2/app/manifests/latest")

        before = release.processes()
        release.helm("rollback", "roadstead")
        self.assertIn("3 of 3 voters are up", release.check_log())
        self.assert_voters(release, 3)
        self.assert_replaced(release, before)
        self.assert_condition(release, "store_unavailable", 0)
        for ordinal in range(3):
            client = Client(release.address(ordinal))
            self.assertEqual(client.pull(), layer)
            client.push("repaired")

    def test_hooks_count_an_unready_pod_as_a_voter(self):
        release = self.cluster("unready", '--set-json=config.health.file=[{"file": "/tmp/unready", "interval": "1s"}]')
        before = release.processes()
        release.exec(1, "touch", "/tmp/unready")
        self.assert_endpoints(release, {0, 2})
        release.upgrade()
        self.assertIn("3 of 3 voters are up", release.check_log())

        release.fail_pod(0)
        release.kubectl("rollout", "restart", "statefulset/roadstead")
        self.assert_endpoints(release, set(), "roadstead-ready")
        wait_for("the preStop hook", lambda: "delaying shutdown" in release.log(2))
        Client(release.address(2)).push()
        self.assertEqual(release.processes(1, 2), before[1:])

        # Unready pods do not wait for each other when the whole cluster stops.
        release.exec(2, "touch", "/tmp/unready")
        release.upgrade("--set=replicas=0")
        release.wait_for_rollout()

    def test_frozen_pod_leaves_the_service_and_is_restarted(self):
        release = self.cluster("frozen")
        self.assert_endpoints(release, {0, 1, 2})
        release.signal(0, "STOP")
        self.assert_endpoints(release, {1, 2})
        self.assert_endpoints(release, {0, 1, 2}, "roadstead-headless")
        layer = Client(release.address(1)).push()
        wait_for("the kubelet to kill it", lambda: release.container(0)["restartCount"], seconds=60)
        self.assert_endpoints(release, {0, 1, 2})
        self.assertEqual(Client(release.address(0)).pull(), layer)

    def test_pinned_survivor_serves_pulls_by_digest_while_an_empty_pod_waits(self):
        release = self.cluster("survivor", "--set=autoReplace=5s")
        survivor = Client(release.address(1))
        layer, before = survivor.push(), release.processes(1)
        manifest = sha256(survivor.request("GET", "/v2/app/manifests/latest").body)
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
        self.assertEqual(release.processes(1), before)
        release.fail_pod(1)
        self.assert_endpoints(release, {0, 2})


class Restore(Case):
    def test_backup_is_restored_in_maintenance_mode(self):
        release, backup = self.cluster("restore"), directory() / "metadata.backup"
        layer = Client(release.address(0)).push()
        release.roadstead(0, "cluster", "backup", "/tmp/metadata.backup")
        release.kubectl("cp", "roadstead-0:/tmp/metadata.backup", backup)
        Client(release.address(0)).push("later")

        def restart(is_maintenance):
            release.upgrade(f"--set=maintenance={is_maintenance}")
            release.kubectl("delete", "pods", "--selector=app.kubernetes.io/name=roadstead")

        restart("true")
        for ordinal in range(3):
            wait_for("the pod", lambda ordinal=ordinal: release.container(ordinal)["started"])
            release.exec(ordinal, "mv", "/var/lib/registry/roadstead/metadata", "/var/lib/registry/metadata-old")
        release.kubectl("cp", backup, "roadstead-0:/tmp/metadata.backup")
        release.roadstead(0, "cluster", "restore", "/tmp/metadata.backup")
        restart("false")
        self.assert_voters(release, 3)
        release.roadstead(0, "verify")
        self.assertEqual(Client(release.address(2)).pull(), layer)
        Client(release.address(2)).request("GET", "/v2/app/manifests/later", 404)


class RenderedManifests(Case):
    def render(self, release, *arguments, chart=CHART):
        return helm("template", "roadstead", chart, f"--namespace={release.namespace}", FAST, "--set=replicas=3", *arguments)

    def sync(self, release, *arguments):
        """Applies `helm template` as Argo CD does: first the hooks, and the rest once they have succeeded."""
        documents = re.split(r"^---$", self.render(release, *arguments), flags=re.M)
        hooks = "\n---\n".join(document for document in documents if "helm.sh/hook:" in document)
        release.kubectl("apply", "--filename=-", stdin=hooks)
        release.kubectl("wait", "--for=condition=complete", "--timeout=120s", "job", "--all")
        release.kubectl("delete", "--filename=-", stdin=hooks)
        release.kubectl("apply", "--filename=-", stdin="\n---\n".join(d for d in documents if "helm.sh/hook:" not in d))
        self.assert_voters(release, 3)

    def test_job_creates_the_certificate_once_and_pods_keep_their_file(self):
        release = Release(self, "rendered")
        claim = release.create_shared_claim()
        scanner = "--set=scanner.enabled=true,scanner.replicas=0"
        self.sync(release, claim, scanner)
        certificate = release.secret("roadstead-peer-generated")
        self.assertEqual(set(certificate), {"ca.crt", "tls.crt", "tls.key"})
        secret = release.exec(0, "cat", "/etc/roadstead/scanner/secret")
        self.assertEqual(len(secret), 48)
        before = release.processes()
        self.sync(release, claim, scanner)
        self.assertEqual(release.secret("roadstead-peer-generated"), certificate)
        self.assertEqual(release.secret("roadstead-scanner-generated")["secret"].strip(), secret)
        self.assertEqual(release.processes(), before)
        self.assertNotIn("PRIVATE KEY", "".join(release.cluster.logs(release.namespace)))

        # `kubectl apply` does not wait for the check, which fails. Only the highest pod gets the bad file.
        release.kubectl("apply", "--filename=-", stdin=self.render(release, claim, scanner, TYPO))
        wait_for("pod 2 to crash", lambda: "levle" in release.log(2))
        wait_for("the Secret to arrive", lambda: "levle" in release.exec(0, "cat", "/etc/roadstead/config/config.yml"))
        release.crash(0)
        release.kubectl("delete", "jobs", "--all")
        self.sync(release, claim, scanner)

    def test_job_keeps_the_certificate_of_the_released_chart(self):
        release = Release(self, "adopted")
        claim = release.create_shared_claim()
        release.kubectl("apply", "--filename=-", stdin=self.render(release, claim, chart=self.first_chart(release)))
        self.assert_voters(release, 3)
        certificate = release.secret("roadstead-peer-tls")
        layer = Client(release.address(0)).push()

        self.sync(release, claim)
        # Argo CD prunes the Secret that is no longer rendered.
        release.kubectl("delete", "secret", "roadstead-peer-tls")
        self.sync(release, claim)
        self.assertEqual(release.secret("roadstead-peer-generated"), certificate)
        self.assertEqual(Client(release.address(0)).pull(), layer)
