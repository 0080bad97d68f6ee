"""A real Kubernetes control plane, and Helm releases in it."""

import contextlib
import functools
import http.client
import json
import ssl

import kubedns
from client import Client
from engine import docker, image, logs
from harness import CHART, Server, certificates, directory, helm, run, shared, tool, wait_for
from kubelet import Kubelet

# An address of the loopback interface that containers reach through their gateway.
HOST = "10.96.0.1"
TOKEN = "test-token"


class ControlPlane:
    """Runs etcd, the API server and the controllers of pods and endpoints. Calling it sends a request."""

    host = HOST
    address = f"{HOST}:6443"

    def __init__(self):
        run("ip", "address", "add", f"{HOST}/32", "dev", "lo")
        files, url = certificates(HOST), f"https://{self.address}"
        certificate, key = files / f"{HOST}.pem", files / f"{HOST}.key"
        self.ca, self.kubeconfig = (files / "ca.pem").read_text(), files / "kubeconfig"
        self.tls = ssl.create_default_context(cadata=self.ca)
        (files / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        self.kubeconfig.write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(files / "ca.pem")}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }))
        Server(shared.callback, tool("etcd"))
        server = Server(
            shared.callback, tool("kubernetes-server", "kube-apiserver"), "--etcd-servers=http://127.0.0.1:2379",
            f"--bind-address={HOST}", f"--advertise-address={HOST}", "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={files}/tokens",
            "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24", f"--service-account-issuer={url}",
            f"--service-account-key-file={certificate}", f"--service-account-signing-key-file={key}",
        )
        server.wait_for("the API server", Client(self.address, self.ca).ready)
        kubedns.serve(self)
        Server(
            shared.callback, tool("kubernetes-server", "kube-controller-manager"), f"--kubeconfig={self.kubeconfig}",
            "--secure-port=0", "--leader-elect=false",
            "--controllers=statefulset,job,serviceaccount,pvc-protection,endpointslice",
        )
        # The EndpointSlice controller ignores pods on unknown nodes.
        self("POST", "/api/v1/nodes", {"metadata": {"name": "node"}})

    def __call__(self, method, path, body=None):
        """Returns the response's object, or None if the resource is gone or was replaced."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        with contextlib.closing(http.client.HTTPSConnection(self.address, timeout=60, context=self.tls)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
            response = connection.getresponse()
            content = json.load(response)
        if response.status in (404, 409):
            return None
        assert response.status < 300, f"{method} {path}: {content}"
        return content


control_plane = functools.cache(ControlPlane)


class Release:
    """The release "roadstead" in a namespace that enforces the restricted Pod Security Standard."""

    def __init__(self, test, namespace, network=None):
        self.namespace, self.api = namespace, control_plane()
        self.options = (f"--kubeconfig={self.api.kubeconfig}", f"--namespace={namespace}")
        self.cache = {"KUBECACHEDIR": str(directory())}
        # The released chart also runs the binary under test.
        docker("tag", image(), "localhost/roadstead:0.2.0")
        if not network:
            docker("network", "create", namespace)
        self.kubectl("create", "namespace", namespace)
        self.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        self.kubelet = Kubelet(self.api, namespace, network or namespace)
        test.addCleanup(self.kubelet.close)

    def kubectl(self, *arguments, **options):
        return run(tool("kubernetes-client", "kubectl"), *self.options, *arguments, env=self.cache, **options)

    def helm(self, *arguments, **options):
        return helm(*arguments, *self.options, env=self.cache, **options)

    def upgrade(self, *arguments, chart=CHART, **options):
        return self.helm("upgrade", "--install", "--reuse-values", "roadstead", chart, *arguments, **options)

    def refused_upgrade(self, *arguments):
        """Returns the output of the Job that failed the upgrade."""
        before = self.statefulset()["metadata"]["generation"]
        assert "pre-upgrade hooks failed" in self.upgrade(*arguments, fails=True)
        assert self.statefulset()["metadata"]["generation"] == before
        return self.kubelet.job_logs[-1]

    def create(self, manifest):
        self.kubectl("create", "--filename=-", stdin=json.dumps(manifest))

    def create_secret(self, name, values):
        self.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": values})

    def create_shared_claim(self):
        """Returns the Helm option that selects the claim."""
        self.create({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "blobs"},
            "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}},
        })
        return "--set=sharedVolume.existingClaim=blobs"

    def statefulset(self):
        return self.api("GET", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/roadstead")

    def endpoints(self, service="roadstead"):
        """Returns the ordinals of the pods to which a Service routes."""
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices"
        slices = self.api("GET", f"{path}?labelSelector=kubernetes.io/service-name={service}")["items"]
        return {
            int(endpoint["targetRef"]["name"].removeprefix("roadstead-"))
            for item in slices for endpoint in item["endpoints"] or [] if endpoint["conditions"]["ready"]
        }

    def pod(self, ordinal):
        return self.kubelet.pods[f"roadstead-{ordinal}"]

    def address(self, ordinal, port=5000):
        return f"{self.pod(ordinal).ip}:{port}"

    def peer(self, ordinal):
        return f"roadstead-{ordinal}.roadstead-headless.{self.namespace}.svc.cluster.local:7400"

    def roadstead(self, ordinal, *arguments, **options):
        return docker("exec", "--interactive", self.pod(ordinal).container, "roadstead", *arguments, **options)

    def fail_pod(self, ordinal):
        """Kills the pod's container and keeps it down until `recover_pod`."""
        self.kubelet.held.add(f"roadstead-{ordinal}")
        wait_for(f"pod {ordinal} to fail", lambda: not self.pod(ordinal).is_started and not self.pod(ordinal).reported[1])

    def recover_pod(self, ordinal):
        self.kubelet.held.remove(f"roadstead-{ordinal}")

    def lose_volume(self, ordinal):
        """Kills the pod, and waits until its replacement runs with an empty volume."""
        self.fail_pod(ordinal)
        self.kubectl("delete", "pvc", f"data-roadstead-{ordinal}", "--wait=false")
        self.kubectl("delete", "pod", f"roadstead-{ordinal}")
        self.recover_pod(ordinal)
        wait_for("a new pod", lambda: not self.pod(ordinal).is_deleted and self.pod(ordinal).ip)

    def wait_for_rollout(self):
        """Waits until the controller has no more work and all pods are ready."""
        def finished():
            statefulset = self.statefulset()
            status, replicas = statefulset["status"], statefulset["spec"]["replicas"]
            assert status.get("observedGeneration") == statefulset["metadata"]["generation"], status
            assert {status.get(count, 0) for count in ("replicas", "readyReplicas", "updatedReplicas")} == {replicas}, status
            return True

        try:
            wait_for("the rollout", finished, seconds=300)
        except AssertionError as error:
            running = [pod for pod in self.kubelet.pods.values() if pod.container and not pod.is_deleted]
            raise AssertionError("\n".join([str(error), *(f"{pod.name}:\n{logs(pod.container)}" for pod in running)])) from None
