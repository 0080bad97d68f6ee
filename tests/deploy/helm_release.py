"""A Helm release in the test's Kubernetes cluster, and the faults that its pods can have."""

import base64
import json

from client import Client
from engine import image
from harness import CHART, helm
from kit.waiting import wait_for
from kube import cluster

# The cluster has no provisioner, so each release gets more volumes than its pods will claim.
VOLUMES = 7


class Release:
    """The release "roadstead" in a namespace that enforces the restricted Pod Security Standard."""

    def __init__(self, test, namespace):
        self.namespace, self.cluster = namespace, cluster()
        self.cluster.load(image())
        self.kubectl("create", "namespace", namespace)
        test.addCleanup(self._remove)
        self.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        self.volumes = self.cluster.home / "volumes" / namespace
        self._create_volumes({str(number): "ReadWriteOnce" for number in range(VOLUMES)})

    def _create_volumes(self, modes):
        """Each volume is a file system of its own, so that a test can resize it."""
        items = []
        for name, mode in modes.items():
            path = self.volumes / name
            self.cluster.run("mount", "--mkdir", "--types=tmpfs", "--options=size=20G,mode=755", "tmpfs", path)
            self.cluster.run("mkdir", "--mode=700", path / "lost+found")
            node = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}
            items.append({
                "apiVersion": "v1", "kind": "PersistentVolume",
                "metadata": {"name": f"{self.namespace}-{name}", "labels": {"test": self.namespace}},
                "spec": {
                    "capacity": {"storage": "20Gi"}, "accessModes": [mode], "local": {"path": str(path)},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [node]}]}},
                },
            })
        self.cluster.create({"apiVersion": "v1", "kind": "List", "items": items})

    def _remove(self):
        self.kubectl("delete", "statefulsets,deployments,jobs", "--all", "--cascade=orphan")
        self.kubectl("delete", "pods", "--all", "--force")
        # A pod's preStop hook would outlast its deletion.
        self._kill_containers()
        self.kubectl("delete", "persistentvolumes", f"--selector=test={self.namespace}", "--wait=false")
        self.kubectl("delete", "namespace", self.namespace, "--wait=false")
        self.cluster.run("sh", "-c", 'umount --lazy "$0"/*', self.volumes)

    def kubectl(self, *arguments, **options):
        return self.cluster.kubectl(f"--namespace={self.namespace}", *arguments, **options)

    def helm(self, *arguments, **options):
        selection = (f"--kubeconfig={self.cluster.kubeconfig}", f"--namespace={self.namespace}")
        return helm(*arguments, *selection, env={"KUBECACHEDIR": str(self.cluster.home / "cache")}, **options)

    def upgrade(self, *arguments, chart=CHART, **options):
        return self.helm("upgrade", "--install", "--reuse-values", "roadstead", chart, *arguments, **options)

    def refused_upgrade(self, *arguments, **options):
        """Returns Helm's error, which includes the output of the Job that failed the upgrade."""
        before = self.statefulset()["metadata"]["generation"], self.secret("roadstead-config")
        error = self.upgrade(*arguments, fails=True, **options)
        assert "pre-upgrade hooks failed" in error, error
        assert (self.statefulset()["metadata"]["generation"], self.secret("roadstead-config")) == before
        return error

    def check_log(self):
        """Returns the output of the latest Job that checked the quorum."""
        return "".join(self.cluster.logs(self.namespace, "roadstead-check-*")[-1:])

    def get(self, path, group="api/v1"):
        return self.cluster.get(f"/{group}/namespaces/{self.namespace}/{path}")

    def create(self, manifest):
        self.cluster.create(manifest, f"--namespace={self.namespace}")

    def create_secret(self, name, values):
        self.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": values})

    def secret(self, name):
        found = self.get(f"secrets/{name}")
        return found and {key: base64.b64decode(value).decode() for key, value in found["data"].items()}

    def create_shared_claim(self):
        """Returns the Helm option that selects the claim."""
        self._create_volumes({"shared": "ReadWriteMany"})
        self.create({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "blobs"},
            "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}},
        })
        return "--set=sharedVolume.existingClaim=blobs"

    def statefulset(self):
        return self.get("statefulsets/roadstead", "apis/apps/v1")

    def endpoints(self, service="roadstead"):
        """Returns the ordinals of the pods to which a Service routes."""
        slices = self.get(f"endpointslices?labelSelector=kubernetes.io/service-name={service}", "apis/discovery.k8s.io/v1")
        return {
            int(endpoint["targetRef"]["name"].removeprefix("roadstead-"))
            for item in slices["items"] for endpoint in item["endpoints"] or [] if endpoint["conditions"]["ready"]
        }

    def pod(self, ordinal):
        pod = self.get(f"pods/roadstead-{ordinal}")
        assert pod, f"pod {ordinal} does not exist"
        return pod

    def container(self, ordinal):
        """Returns the status of the registry's container."""
        statuses = self.pod(ordinal)["status"].get("containerStatuses")
        assert statuses, f"pod {ordinal} has not started"
        return statuses[0]

    def processes(self, *ordinals):
        """Identifies the registry's process in each pod. It changes if one has stopped or restarted."""
        containers = [self.container(ordinal) for ordinal in ordinals or range(3)]
        return [(container["containerID"], *container["state"]) for container in containers]

    def address(self, ordinal, port=5000):
        ip = self.pod(ordinal)["status"].get("podIP")
        assert ip, f"pod {ordinal} has no address"
        return f"{ip}:{port}"

    def service(self):
        """Returns a client of the registry's Service, once that routes."""
        client = Client(self.get("services/roadstead")["spec"]["clusterIP"] + ":5000")
        wait_for("the Service", client.ready)
        return client

    def peer(self, ordinal):
        return f"roadstead-{ordinal}.roadstead-headless.{self.namespace}.svc.cluster.local:7400"

    def exec(self, ordinal, *command, **options):
        return self.kubectl("exec", "--stdin", f"roadstead-{ordinal}", "--", *command, **options)

    def roadstead(self, ordinal, *arguments, **options):
        """Runs a command in a pod, whose default admin address is that pod's own."""
        return self.exec(ordinal, "roadstead", *arguments, **options)

    def members(self, ordinal):
        return json.loads(self.roadstead(ordinal, "cluster", "status", "--output=json"))["members"]

    def metrics(self, ordinal):
        return Client(self.address(ordinal, 5001)).request("GET", "/metrics").body.decode()

    def log(self, ordinal):
        """Returns the output of every run of the pod's containers."""
        return "\n".join(self.cluster.logs(self.namespace, f"roadstead-{ordinal}", self.pod(ordinal)["metadata"]["uid"]))

    def volume(self, ordinal):
        """Returns the path of the pod's volume on the node."""
        name = self.get(f"persistentvolumeclaims/data-roadstead-{ordinal}")["spec"]["volumeName"]
        return self.cluster.get(f"/api/v1/persistentvolumes/{name}")["spec"]["local"]["path"]

    def _pid(self, ordinal):
        container = self.container(ordinal)["containerID"].removeprefix("containerd://")
        tasks = self.cluster.run("ctr", "--namespace=k8s.io", "tasks", "list").splitlines()
        (pid,) = (task.split()[1] for task in tasks if task.startswith(container))
        return pid

    def signal(self, ordinal, name):
        self.cluster.run("kill", "-s", name, self._pid(ordinal))

    def filter_packets(self, ordinal, *rule):
        self.cluster.run("nsenter", f"--target={self._pid(ordinal)}", "--net", "iptables", *rule)

    def crash(self, ordinal):
        """Kills the registry, and waits until the kubelet has restarted it and it is ready."""
        restarts = self.container(ordinal)["restartCount"]
        self.signal(ordinal, "KILL")
        self._wait_for_restart(ordinal, restarts)

    def reboot(self, ordinal):
        """Kills the pod's sandbox, as a reboot of its node does, and waits until the pod is ready again."""
        restarts = self.container(ordinal)["restartCount"]
        self._kill_containers(f'labels."io.kubernetes.pod.name"==roadstead-{ordinal}')
        self._wait_for_restart(ordinal, restarts)

    def _wait_for_restart(self, ordinal, restarts):
        wait_for("the restart", lambda: (it := self.container(ordinal))["restartCount"] > restarts and it["ready"])

    def _kill_containers(self, *filters):
        selection = ",".join([f'labels."io.kubernetes.pod.namespace"=={self.namespace}', *filters])
        containers = self.cluster.run("ctr", "--namespace=k8s.io", "containers", "list", "--quiet", selection).split()
        # Some of them have already exited.
        self.cluster.run("sh", "-c", "for id; do ctr --namespace=k8s.io tasks kill --signal=KILL $id || true; done", "sh", *containers)

    def fail_pod(self, ordinal):
        """Kills the registry. Until `recover_pod`, it cannot open its volume and fails to restart."""
        self.cluster.run("chmod", "0", f"{self.volume(ordinal)}/roadstead")
        self.signal(ordinal, "KILL")
        wait_for(f"pod {ordinal} to fail", lambda: not self.container(ordinal)["ready"])

    def recover_pod(self, ordinal):
        self.cluster.run("chmod", "2775", f"{self.volume(ordinal)}/roadstead")

    def lose_volume(self, ordinal):
        """Kills the registry, and waits until the pod's replacement runs with an empty volume."""
        self.fail_pod(ordinal)
        self.kubectl("delete", "pvc", f"data-roadstead-{ordinal}", "--wait=false")
        self.kubectl("delete", "pod", f"roadstead-{ordinal}")
        wait_for("a new pod", lambda: self.container(ordinal)["started"])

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
            raise AssertionError(f"{error}\n{self.describe()}") from None

    def describe(self):
        warnings = self.kubectl("events", "--types=Warning")
        logs = self.kubectl("logs", "--selector=app.kubernetes.io/name=roadstead", "--prefix", "--tail=15", "--ignore-errors")
        return "\n".join([self.kubectl("get", "pods"), warnings[-3000:], logs])
