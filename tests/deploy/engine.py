"""A private Docker daemon, the images that the suites run, and Compose projects."""

import functools
import json
import os
import shutil

from harness import BINARY, DEPLOY, Server, directory, run, shared, tool

# What `docker run` needs to boot systemd, which must write to the container's own control group.
SYSTEMD_OPTIONS = (
    "--cgroupns=private", "--cap-add=SYS_ADMIN", "--security-opt=apparmor=unconfined",
    "--tmpfs=/run", "--tmpfs=/run/lock", "--env=container=docker",
)
SYSTEMD_COMMAND = (
    "sh", "-c", "umount --recursive /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd",
)


@functools.cache
def environment():
    """Starts the daemon and returns the variables that select it."""
    home = directory()
    (home / "daemon.json").write_text("{}")
    variables = {
        "DOCKER_HOST": f"unix://{home}/docker.sock",
        "DOCKER_CONFIG": str(home / "client"),
        "DOCKER_CONTEXT": "",
        # The distribution's client matches its daemon.
        "PATH": "/usr/bin:" + os.environ["PATH"],
    }
    daemon = Server(
        shared.callback, "dockerd", "--config-file", home / "daemon.json", "--data-root", home / "data",
        "--host", variables["DOCKER_HOST"], "--iptables=false", "--ip-masq=false",
    )
    daemon.wait_for("dockerd", lambda: run("docker", "version", env=variables))
    return variables


def docker(*arguments, **options):
    return run("docker", *arguments, env=environment(), **options)


def inspect(name):
    return json.loads(docker("inspect", name))[0]


def logs(container):
    return run("sh", "-c", 'docker logs --tail 50 "$0" 2>&1', container, env=environment())


def cluster_status(container):
    return json.loads(docker("exec", container, "roadstead", "cluster", "status", "--output", "json"))


@functools.cache
def debian_image():
    docker("import", os.environ["DEBIAN_ROOTFS"], "localhost/debian:test")
    return "localhost/debian:test"


@functools.cache
def image(binary=BINARY):
    """Builds the image under the name that `make image` uses, which Compose and the chart must match."""
    name = "localhost/roadstead:" + run(binary, "version").split()[1]
    bases = [f"--build-arg={argument}={debian_image()}" for argument in ("BASE_IMAGE", "BUILD_IMAGE")]
    run(DEPLOY / "image/build", "--binary", binary, name, "--network=none", *bases, env=environment())
    return name


@functools.cache
def garage_image():
    """conda-forge's Garage, at the path that it has in the official image."""
    context, garage = directory(), tool("garage")
    shutil.copy(garage, context)
    (context / "Dockerfile").write_text(f"FROM {debian_image()}\nCOPY garage /garage\n")
    docker("build", "--tag", "localhost/garage:test", context)
    return "localhost/garage:test"


@functools.cache
def trivy_image():
    """A script that finds one vulnerability in every image, at the path that Trivy has in its official image."""
    context = directory()
    findings = [{"VulnerabilityID": "CVE-2099-0001", "Severity": "HIGH"}]
    output = {"VulnerabilityDB": {"UpdatedAt": "2026-01-01T00:00:00Z"}}
    output.update(SchemaVersion=2, ArtifactName="image", Results=[{"Vulnerabilities": findings}])
    (context / "trivy").write_text(f"#!/bin/sh\necho '{json.dumps(output)}'\n")
    (context / "trivy").chmod(0o755)
    (context / "Dockerfile").write_text(f"FROM {debian_image()}\nCOPY trivy /usr/local/bin/trivy\n")
    docker("build", "--tag", "localhost/trivy:test", context)
    return "localhost/trivy:test"


class Compose:
    """A project in deploy/compose, removed with its volumes when the test ends."""

    def __init__(self, test, file, **variables):
        image()
        self.variables = variables
        self.file = DEPLOY / "compose" / file
        test.addCleanup(self, "down", "--volumes", "--timeout=0")

    def __call__(self, *arguments):
        images = {"GARAGE_IMAGE": garage_image(), "HAPROXY_IMAGE": debian_image()}
        return run(tool("docker-compose"), "--file", self.file, *arguments, env={**environment(), **images, **self.variables})

    def up(self):
        try:
            self("up", "--wait")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self('logs', '--tail=20')}") from None


class Bucket:
    """The Garage service of the Compose cluster, for containers that join `network`."""

    network = "roadstead-cluster_default"
    settings = {"bucket": "registry", "region": "garage", "regionendpoint": "http://garage:3900", "forcepathstyle": "true"}

    def __init__(self, test):
        compose = Compose(test, "cluster.yaml")
        compose("run", "--rm", "bucket")
        self.key = "GK" + compose("exec", "garage", "cat", "/secrets/key-id")
        self.secret = compose("exec", "garage", "cat", "/secrets/key-secret")
