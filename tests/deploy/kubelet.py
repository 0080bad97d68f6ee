"""A substitute for the scheduler and the kubelet that runs a namespace's pods with Docker."""

import base64
import contextlib
import http.client
import os
import re
import threading
import time
import traceback

from engine import docker, inspect, logs
from harness import directory, run, shared

POLL_SECONDS = 0.5
RESTART_SECONDS = 2


class Kubelet:
    """Runs each pod's first container, reports its status, and stops it when the pod is deleted."""

    def __init__(self, api, namespace, network):
        self.api, self.namespace, self.network = api, namespace, network
        self.claims = directory()
        self.pods = {}
        # Names of pods that must not run, as if their machine had failed.
        self.held = set()
        # Names of pods in the order in which their containers received SIGTERM.
        self.terminated = []
        # The output of Job pods in the order in which they finished.
        self.job_logs = []
        # The user that OpenShift would assign to a pod that specifies none.
        self.assigned_user = None
        # If set, each claim is a separate file system of this size.
        self.claim_size = None
        self.mounting = threading.Lock()
        self.errors = []
        self.closed = threading.Event()
        self.threads = []
        self.spawn(self._watch)

    def spawn(self, function):
        def guarded():
            try:
                function()
            except Exception:
                self.errors.append(traceback.format_exc())
                traceback.print_exc()

        thread = threading.Thread(target=guarded, daemon=True)
        self.threads.append(thread)
        thread.start()

    def close(self):
        self.closed.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors, "\n".join(self.errors)

    def request(self, method, path, body=None):
        return self.api(method, f"/api/v1/namespaces/{self.namespace}/{path}", body)

    def secret(self, name):
        found = self.request("GET", f"secrets/{name}")
        return found and {key: base64.b64decode(value).decode() for key, value in found["data"].items()}

    def claim_directory(self, uid):
        path = self.claims / uid
        with self.mounting:
            if not path.exists():
                path.mkdir()
                if self.claim_size:
                    run("mount", "--types=tmpfs", f"--options=size={self.claim_size}", "tmpfs", path)
                    shared.callback(run, "umount", "--lazy", path)
                (path / "lost+found").mkdir(mode=0o700)
        return path

    def _watch(self):
        while not self.closed.wait(POLL_SECONDS):
            for manifest in self.request("GET", "pods")["items"]:
                name = manifest["metadata"]["name"]
                if name not in self.pods or self.pods[name].uid != manifest["metadata"]["uid"]:
                    self.pods[name] = Pod(self, manifest)
                    self.spawn(self.pods[name].run)
                self.pods[name].manifest = manifest


