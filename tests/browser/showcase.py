"""A registry with the kinds of content that the UI shows."""

import base64
import json
import os
import tempfile
from pathlib import Path

import content
import programs
from kit.images import manifest_of
from kit.nodes import Node
from stage import Stage

USER, PASSWORD = "alice", "correct-horse"
MARKUP = "\"><img src=x onerror=alert(1)><script>alert(1)</script>" + "W" * 3000
REPORTS = Path(__file__).resolve().parents[2] / "node/gate/src/vulnerabilities/samples"
SETTINGS = """\
  prefix: {prefix}
auth: {{htpasswd: {{realm: test, path: htpasswd}}}}
access:
  rules: [{{repositories: ["**"], actions: [admin], users: [alice]}}]
  projects: {{creators: {{groups: [leads]}}, quota: 64MiB}}
notifications:
  endpoints: [{{name: deployments, url: "http://{address}/missing"}}]
  allow: {{networks: [127.0.0.1/32]}}
secrets: {{keyfile: secrets.key}}
"""
POLICY = {
    "signatures": [{"repositories": ["platform/**"], "cosign": {"keys": ["cosign.pub"]}}],
    "immutability": [{"repositories": ["shop/**"], "tags": ["2.*"]}],
    "quotas": [{"prefix": "shop", "size": "16MiB"}, {"prefix": "platform", "size": "50MiB"}],
}
# Build steps, each with the size of its layer in KiB.
STEPS = [
    ("ADD rootfs.tar.gz / # buildkit", 3400),
    ("RUN /bin/sh -c apt-get update && apt-get install -y ca-certificates tzdata # buildkit", 1100),
    ("WORKDIR /app", 0),
    ("COPY /out/server /app/server # buildkit", 2300),
    ("COPY static/ /app/static/ # buildkit", 420),
    ("USER 65532", 0),
    ('ENTRYPOINT ["/app/server"]', 0),
]


def trivy_report():
    """A real report, with its finding repeated at several severities."""
    report = json.loads((REPORTS / "trivy.json").read_bytes())
    del report["Trivy"]
    findings = report["Results"][0]["Vulnerabilities"]
    title = "An invented vulnerability with a description that is too long to fit on one line of the table. " * 2
    for number, severity in enumerate(["MEDIUM"] * 3 + ["LOW"] * 7, start=1000):
        findings.append({**findings[0], "VulnerabilityID": f"CVE-2099-{number}", "Severity": severity, "Title": title})
    return content.to_json(report)


def pods(image):
    """Pods that run an image. One has a name that must stay text."""
    names = ["checkout-7d9f8b6c5-x2x4k", "checkout-worker-" + "long" * 20, MARKUP[:60]]
    spec = {"containers": [{"image": image}]}
    return {"kind": "PodList", "items": [{"metadata": {"namespace": "shop", "name": it}, "spec": spec} for it in names]}


