"""The image, started in the ways that users start registry:2 and registry:3."""

import os
import unittest
from concurrent.futures import ThreadPoolExecutor

from client import Client
from engine import Bucket, docker, image, inspect, logs
from harness import BINARY, Server, certificates, directory, run
from kit.images import sha256
from kit.waiting import wait_for

V2 = "/etc/docker/registry/config.yml"
V3 = "/etc/distribution/config.yml"
client = Client("127.0.0.1:5000")


def config(port=6000):
    path = directory() / "config.yml"
    path.write_text(f"version: 0.1\nstorage: {{filesystem: {{}}}}\nhttp: {{addr: ':{port}'}}\n")
    return path


class Image(unittest.TestCase):
    def start(self, *options, arguments=(), port=5000):
        """Starts a container and waits for its health check to pass."""
        container = docker("run", "--detach", f"--publish=127.0.0.1:5000:{port}", "--health-interval=1s",
                           *options, image(), *arguments)
        self.addCleanup(docker, "rm", "--force", "--volumes", container)
        wait_for("a health check", lambda: inspect(container)["State"]["Health"]["Status"] != "starting")
        health = inspect(container)["State"]["Health"]
        self.assertEqual(health["Status"], "healthy", f"{health}\n{logs(container)}")
        return container

    def stop(self, container):
        docker("stop", "--time=90", container)
        self.assertEqual(inspect(container)["State"]["ExitCode"], 0, logs(container))

    def assert_survives_replacement(self, *options):
        container = self.start(*options)
        layer = client.push()
        self.stop(container)
        self.start(*options)
        self.assertEqual(client.pull(), layer)

    def test_existing_root_owned_volume(self):
        self.assert_survives_replacement(f"--volume={directory()}:/var/lib/registry")

    def test_replaces_distribution_on_its_volume(self):
        for options in ([], [f"--volume={config(5000)}:{V2}:ro"]):
            with self.subTest(options=options):
                volume = directory()
                old = Server(self.addCleanup, "docker-registry", "serve", config(), env={
                    "REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY": str(volume), "REGISTRY_HTTP_ADDR": client.address,
                })
                old.wait_for("Distribution", lambda: client.request("GET", "/v2/"))
                layer = client.push()
                old.stop()
                container = self.start(f"--volume={volume}:/var/lib/registry", *options)
                self.assertEqual(client.pull(), layer)
                self.assertEqual(list(volume.glob("roadstead/v1/objects/*/*")), [])
                self.assertEqual(client.push(), client.pull())
                self.assertIn("finalized", docker("exec", container, "roadstead", "import", "finalize"))
                self.stop(container)

    def test_restore_uses_the_configuration_of_the_image(self):
        files = directory()
        volume = f"--volume={files}:/var/lib/registry"
        container = self.start(volume)
        layer = client.push()
        docker("exec", container, "roadstead", "cluster", "backup", "/var/lib/registry/backup")
        self.stop(container)
        (files / "roadstead/metadata").rename(files / "old")
        docker("run", "--rm", volume, image(), "cluster", "restore", "/var/lib/registry/backup", "--take-over")
        self.start(volume)
        self.assertEqual(client.pull(), layer)

    def test_non_root_user_on_a_read_only_root(self):
        self.assert_survives_replacement("--user=65532", "--read-only", "--cap-drop=ALL", "--volume=new:/var/lib/registry")

    def test_metadata_follows_a_custom_root_directory(self):
        self.assert_survives_replacement("--volume=custom:/data", "--env=REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY=/data")

    def test_s3_needs_no_volume(self):
        bucket = Bucket(self)
        settings = {**bucket.settings, "accesskey": bucket.key, "secretkey": bucket.secret}
        options = [
            f"--network={bucket.network}", "--env=REGISTRY_STORAGE=s3", "--env=REGISTRY_STORAGE_REDIRECT_DISABLE=true",
            *(f"--env=REGISTRY_STORAGE_S3_{key.upper()}={value}" for key, value in settings.items()),
        ]
        container = self.start(*options)
        layer = client.push()
        docker("kill", container)
        for restrictions in (["--read-only"], ["--read-only", "--user=65532", "--cap-drop=ALL"]):
            container = self.start(*options, *restrictions)
            self.assertEqual(client.pull(), layer)
            self.stop(container)

    def test_in_memory_storage_restarts_empty(self):
        container = self.start("--env=REGISTRY_STORAGE=inmemory")
        client.push()
        docker("restart", container)
        wait_for("the restart", client.ready)
        client.request("GET", "/v2/app/manifests/latest", 404)

    def test_variables_with_hyphens_reach_the_server(self):
        self.start("--user=65532", "--read-only", "--env=REGISTRY_HTTP_HEADERS_Access-Control-Allow-Origin=['*']")
        self.assertEqual(client.request("GET", "/v2/").headers["Access-Control-Allow-Origin"], "*")

    def test_configuration_locations(self):
        for path, options, arguments in [
            (V2, [], []),
            (V3, [], []),
            (V3, ["--entrypoint=roadstead"], ["serve"]),
            ("/my config.yaml", [], ["/my config.yaml"]),
            ("/registry.conf", [], ["/registry.conf"]),
            ("/c.yml", ["--init"], ["serve", "/c.yml"]),
            ("/c.yml", [], ["registry", "serve", "/c.yml"]),
            ("/c.yml", ["--entrypoint=/bin/registry"], ["serve", "/c.yml"]),
            ("/c.yml", ["--env=REGISTRY_CONFIGURATION_PATH=/c.yml"], []),
        ]:
            with self.subTest(path=path, options=options, arguments=arguments):
                container = self.start(f"--volume={config()}:{path}:ro", *options, arguments=arguments, port=6000)
                client.request("GET", "/v2/")
                self.assertIn(path, docker("exec", container, "roadstead", "config", "check"))
                self.assertEqual(docker("exec", container, "registry", "health"), "ready")
                self.stop(container)

    def test_unclear_configuration_never_falls_back_to_the_default(self):
        for volumes, reason in [
            ([f"{config(1)}:{V2}", f"{config(2)}:{V3}"], "differ"),
            ([f"{directory()}:/etc/docker/registry"], V2),
            ([f"{directory()}:/etc/distribution"], V3),
        ]:
            mounts = [f"--volume={volume}" for volume in volumes]
            self.assertIn(reason, docker("run", "--rm", *mounts, image(), fails=True, timeout=60))

    def test_tls_and_htpasswd_on_the_default_debug_port(self):
        files = certificates("127.0.0.1")
        (files / "users").write_text(docker("run", "--rm", "-i", image(), "htpasswd", "alice", stdin="secret\n"))
        self.start(
            f"--volume={files}:/certs", "--env=REGISTRY_HTTP_ADDR=0.0.0.0:5001",
            "--env=REGISTRY_HTTP_TLS_CERTIFICATE=/certs/127.0.0.1.pem", "--env=REGISTRY_HTTP_TLS_KEY=/certs/127.0.0.1.key",
            "--env=REGISTRY_AUTH=htpasswd", "--env=REGISTRY_AUTH_HTPASSWD_REALM=Registry Realm",
            "--env=REGISTRY_AUTH_HTPASSWD_PATH=/certs/users", port=5001,
        )
        ca = (files / "ca.pem").read_text()
        Client(client.address, ca).request("GET", "/v2/", 401)
        Client(client.address, ca, "alice:secret").request("GET", "/v2/")

    def test_health_check_passes_when_client_certificates_are_required(self):
        container = self.start(
            f"--volume={certificates('host')}:/certs", f"--volume={config()}:{V3}",
            "--env=REGISTRY_HTTP_TLS={certificate: /certs/host.pem, key: /certs/host.key, clientcas: [/certs/ca.pem]}",
        )
        docker("kill", "--signal=STOP", container)
        self.assertIn("not ready", docker("exec", container, "/entrypoint.sh", "health", fails=True))

    def test_stop_finishes_a_request_in_flight(self):
        container = self.start()
        content = os.urandom(1 << 20)
        stops = []

        def body():
            yield content[:1000]
            wait_for("the upload to start", lambda: 'in_flight_requests{handler="blob_upload_chunk"} 1' in docker(
                "exec", container, "wget", "-qO-", "http://127.0.0.1:5001/metrics"))
            stops.append(pool.submit(self.stop, container))
            wait_for("the drain", lambda: "503" in docker("exec", container, "/entrypoint.sh", "health", fails=True))
            yield content[1000:]

        with ThreadPoolExecutor() as pool:
            client.finish_upload(client.start_upload(), content, body())
            stops[0].result()
        docker("start", container)
        wait_for("the restart", client.ready)
        self.assertEqual(client.request("GET", f"/v2/app/blobs/{sha256(content)}").body, content)

    def test_commands_certificates_and_labels(self):
        version = run(BINARY, "version").split()[1]
        for arguments in (["version"], ["--version"], ["sh", "-c", "registry --version"]):
            self.assertIn(version, docker("run", "--rm", image(), *arguments))
        self.assertIn(V3, docker("run", "--rm", image(), "config", "check"))
        self.assertIn("BEGIN CERTIFICATE", docker("run", "--rm", image(), "head", "/etc/ssl/certs/ca-certificates.crt"))
        self.assertEqual(inspect(image())["Config"]["Labels"]["org.opencontainers.image.version"], version)