class Pod:
    def __init__(self, kubelet, manifest):
        self.kubelet, self.manifest = kubelet, manifest
        self.name, self.uid = manifest["metadata"]["name"], manifest["metadata"]["uid"]
        self.spec = manifest["spec"]
        self.definition = self.spec["containers"][0]
        self.container = self.ip = self.reported = None
        self.is_started = False
        self.next_probe = 0
        self.paths = {}

    @property
    def is_deleted(self):
        return "deletionTimestamp" in self.manifest["metadata"]

    def run(self):
        # The API server deletes an unbound pod without a grace period.
        self._request("POST", "/binding", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        try:
            while not self.kubelet.closed.wait(POLL_SECONDS):
                if self.is_deleted:
                    self._terminate()
                    break
                if self.reported not in [("Succeeded", False), ("Failed", False)]:
                    self._sync()
        finally:
            if self.container:
                docker("rm", "--force", "--volumes", self.container)
        if self.is_deleted:
            self._request("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _request(self, method, subresource, body):
        return self.kubelet.request(method, f"pods/{self.name}{subresource}", body)

    def _sync(self):
        if self.name in self.kubelet.held:
            if self.is_started:
                docker("kill", self.container)
                self.is_started = False
            self._report("Running" if self.container else "Pending", False)
        elif not self.is_started:
            self._start()
        elif self.ip and "readinessProbe" in self.definition and self._probe():
            self._report("Running", True)
        elif not (state := inspect(self.container)["State"])["Running"]:
            self.is_started = False
            if self.spec["restartPolicy"] == "Never":
                self.kubelet.job_logs.append(logs(self.container))
                self._report("Failed" if state["ExitCode"] else "Succeeded", False)
            else:
                self._report("Running", False)
                time.sleep(RESTART_SECONDS)

    def _probe(self):
        """Returns whether the pod is ready, with the readiness probe's timing. No probe restarts a container."""
        probe, was_ready = self.definition["readinessProbe"], self.reported[1]
        others = [] if was_ready else [self.definition.get(name) for name in ("startupProbe", "livenessProbe")]
        for _ in range(probe["failureThreshold"] if was_ready else 1):
            self.kubelet.closed.wait(self.next_probe - time.monotonic())
            self.next_probe = time.monotonic() + probe["periodSeconds"]
            if all(self._passes(each) for each in [*others, probe] if each):
                return True
        self._report("Running", False)
        return False

    def _passes(self, probe):
        ports = {port["name"]: port["containerPort"] for port in self.definition["ports"]}
        connection = http.client.HTTPConnection(self.ip, ports[probe["httpGet"]["port"]], probe["timeoutSeconds"])
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", probe["httpGet"]["path"])
            return connection.getresponse().status == 200
        return False

    def _report(self, phase, is_ready):
        if self.reported != (phase, is_ready):
            ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
            address = {"podIP": self.ip, "podIPs": [{"ip": self.ip}]} if self.ip else {}
            self._request("PATCH", "/status", {"status": {"phase": phase, "conditions": [ready], **address}})
            self.reported = (phase, is_ready)

    def _terminate(self):
        if not self.container or not inspect(self.container)["State"]["Running"]:
            return
        deadline = time.monotonic() + self.manifest["metadata"]["deletionGracePeriodSeconds"]
        if hook := self.definition.get("lifecycle", {}).get("preStop"):
            docker("exec", "--detach", self.container, "sh", "-c", '"$@"; echo $? >/tmp/hook', "sh", *hook["exec"]["command"])
            status = self.paths["tmp"] / "hook"
            while not (status.exists() and status.read_text()) and time.monotonic() < deadline:
                if self.kubelet.closed.wait(POLL_SECONDS):
                    return
            assert status.read_text() == "0\n", "the preStop hook failed"
        self.kubelet.terminated.append(self.name)
        docker("stop", f"--time={int(deadline - time.monotonic())}", self.container)

    def _start(self):
        if not self._mount():
            return
        if not self.container:
            self.container = self._create()
        docker("start", self.container)
        self.is_started = True
        self.ip = inspect(self.container)["NetworkSettings"]["Networks"][self.kubelet.network]["IPAddress"]
        self._report("Running", False)

    def _security(self):
        assigned = {"runAsUser": self.kubelet.assigned_user, "runAsGroup": 0, "fsGroup": self.kubelet.assigned_user}
        return {**assigned, **self.spec["securityContext"], **self.definition["securityContext"]}

    def _create(self):
        spec, definition, security = self.spec, self.definition, self._security()
        aliases = []
        if "subdomain" in spec:
            assert self.kubelet.request("GET", f"services/{spec['subdomain']}")["spec"]["publishNotReadyAddresses"]
            aliases.append(f"--network-alias={spec['hostname']}.{spec['subdomain']}.{self.kubelet.namespace}.svc.cluster.local")
        variables = self._variables()
        command = [expand(word, variables) for word in definition["command"]]
        return docker(
            "create", "--no-healthcheck", f"--network={self.kubelet.network}", f"--dns={self.kubelet.api.host}", *aliases,
            f"--user={security['runAsUser']}:{security['runAsGroup']}", f"--group-add={security['fsGroup']}",
            f"--read-only={security['readOnlyRootFilesystem']}",
            *(f"--cap-drop={capability}" for capability in security["capabilities"]["drop"]),
            *(f"--env={name}={value}" for name, value in variables.items()),
            *(f"--volume={self.paths[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
              for mount in definition["volumeMounts"]),
            f"--entrypoint={command[0]}", definition["image"], *command[1:],
        )

    def _variables(self):
        host, port = self.kubelet.api.address.split(":")
        variables = {"AWS_EC2_METADATA_DISABLED": "true", "KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}
        for source in self.definition.get("envFrom", []):
            variables.update(self.kubelet.secret(source["secretRef"]["name"]))
        for variable in self.definition["env"]:
            if "value" in variable:
                value = expand(variable["value"], variables)
            elif reference := variable["valueFrom"].get("configMapKeyRef"):
                value = self.kubelet.request("GET", f"configmaps/{reference['name']}")["data"][reference["key"]]
            else:
                section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                value = self.manifest[section][field]
            variables[variable["name"]] = value
        return variables

    def _mount(self):
        """Creates or updates the volumes. Returns False if a source does not exist yet."""
        for volume in self.spec["volumes"]:
            name = volume["name"]
            if name not in self.paths:
                if claim := volume.get("persistentVolumeClaim"):
                    if not (claim := self.kubelet.request("GET", f"persistentvolumeclaims/{claim['claimName']}")):
                        return False
                    path = self.kubelet.claim_directory(claim["metadata"]["uid"])
                else:
                    path = directory()
                os.chown(path, 0, self._security()["fsGroup"])
                path.chmod(0o2775)
                self.paths[name] = path
            source = volume.get("secret") or volume.get("projected")
            files = self._files(volume)
            if files is None and not source.get("optional"):
                return False
            for file, content in (files or {}).items():
                (self.paths[name] / file).write_text(content)
                (self.paths[name] / file).chmod(source["defaultMode"])
        return True

    def _files(self, volume):
        if secret := volume.get("secret"):
            return self.kubelet.secret(secret["secretName"])
        if "projected" in volume:
            issued = self.kubelet.request("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
            return {"token": issued["status"]["token"], "ca.crt": self.kubelet.api.ca, "namespace": self.kubelet.namespace}
        return {}


def expand(text, variables):
    """Replaces $(NAME) and $$ as Kubernetes does in commands and variables."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)
