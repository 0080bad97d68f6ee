"""Whatever Docker, containerd or Podman can start needs a scan, whichever kind of content it claims to be."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import condatools
import kinds
import programs
import scanners
from policy_case import REPOSITORY
from scanning_case import ScanningCase
from scenarios import containerd, docker, podman
from stage import ENDED_WITHIN, kill

RUNTIMES = ("docker", "dockerd", "containerd", "ctr", "podman", "busybox")


def tools() -> None:
    programs.check_machine(set(RUNTIMES))
    programs.find({*RUNTIMES, "crane", "oras"}, print)
    condatools.installed("trivy")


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
            started = dict(zip(runtimes, results))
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
