"""Docker, containerd and Podman get no refused image, whatever it claims to be and whoever pushed it."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import condatools
import content
import kinds
import programs
import scanners
from credentials import PASSWORD, USER
from policy_case import REPOSITORY, PolicyCase
from scanning_case import ScanningCase
from scenarios import containerd, containerd2, docker, podman
from stage import ENDED_WITHIN, kill
from test_signatures import OFFLINE

RUNTIMES = ("docker", "dockerd", "containerd", "ctr", "podman", "busybox")


def tools() -> None:
    programs.check_machine(set(RUNTIMES))
    programs.find({*RUNTIMES, "crane", "oras", "cosign"}, print)
    condatools.installed("trivy")
    condatools.installed("docker-buildx")


def compiled_tools() -> None:
    programs.find(set(containerd2.TOOLS), print)


class PushingAccount(PolicyCase):
    def prepare(self, *programs: str) -> None:
        # Buildx and ctr assume plain HTTP on loopback.
        self.start("cosign", "busybox", *programs, has_tls=False)
        self.stage.run("cosign", "generate-key-pair")
        self.require(cosign={"keys": ["cosign.pub"]})
        self.name = f"{self.registry.address}/{REPOSITORY}"
        self.image = f"{self.name}:1"

    def check(self, push: tuple, pull: tuple) -> None:
        """The runtime has every layer, so only the gate keeps a pull from succeeding."""
        for _ in ("new", "existing"):
            self.stage.run(*push, self.image)
        digest = self.stage.run("crane", "digest", self.image).stdout.strip()
        for name in (self.image, self.reference(digest)):
            requests = self.stage.run(*pull, name, fails=True).requests
            self.assertEqual({it.status for it in requests if "/manifests/" in it.path} - {401}, {403})
        self.stage.run("cosign", "sign", *OFFLINE, "--key=cosign.key", self.reference(digest))
        for name in (self.image, self.reference(digest)):
            self.stage.run(*pull, name)

    def check_containerd(self, ctr: tuple) -> None:
        layout = self.stage.layout("layout")
        layout.tag(layout.image([content.random_layer(1, 64)]), "1")
        containerd.bring(self.stage, ctr, "layout", self.name, "1")
        options = (containerd.PLAIN, f"--user={USER}:{PASSWORD}")
        self.check((*ctr, "images", "push", *options), (*ctr, "images", "pull", *options))

    def test_containerd(self) -> None:
        self.prepare("containerd", "ctr")
        self.check_containerd(containerd.start(self.stage))

    def test_containerd_without_a_version(self) -> None:
        self.prepare(*containerd2.TOOLS)
        self.check_containerd(containerd2.start(self.stage))

    def test_podman(self) -> None:
        self.prepare("podman")
        client = podman.start(self.stage)
        podman.build(self.stage, client, "app", self.image, "one")
        self.check((*client, "push", podman.PLAIN), (*client, "pull", podman.PLAIN))

    def test_docker(self) -> None:
        self.prepare("docker", "dockerd")
        client = docker.start(self.stage)
        plugins = self.stage.home / ".docker/cli-plugins"
        plugins.mkdir()
        (plugins / "docker-buildx").symlink_to(condatools.installed("docker-buildx"))
        self.stage.run(*client, "buildx", "build", "--push", "--tag", self.image, self.stage.context("app", "one"))
        self.stage.run(*client, "buildx", "imagetools", "create", f"--tag={self.name}:list", self.image)
        self.check((*client, "push"), (*client, "pull"))


class Runtimes(ScanningCase):
    def attempt(self, *command) -> tuple[bool, str]:
        """Returns whether a command succeeds, and its output. Unlike `Stage.run`, threads can call it."""
        process = self.stage.spawn(*command)
        try:
            stdout, _ = process.communicate(timeout=ENDED_WITHIN)
        finally:
            if process.poll() is None:
                kill(process)
        return process.returncode == 0, stdout

    def start_runtimes(self) -> dict:
        """Returns for each runtime a function that tries to start a tag, and returns what the container printed."""
        engine, ctr, pod = docker.start(self.stage), containerd.start(self.stage), podman.start(self.stage)
        name = f"{self.registry.address}/{REPOSITORY}"
        # ctr assumes plain HTTP on loopback unless hosts.toml names the scheme.
        hosts, url = self.directory / "hosts" / self.registry.address, f"https://{self.registry.address}"
        hosts.mkdir(parents=True)
        (hosts / "hosts.toml").write_text(f'server = "{url}"\n[host."{url}"]\n')

        def with_docker(tag: str) -> str:
            return self.attempt(*engine, "run", "--rm", "--network=none", f"{name}:{tag}", *kinds.COMMAND)[1]

        def with_podman(tag: str) -> str:
            """Removes the image afterwards, because Podman refuses a second image with the same config."""
            limits = ("--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024")
            options = ("--rmi", "--runtime=runc", "--network=none", *limits)
            return self.attempt(*pod, "run", "--rm", *options, f"{name}:{tag}", *kinds.COMMAND)[1]

        def with_containerd(tag: str) -> str:
            """`ctr run IMAGE` checks the type of the config. Like Kubernetes, this only needs the unpacked layers."""
            image, root = f"{name}:{tag}", self.directory / f"mounted-{tag}"
            root.mkdir()
            if not self.attempt(*ctr, "images", "pull", "--hosts-dir=hosts", image)[0]:
                return ""
            if not self.attempt(*ctr, "images", "mount", "--rw", image, root)[0]:
                return ""
            try:
                return self.attempt(*ctr, "run", "--rm", "--rootfs", root, tag, *kinds.COMMAND)[1]
            finally:
                self.attempt(*ctr, "images", "unmount", root)

        return {"docker": with_docker, "containerd": with_containerd, "podman": with_podman}

    def test_what_a_runtime_starts_needs_a_scan(self) -> None:
        self.serve("trivy", tools=RUNTIMES)
        genuine = kinds.genuine()
        disguised = dict(kinds.disguised(Path(self.stage.tool("busybox")).read_bytes()))
        digests = {
            name: self.upload(sample.manifest(), sample.media_type, sample.config, sample.layer, tag=name)
            for name, sample in {**genuine, **disguised}.items()
        }

        runtimes = self.start_runtimes()
        with ThreadPoolExecutor() as pool:
            results = pool.map(lambda start: {name for name in digests if start(name) == name}, runtimes.values())
            started = dict(zip(runtimes, results, strict=True))
        starters = {name: [runtime for runtime in runtimes if name in started[runtime]] for name in digests}
        self.assertEqual(starters["image"], list(runtimes))
        self.assertEqual([name for name in disguised if "-with-" not in name and not starters[name]], [])
        runnable = [name for name in digests if starters[name]]

        self.deny()
        for name in runnable:
            with self.subTest("without a verdict", sample=name, started_by=starters[name]):
                self.assertEqual(self.pull(name)[0], 429)
        waiting = {name: status for name in genuine if (status := self.pull(name)[0]) != 200}
        self.assertEqual(waiting, dict.fromkeys(("ollama", "older-ollama", "files", "buildkit-cache"), 429))

        self.start_worker("trivy", scanners.Advisory("demo"))
        for name in runnable:
            with self.subTest("with a verdict", sample=name, started_by=starters[name]):
                self.scans(digests[name])
                status, body = self.pull(name)
                self.assertEqual(status, 403, body)
                # Scanners cannot read these formats, so the scan fails.
                if name not in ("bzip2", "xz"):
                    self.assertIn(scanners.VULNERABILITY, body)
        for name in genuine:
            with self.subTest("needs no scan", sample=name):
                self.assertEqual(starters[name], [])
                self.assertEqual(self.scans(digests[name])[0]["status"], "not_scannable")
                self.assert_allowed(name)
