"""The CronJob that reports images in use, in a real cluster and against a registry with TLS and robots."""

import itertools
import json
import os
import unittest

from client import Client
from engine import docker
from harness import BINARY, DEPLOY, Node, certificates, code_blocks, directory, run, tool
from kit.images import sha256
from kit.waiting import wait_for
from kube import HOST, cluster

NAMESPACE = "roadstead-in-use"
ACCOUNT = f"system:serviceaccount:{NAMESPACE}:reporter"
ADDRESS = f"{HOST}:5100"
KINDS = {"Deployment": "apps/v1", "StatefulSet": "apps/v1", "DaemonSet": "apps/v1", "CronJob": "batch/v1", "Pod": "v1"}
TAGS = [kind.lower() for kind in KINDS]


def kubectl(*arguments, **options):
    return cluster().kubectl(*arguments, **options)


def workload(kind):
    """An object of this kind that runs the tag of the same name, once there is a node for it."""
    name = kind.lower()
    spec = {"containers": [{"name": "main", "image": f"registry.example.com/app:{name}"}], "nodeSelector": {"pool": "absent"}}
    if kind == "CronJob":
        job = {"template": {"spec": {**spec, "restartPolicy": "Never"}}}
        spec = {"schedule": "@daily", "jobTemplate": {"spec": job}}
    elif kind != "Pod":
        labels = {"app": name}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return {"apiVersion": KINDS[kind], "kind": kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec}


def define_knative_kind(kind):
    group, plural = "serving.knative.dev", f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    kubectl("create", "--filename=-", stdin=json.dumps({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }))
    wait_for(f"the kind {kind}", lambda: kubectl("get", f"{plural}.{group}", "--output=json"))


