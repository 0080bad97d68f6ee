"""The cache and replication with real clients and registries. Run it with tests/clients/mirror."""

import functools
import json
import os
import socket
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

import content
import credentials
import hub
import programs
from kit.client import Client
from kit.nodes import Node
from kit.ports import free_address, is_listening
from kit.waiting import until
from scenarios import containerd, docker
from stage import Stage

LOGIN = {"username": credentials.USER, "password": credentials.PASSWORD}
COSIGN = ("--allow-http-registry", "--new-bundle-format=false")
COSIGN_VARIABLES = {"COSIGN_PASSWORD": "secret", "COSIGN_EXPERIMENTAL": "1"}


@functools.cache
def tools():
    names = {"docker", "dockerd", "containerd", "ctr", "crane", "cosign"}
    programs.check_machine(names)
    return programs.find(names, print)


def setUpModule():
    routes = Path("/proc/net/route").read_text().splitlines()[1:]
    if routes or any(socket.gethostbyname(host) != "127.0.0.1" for host in hub.HOSTS):
        raise RuntimeError("these tests need the network namespace that tests/clients/mirror creates")


class Mirror(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enter(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.local = self.roadstead()
        self.stage = Stage("mirror", self.local, self.folder, tools(), None)
        self.addCleanup(self.stage.close)
        self.layout = self.stage.layout("layout")
        self.images = [
            self.layout.image([content.random_layer(seed, 1 << 20)], architecture)
            for seed, architecture in enumerate(("amd64", "arm64"))
        ]
        self.digest = self.layout.tag(self.layout.index(self.images), "latest")

    def enter(self, context):
        entered = context.__enter__()
        self.addCleanup(context.__exit__, None, None, None)
        return entered

    def roadstead(self, tokens=False, **sections):
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        registry = Node(folder)
        registry.sections.update(sections)
        if tokens:
            registry.settings += credentials.auth_settings(folder, "access")
            self.log_in(registry)
        return self.enter(registry)

    def distribution(self, storage=None, deletes=True):
        """Starts Distribution with Basic authentication."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        registry = Client(free_address())
        storage = {**(storage or {"inmemory": {}}), "delete": {"enabled": deletes}}
        config = f"version: 0.1\nstorage: {json.dumps(storage)}\nhttp:\n  addr: {registry.address}\n"
        (folder / "config.yml").write_text(config + credentials.auth_settings(folder, "htpasswd"))
        program = os.environ.get("DISTRIBUTION", "docker-registry")
        self.stage.daemon(lambda: is_listening(registry.port), program, "serve", folder / "config.yml")
        self.log_in(registry)
        return registry

    def log_in(self, registry):
        registry.headers["Authorization"] = credentials.BASIC
        self.stage.run("crane", "auth", "login", registry.address, "-u", credentials.USER, "-p", credentials.PASSWORD)

    def docker_hub(self):
        server = hub.Hub(self.layout, self.digest)
        self.addCleanup(server.stop)
        # Only Roadstead trusts it, so a client that bypasses the cache fails.
        self.enter(patch.dict(os.environ, SSL_CERT_FILE=str(server.certificate)))
        return server

    def push(self, registry, reference="app:latest"):
        self.stage.run("crane", "push", "layout", f"{registry.address}/{reference}")

    def replicating(self, direction, remote, **rule):
        rule = {"name": "test", "direction": direction, "url": f"http://{remote.address}", **LOGIN, **rule}
        return self.roadstead(replication={"rules": [{"repositories": ["**"], **rule}]})

    def catch_up(self, registry):
        until("the backlog is empty", lambda: not registry.json("replication", "status")["rules"][0]["backlog"], 60)

    def test_docker_uses_a_distribution_configuration_for_docker_hub(self):
        upstream = self.docker_hub()
        cache = self.roadstead(proxy={"remoteurl": f"https://{hub.REGISTRY}", **LOGIN, "ttl": "168h"})
        client = docker.start(self.stage, "--registry-mirror", f"http://{cache.address}")

        def pull():
            self.assertIn(self.digest, self.stage.run(*client, "pull", "app").stdout)
            self.stage.run(*client, "rmi", "app")

        pull()
        pull()
        # The index, and the manifest, configuration and layer of one platform.
        self.assertEqual(len(upstream.downloads), 4)
        self.assertEqual((upstream.login, upstream.agents), (credentials.BASIC, {"roadstead-cache"}))
        self.assertEqual(cache.check_whole("app", "latest")[0], self.digest)
        self.assertIsNone(cache.manifest("no/such", "latest"))
        upstream.is_limited = True
        pull()
        upstream.stop()
        pull()

    def test_containerd_selects_upstreams_by_namespace(self):
        upstream = self.docker_hub()
        others = {"basic.test": self.distribution(), "token.test": self.roadstead(tokens=True)}
        upstreams = [{"prefix": "hub", "remoteurl": f"https://{hub.REGISTRY}"}]
        for host, registry in others.items():
            self.push(registry, "library/app:latest")
            upstreams.append({"prefix": host, "namespaces": [host], "remoteurl": f"http://{registry.address}", **LOGIN})
        cache = self.roadstead(tokens=True, proxy={"upstreams": upstreams})
        client = containerd.start(self.stage)
        for host in ("docker.io", *others):
            directory = self.folder / "hosts" / host
            directory.mkdir(parents=True)
            (directory / "hosts.toml").write_text(
                f'[host."http://{cache.address}"]\n  capabilities = ["pull", "resolve"]\n'
            )
            image, since = f"{host}/library/app:latest", cache.mark()
            self.stage.run(*client, "images", "pull", "--hosts-dir", "hosts", "--user", ":".join(LOGIN.values()), image)
            self.assertIn(self.digest, self.stage.run(*client, "images", "list").stdout)
            requests = cache.requests(since, cache.mark())
            self.assertEqual(sum("/blobs/" in it.path and it.status == 200 for it in requests), 2)
            containerd.forget(self.stage, client)
        names = json.loads(cache.get("/v2/_catalog")[1])["repositories"]
        self.assertEqual(names, [f"{prefix}/library/app" for prefix in ("basic.test", "hub", "token.test")])
        self.assertEqual(len(upstream.downloads), 4)

    def test_distribution_on_s3_is_a_target_a_source_and_an_upstream(self):
        keys = {"region": "REGION", "regionendpoint": "ENDPOINT", "bucket": "BUCKET"}
        keys |= {"accesskey": "ACCESS_KEY", "secretkey": "SECRET_KEY"}
        remote = self.distribution({"s3": {key: os.environ[f"ROADSTEAD_STORE_{name}"] for key, name in keys.items()}})
        source = self.replicating("push", remote)
        self.push(source)
        self.catch_up(source)
        layer = remote.manifest("app", self.images[0]["digest"]).json()["layers"][0]["digest"]
        self.assertEqual(remote.get(f"/v2/app/blobs/{layer}")[0], 307)
        target = self.replicating("pull", remote, manual=True)
        target.run("replication", "run")
        for registry in (target, self.roadstead(proxy={"remoteurl": f"http://{remote.address}", **LOGIN})):
            self.assertEqual(registry.check_whole("app", "latest"), (self.digest, 7))

    def test_some_platforms_travel_from_and_to_distribution(self):
        remote, (amd, arm) = self.distribution(), (it["digest"] for it in self.images)
        self.push(remote)
        target = self.replicating("pull", remote, manual=True, platforms=["linux/amd64"])
        target.run("replication", "run")
        target.run("replication", "run", "--check")
        self.assertEqual(target.manifest("app", "latest").digest, self.digest)
        self.assertEqual(target.check_whole("app", amd)[0], amd)
        self.assertIsNone(target.manifest("app", arm))

        source = self.replicating("push", remote, manual=True, platforms=["linux/amd64"])
        self.push(source, "sparse:latest")
        refused = source.run("replication", "run", status=1)
        self.assertIn("accept sparse indexes", refused.stdout + refused.stderr)
        self.assertIsNone(remote.manifest("sparse", "latest"))

    def replicate_signatures(self, remote):
        """Signs at one site, and verifies at the remote, at a site that pulls from it and at its cache."""
        source = self.replicating("push", remote, tags=["latest"], delete=True)
        cosign = functools.partial(self.stage.run, "cosign", variables=COSIGN_VARIABLES)
        cosign("generate-key-pair")
        modes = {"legacy": (), "oci-1-1": ("--experimental-oci11",)}
        for mode in modes:
            self.push(source, f"{mode}:latest")
            options = ("--tlog-upload=false", "--use-signing-config=false", "-y", "--registry-referrers-mode", mode)
            cosign("sign", *COSIGN, *options, "--key", "cosign.key", f"{source.address}/{mode}@{self.digest}")
        self.catch_up(source)
        self.assertEqual(source.run("replication", "run", "--output=json").stdout, "")
        target = self.replicating("pull", remote, manual=True)
        target.run("replication", "run")
        self.assertEqual(target.tags("oci-1-1"), ["latest"])
        cache = self.roadstead(proxy={"remoteurl": f"http://{remote.address}", **LOGIN})
        verify = functools.partial(cosign, "verify", *COSIGN, "--insecure-ignore-tlog", "--key", "cosign.pub")
        for registry in (remote, target, cache):
            for mode, options in modes.items():
                self.assertIn(self.digest, verify(*options, f"{registry.address}/{mode}:latest").stdout)

        signature = json.loads(source.get(f"/v2/oci-1-1/referrers/{self.digest}")[1])["manifests"][0]["digest"]
        source.ask("DELETE", f"/v2/oci-1-1/manifests/{signature}")
        self.catch_up(source)
        self.assertIsNone(remote.manifest("oci-1-1", signature))
        self.assertEqual(cache.referrers("oci-1-1", self.digest), [])

    def test_cosign_verifies_images_replicated_through_distribution(self):
        remote = self.distribution()
        self.replicate_signatures(remote)
        self.assertEqual(remote.manifest("oci-1-1", self.digest.replace(":", "-")).json()["manifests"], [])

    def test_cosign_verifies_images_replicated_through_roadstead_with_tokens(self):
        remote = self.roadstead(tokens=True)
        self.replicate_signatures(remote)
        self.assertTrue(any("mount=" in it.query and it.status == 201 for it in remote.requests(0, remote.mark())))

    def test_deleting_a_tag_at_distribution_leaves_the_image_intact(self):
        for deletes, expected in ((True, ["kept"]), (False, ["deleted", "kept"])):
            remote = self.distribution(deletes=deletes)
            source = self.replicating("push", remote, delete=True)
            for tag in ("deleted", "kept"):
                self.push(source, f"app:{tag}")
            self.catch_up(source)
            source.ask("DELETE", "/v2/app/manifests/deleted")
            self.catch_up(source)
            self.assertEqual(sorted(remote.tags("app")), expected)
            for tag in expected:
                self.assertEqual(remote.check_whole("app", tag)[0], self.digest)
