"""A real Kubernetes control plane, and a substitute for the kubelet that runs pods with Docker."""

import base64
import functools
import json
import os
import re

from client import Client
from engine import docker, image, inspect, logs
from harness import CHART, Server, certificates, directory, helm, run, shared, tool, wait_for


@functools.cache
def kubeconfig():
    """Starts etcd, the API server and the controllers that create pods."""
    files, url = certificates("127.0.0.1"), "https://127.0.0.1:6443"
    key, config = files / "127.0.0.1.key", files / "kubeconfig"
    (files / "tokens").write_text("test-token,admin,1,system:masters\n")
    config.write_text(json.dumps({
        "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(files / "ca.pem")}}],
        "users": [{"name": "test", "user": {"token": "test-token"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }))
    Server(shared.callback, tool("etcd"))
    server = Server(
        shared.callback, tool("kubernetes-server", "kube-apiserver"), "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
        f"--tls-cert-file={files}/127.0.0.1.pem", f"--tls-private-key-file={key}", f"--token-auth-file={files}/tokens",
        "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24", f"--service-account-issuer={url}",
        f"--service-account-key-file={files}/127.0.0.1.pem", f"--service-account-signing-key-file={key}",
    )
    server.wait_for("the API server", Client("127.0.0.1:6443", (files / "ca.pem").read_text()).ready)
    Server(
        shared.callback, tool("kubernetes-server", "kube-controller-manager"), f"--kubeconfig={config}",
        "--secure-port=0", "--leader-elect=false", "--controllers=statefulset,pvc-protection",
    )
    return config


class Release:
    """The release "roadstead" in a namespace that enforces the restricted Pod Security Standard."""

    def __init__(self, test, namespace, network=None):
        self.test, self.namespace, self.network = test, namespace, network or namespace
        self.options = (f"--kubeconfig={kubeconfig()}", f"--namespace={namespace}")
        self.cache = {"KUBECACHEDIR": str(directory())}
        self.claims = directory()
        self.containers = {}
        image()
        if not network:
            docker("network", "create", namespace)
        self.kubectl("create", "namespace", namespace)
        self.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments, **options):
        return run(tool("kubernetes-client", "kubectl"), *self.options, *arguments, env=self.cache, **options)

    def get(self, kind, name):
        return json.loads(self.kubectl("get", kind, name, "--output=json"))

    def upgrade(self, *arguments):
        helm("upgrade", "--install", "--reuse-values", "roadstead", CHART, *self.options, *arguments, env=self.cache)

    def create_secret(self, name, values):
        self.kubectl("create", "secret", "generic", name, *(f"--from-literal={k}={v}" for k, v in values.items()))

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def pod(self, ordinal):
        return wait_for(f"pod {ordinal} to be admitted", lambda: self.get("pod", f"roadstead-{ordinal}"))

    def start(self, *ordinals):
        """Runs the pods that the StatefulSet controller created, and waits for their probes."""
        pods = {ordinal: self.pod(ordinal) for ordinal in ordinals}
        for ordinal, pod in pods.items():
            self.containers[ordinal] = self._run(pod)
        for ordinal, pod in pods.items():
            (container,) = pod["spec"]["containers"]
            ports = {port["name"]: port["containerPort"] for port in container["ports"]}
            try:
                for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                    target = container[probe]["httpGet"]
                    client = Client(self.address(ordinal, ports[target["port"]]))
                    wait_for(probe, functools.partial(client.request, "GET", target["path"]))
            except AssertionError as error:
                raise AssertionError(f"{error}\n{logs(self.containers[ordinal])}") from None

    def restart(self, ordinal):
        """Replaces a pod, as a rolling update does."""
        container = self.containers[ordinal]
        docker("stop", container)
        assert inspect(container)["State"]["ExitCode"] == 0, logs(container)
        self.kubectl("delete", "pod", f"roadstead-{ordinal}", "--ignore-not-found")
        self.start(ordinal)

    def address(self, ordinal, port=5000):
        ip = inspect(self.containers[ordinal])["NetworkSettings"]["Networks"][self.network]["IPAddress"]
        assert ip, f"pod {ordinal} exited"
        return f"{ip}:{port}"

    def _run(self, pod):
        spec = pod["spec"]
        (container,) = spec["containers"]
        security = {**spec["securityContext"], **container["securityContext"]}
        assert self.get("service", spec["subdomain"])["spec"]["publishNotReadyAddresses"]
        volumes = {volume["name"]: self._volume(volume, security["fsGroup"]) for volume in spec["volumes"]}
        started = docker(
            "run", "--detach", "--no-healthcheck", f"--network={self.network}",
            f"--network-alias={spec['hostname']}.{spec['subdomain']}.{self.namespace}.svc.cluster.local",
            f"--user={security['runAsUser']}:{security['runAsGroup']}",
            f"--read-only={security['readOnlyRootFilesystem']}",
            f"--stop-timeout={spec['terminationGracePeriodSeconds']}",
            *(f"--cap-drop={capability}" for capability in security["capabilities"]["drop"]),
            *(f"--env={name}={value}" for name, value in self._variables(pod, container).items()),
            *(f"--volume={volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
              for mount in container["volumeMounts"]),
            f"--entrypoint={container['command'][0]}", container["image"], *container["command"][1:],
        )
        self.test.addCleanup(docker, "rm", "--force", started)
        return started

    def _variables(self, pod, container):
        variables = {"AWS_EC2_METADATA_DISABLED": "true"}
        for source in container.get("envFrom", []):
            variables.update(self.secret(source["secretRef"]["name"]))
        for variable in container["env"]:
            if "value" in variable:
                value = re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], variable["value"])
            elif reference := variable["valueFrom"].get("configMapKeyRef"):
                value = self.get("configmap", reference["name"])["data"][reference["key"]]
            else:
                section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                value = pod[section][field]
            variables[variable["name"]] = value
        return variables

    def _volume(self, volume, group):
        if claim := volume.get("persistentVolumeClaim"):
            path = self.claims / wait_for("the claim", lambda: self.get("pvc", claim["claimName"]))["metadata"]["uid"]
            (path / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
        else:
            path = directory()
        os.chown(path, 0, group)
        path.chmod(0o2775)
        if secret := volume.get("secret"):
            for name, content in self.secret(secret["secretName"]).items():
                (path / name).write_text(content)
                (path / name).chmod(secret["defaultMode"])
        return path
