"""Pods of two namespaces pull from their own projects with their service accounts, on a real kubelet."""

import json
import unittest

from crane import Crane
from engine import docker
from harness import BINARY, DEPLOY, Node, certificates, run
from kit.waiting import wait_for
from kube import HOST, SECRETLESS, cluster, pause_image


class CredentialProvider(unittest.TestCase):
    def setUp(self) -> None:
        files = certificates(HOST)
        ca = (files / "ca.pem").read_text()
        cluster().add_registry(SECRETLESS, f"https://{SECRETLESS}", ca)
        (files / "jwks.json").write_text(json.dumps(cluster().get("/openid/v1/jwks")))
        (files / "htpasswd").write_text(run(BINARY, "htpasswd", "alice", stdin="secret"))
        issuer = {
            "name": "prod", "issuer": "https://kubernetes.default.svc", "audience": SECRETLESS,
            "jwks": f"{files}/jwks.json", "groupsclaim": "/kubernetes.io/namespace",
        }
        node = Node(
            SECRETLESS,
            auth={"htpasswd": {"realm": "test", "path": f"{files}/htpasswd"}, "workloads": [issuer]},
            access={"rules": [{"repositories": ["**"], "users": ["alice"], "actions": ["push"]}]},
        )
        node.use_tls(files, HOST)
        node.start(self.addCleanup)
        docker("save", f"--output={files}/image.tar", pause_image())
        crane = Crane(ca=files / "ca.pem")
        crane("auth", "login", SECRETLESS, "--username=alice", "--password=secret")
        for team in ("books", "bank"):
            node.run("project", "create", team)
            node.run("project", "add-member", team, f"--group=workload:prod:{team}", "--role=guest")
            crane("push", files / "image.tar", f"{SECRETLESS}/{team}/app:1")
            cluster().kubectl("create", "namespace", team)
            account = f"/api/v1/namespaces/{team}/serviceaccounts/default"
            wait_for("the default account", lambda path=account: cluster().get(path))

    def starts(self, namespace: str, project: str) -> bool:
        """Returns whether a pod without a pull Secret can pull the image of a project."""
        container = {"name": "main", "image": f"{SECRETLESS}/{project}/app:1", "imagePullPolicy": "Always"}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": project}, "spec": {"containers": [container]}}
        cluster().create(pod, f"--namespace={namespace}")

        def state() -> str:
            status = cluster().get(f"/api/v1/namespaces/{namespace}/pods/{project}")["status"]
            return json.dumps([it["state"] for it in status.get("containerStatuses", [])])

        wait_for("the pull", lambda: any(word in state() for word in ("running", "ErrImagePull", "ImagePullBackOff")))
        is_running = "running" in state()
        cluster().kubectl("delete", "pod", project, f"--namespace={namespace}", "--grace-period=1")
        return is_running

    def test_each_namespace_pulls_only_from_its_own_project(self) -> None:
        self.assertFalse(self.starts("books", "books"), "the kubelet needs the role")
        role = (DEPLOY / "credential-provider/role.yaml").read_text().replace("registry.example.com", SECRETLESS)
        cluster().kubectl("apply", "--validate=strict", "--filename=-", stdin=role)
        wait_for("the role to apply", lambda: self.starts("books", "books"))
        self.assertTrue(self.starts("bank", "bank"))
        self.assertFalse(self.starts("bank", "books"))
        self.assertFalse(self.starts("books", "bank"))