class Reporter(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        docker("import", os.environ["SERVER_ROOTFS"], "localhost/curl:test")
        cls.image, cls.numbers = cluster().load("localhost/curl:test"), itertools.count()
        kubectl("create", "namespace", "shop")
        wait_for("the default account", lambda: kubectl("get", "serviceaccount", "default", "--namespace=shop"))
        for kind in KINDS:
            kubectl("create", "--filename=-", stdin=json.dumps(workload(kind)))

    def setUp(self):
        kubectl("apply", "--validate=strict", f"--filename={DEPLOY / 'in-use/reporter.yaml'}")
        kubectl("patch", "cronjob", "reporter", f"--namespace={NAMESPACE}", '--patch={"spec": {"suspend": true}}')
        files = certificates(HOST)
        (files / "htpasswd").write_text(run(BINARY, "htpasswd", "alice", stdin="secret"))
        self.node = Node(ADDRESS, auth={"htpasswd": {"realm": "test", "path": f"{files}/htpasswd"}})
        self.node.use_tls(files, HOST)
        self.node.start(self.addCleanup)
        self.client = Client(ADDRESS, (files / "ca.pem").read_text(), "alice:secret")
        for tag in [*TAGS, "unused", "by-digest"]:
            self.client.push(tag)
        robot = self.node.json("robot", "create", "prod", "--grant=none:pull")
        self.node.json("in-use", "bind", "prod", f"--identity={robot['username']}", "--repository=**")
        # As an editor saves it, with a final newline.
        (files / "password").write_text(robot["secret"] + "\n")
        kubectl(
            "create", "secret", "generic", "reporter", f"--namespace={NAMESPACE}", "--from-literal=source=prod",
            f"--from-literal=url=https://{ADDRESS}/", f"--from-literal=username={robot['username']}",
            f"--from-file={files}/password", f"--from-file=ca.crt={files}/ca.pem",
        )
        self.addCleanup(kubectl, "delete", "secret", "reporter", f"--namespace={NAMESPACE}")

    def get(self, kind, name):
        return json.loads(kubectl("get", kind, name, f"--namespace={NAMESPACE}", "--output=json"))

    def report(self, fails=False):
        """Runs the CronJob once, and returns its output. Debian stands in for its image, which has curl."""
        template = self.get("cronjob", "reporter")["spec"]["jobTemplate"]["spec"]["template"]
        template["spec"]["containers"][0]["image"] = self.image
        name = f"job-{next(self.numbers)}"
        cluster().create({**template, "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": NAMESPACE}})
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{name}"
        wait_for("the job", lambda: cluster().get(path)["status"]["phase"] in ("Succeeded", "Failed"))
        phase, output = cluster().get(path)["status"]["phase"], kubectl("logs", name, f"--namespace={NAMESPACE}")
        kubectl("delete", "pod", name, f"--namespace={NAMESPACE}")
        self.assertEqual(phase, "Failed" if fails else "Succeeded", output)
        return output

    def in_use(self):
        return sorted(image["tags"][0] for image in self.node.json("image", "list", "app")["images"] if image["is_in_use"])

    def test_retention_keeps_what_each_kind_runs(self):
        # The kubelet reports the digest that a pod runs, which its tag may no longer have.
        running = sha256(self.client.request("GET", "/v2/app/manifests/by-digest").body)
        status = {"name": "main", "image": "app:pod", "imageID": f"registry.example.com/app@{running}"}
        patch = ("patch", "pod", "pod", "--namespace=shop", "--subresource=status", "--type=merge", "--patch")
        kubectl(*patch, json.dumps({"status": {"containerStatuses": [status]}}))
        self.addCleanup(kubectl, *patch, json.dumps({"status": {"containerStatuses": None}}))
        self.report()
        self.assertEqual(self.in_use(), sorted([*TAGS, "by-digest"]))

        (user,) = self.node.json("image", "show", "app:deployment")["used_by"]
        self.assertEqual((user["source"], user["workloads"][0]), ("prod", "shop/deployment/deployment"))
        policy = directory() / "policy.yml"
        policy.write_text("retention: [{repositories: [app], keep: {nothing: true}}]")
        self.node.json("policy", "apply", policy)
        self.node.json("retention", "run")
        tags = json.loads(self.client.request("GET", "/v2/app/tags/list").body)["tags"]
        self.assertEqual(tags, sorted([*TAGS, "by-digest"]))

        output = kubectl("get", "pods,deployments,statefulsets,daemonsets,cronjobs", "-A", "-o", "json")
        result = self.node.run("in-use", "report", "--source=prod", "-", stdin=output).stdout
        # The job may have seen the digest of its own pod, which is gone now.
        self.assertRegex(result, r"\(0 added, [01] removed\)")
        self.assertEqual(self.in_use(), sorted([*TAGS, "by-digest"]))

    def test_other_kinds_count_and_gaps_are_shown(self):
        self.assertNotIn("warning", self.report())
        for kind, spec in {"Service": {"template": {"spec": {"containers": [{"image": "app:unused"}]}}}, "Revision": {}}.items():
            define_knative_kind(kind)
            document = {"apiVersion": "serving.knative.dev/v1", "kind": kind, "metadata": {"name": "idle"}, "spec": spec}
            kubectl("create", "--namespace=shop", "--filename=-", stdin=json.dumps(document))
        (commands,) = code_blocks("in-use.md", "### Other workload kinds")
        run("sh", "-ec", commands, env={
            "PATH": f"{os.path.dirname(tool('kubernetes-client', 'kubectl'))}:{os.environ['PATH']}",
            "KUBECONFIG": str(cluster().kubeconfig), "KUBECACHEDIR": str(directory()),
        })
        self.addCleanup(kubectl, "delete", "clusterrolebinding", "roadstead-in-use-knative")
        self.node.json("image", "delete", "app:pod", "--force", "--yes")

        # The kubelet does not keep the order of lines from two streams.
        *warnings, response = sorted(self.report().splitlines())
        self.assertIn("unused", self.in_use())
        self.assertEqual(json.loads(response)["unread"], ["shop/revision/idle names no image"])
        self.assertEqual([line.split()[-1] for line in warnings], ['"trashed"', '"unread"'])

    def test_a_failed_list_reports_nothing(self):
        self.report()
        before = self.node.json("in-use", "list")
        rules = self.get("clusterrole", NAMESPACE)["rules"]
        for rule in rules:
            with self.subTest(rule["resources"]):
                others = json.dumps({"rules": [other for other in rules if other is not rule]})
                kubectl("patch", "clusterrole", NAMESPACE, "--type=merge", "--patch", others)
                self.assertIn(f"{rule['resources'][0]}?pretty=false failed with status 403", self.report(fails=True))
                self.assertEqual(self.node.json("in-use", "list"), before)
        self.assertEqual(self.in_use(), sorted(TAGS))

    def test_a_refused_report_fails_the_job(self):
        self.node.json("in-use", "bind", "prod", "--identity=robot+other", "--repository=**")
        self.assertIn("no in-use source of this name is bound to `robot+prod`", self.report(fails=True))
        self.assertEqual(self.in_use(), [])

    def test_the_account_can_only_list_workloads(self):
        def permissions(user):
            return {" ".join(line.split()) for line in kubectl("auth", "can-i", "--list", f"--as={user}").splitlines()}

        resources = ["pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "cronjobs.batch"]
        granted = permissions(ACCOUNT) - permissions(f"{ACCOUNT}-without-a-role")
        self.assertEqual(granted, {f"{resource} [] [] [list]" for resource in resources})