class Showcase:
    def __init__(self, stack, prefix="/"):
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.node = Node(self.directory)
        self.address = self.node.address
        self.node.settings = SETTINGS.format(prefix=prefix, address=self.address)
        (self.directory / "htpasswd").write_text(self.node.run("htpasswd", USER, stdin=PASSWORD).stdout)
        (self.directory / "secrets.key").write_bytes(base64.b64encode(os.urandom(32)))
        stack.enter_context(self.node)
        self.url = f"http://{self.address}{prefix}ui/"
        tools = programs.find({"crane", "oras", "helm", "cosign"}, print)
        self.stage = Stage("browser", self.node, self.directory, tools, None)

    def push(self, reference, platforms=("amd64",), description="Checkout and payment API", steps=STEPS):
        layout = self.stage.layout(reference.replace("/", "-").replace(":", "-"))
        layers = [content.random_layer(size, size << 10) for _, size in steps if size]
        blobs = [layout.blob(layer.data, content.LAYER) for layer in layers]
        images = []
        for architecture in platforms:
            platform = {"os": "linux", "architecture": architecture}
            labels = {"description": description, "version": reference.partition(":")[2]}
            config = {
                **platform,
                "config": {
                    "Entrypoint": ["/app/server"],
                    "User": "65532",
                    "WorkingDir": "/app",
                    "ExposedPorts": {"8080/tcp": {}},
                    "Env": ["PATH=/usr/local/bin:/usr/bin", "LOG_FORMAT=json"],
                    "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()},
                },
                "history": [{"created_by": command, "empty_layer": not size} for command, size in steps],
                "rootfs": {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]},
            }
            config = layout.blob(content.to_json(config), content.CONFIG)
            manifest = manifest_of(config, blobs)
            images.append(layout.blob(content.to_json(manifest), content.MANIFEST, platform=platform))
        digest = layout.tag(layout.index(images) if len(images) > 1 else images[0], "image")
        self.stage.run("crane", "push", layout.folder, f"{self.address}/{reference}")
        return f"{self.address}/{reference.partition(':')[0]}@{digest}"

    def attach(self, subject, kind, data):
        (self.directory / "report.json").write_bytes(data)
        options = ("--plain-http", "--format=json", f"--artifact-type={kind}")
        return json.loads(self.stage.run("oras", "attach", *options, subject, "report.json").stdout)["reference"]

    def cosign(self, command, *arguments):
        offline = ("--key=cosign.key", "--tlog-upload=false", "--use-signing-config=false", "--yes")
        self.stage.run("cosign", command, *offline, *arguments, variables={"COSIGN_PASSWORD": ""})

    def log_in(self, user, password):
        self.stage.run("crane", "auth", "login", "--username", user, "--password-stdin", self.address, stdin=password)

    def fill(self):
        run = self.stage.run
        self.log_in(USER, PASSWORD)
        run("cosign", "generate-key-pair", variables={"COSIGN_PASSWORD": ""})
        self.cosign("sign", self.push("platform/base:11", steps=STEPS[:1]))
        # The policy trusts only the second key.
        for file in self.directory.glob("cosign.*"):
            file.unlink()
        run("cosign", "generate-key-pair", variables={"COSIGN_PASSWORD": ""})
        self.cosign("sign", self.push("platform/base:12", steps=STEPS[:2]))
        self.push("sandbox/" + "long" * 30 + ":1", steps=STEPS[4:])
        self.push("sandbox/markup:1", (MARKUP,), MARKUP, [(MARKUP, 1)])
        self.push("shop/checkout:latest", steps=STEPS[:4])
        index = self.push("shop/checkout:2.3.0", ("amd64", "arm64", "ppc64le", "s390x"))
        self.cosign("sign", "--new-bundle-format=false", index)
        image = self.push("shop/checkout:2.4.1")
        run("crane", "tag", image, "latest")
        self.attach(image, "application/vnd.aquasec.trivy.report+json", trivy_report())
        self.attach(index, "application/vnd.anchore.grype.report+json", (REPORTS / "grype.json").read_bytes())
        self.cosign("sign", self.attach(image, "application/spdx+json", b'{"spdxVersion": "SPDX-2.3"}'))
        self.cosign("attest", "--type=https://slsa.dev/provenance/v1", "--predicate=report.json", image)
        self.cosign("sign", image)
        run("helm", "create", "shop")
        run("helm", "package", "shop", "--version=1.2.0+build5")
        run("helm", "push", "--plain-http", "shop-1.2.0+build5.tgz", f"oci://{self.address}/charts")
        self.fill_trash()
        self.node.run("in-use", "report", "--source=prod-eu", "-", stdin=json.dumps(pods(image)))
        self.node.apply(**POLICY)
        self.node.run("robot", "create", "builder", "--grant=shop/**:pull,push")

    def fill_trash(self):
        self.push("shop/cart:pr-17", ("amd64", "arm64"), steps=STEPS[4:])
        self.node.run("image", "delete", "shop/cart:pr-17", "--yes")
        self.stage.run("crane", "delete", self.push("shop/cart:1.0", steps=STEPS[4:]))
        self.push("sandbox/" + "gone" * 30 + ":1", steps=STEPS[4:])
        self.node.run("repository", "delete", "sandbox/" + "gone" * 30, "--yes")
