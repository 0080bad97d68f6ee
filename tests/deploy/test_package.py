"""The tarball and the .deb, installed in a Debian container without the checkout or the build cache."""

import re
import unittest

from client import Client
from engine import debian_image, docker
from harness import REPOSITORY, packages, run
from kit.waiting import wait_for


class Packages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.dist = packages()
        run("sha256sum", "--check", "SHA256SUMS", cwd=cls.dist)

    def setUp(self):
        self.container = docker("run", "--detach", "--network=host", f"--volume={self.dist}:/dist:ro",
                                debian_image(), "sleep", "600")
        self.addCleanup(docker, "rm", "--force", self.container)

    def shell(self, script):
        return docker("exec", self.container, "bash", "-ec", script)

    def assert_unit_command_serves(self, prefix):
        self.shell(f"source {prefix}/share/bash-completion/completions/roadstead; complete -p roadstead")
        self.assertIn("service Administration", self.shell(f"cat {prefix}/share/roadstead/proto/admin.proto"))
        self.shell(f"cd {prefix}/share/roadstead/schemas; ls {{config,policy,resources,setup}}.schema.json")
        unit = dict(re.findall(r"^(\w+)=(.*)", self.shell(f"cat {prefix}/lib/systemd/system/roadstead.service"), re.M))
        self.shell(f"install -d -o nobody /var/lib/{unit['StateDirectory']}")
        docker("exec", "--detach", "--user=nobody", self.container, *unit["ExecStart"].split())
        client = Client("127.0.0.1:5000")
        wait_for("the registry", client.ready)
        self.assertEqual(client.push(), client.pull())

    def assert_manual_is_readable(self, prefix):
        pages = {str(path.relative_to(REPOSITORY)) for path in (REPOSITORY / "docs").rglob("*") if path.is_file()}
        find = ["find", "docs", "-type", "f", "-readable"]
        installed = docker("exec", "--user=nobody", f"--workdir={prefix}/share/doc/roadstead", self.container, *find)
        self.assertEqual(set(installed.splitlines()), pages)
        site = docker("exec", "--user=nobody", self.container, "find", f"{prefix}/share/doc/roadstead/manual", "-readable")
        for name in ("index.html", "guides/installation.html", "images/cluster.svg", "searchindex"):
            self.assertIn(f"/manual/{name}", site)

    def test_tarball(self):
        self.shell("tar -xf /dist/*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir")
        self.shell("install -D -m 644 /usr/local/share/doc/roadstead/config.yml /etc/roadstead/config.yml")
        self.assert_unit_command_serves("/usr/local")
        self.assert_manual_is_readable("/usr/local")

    def test_deb_keeps_configuration_on_upgrade_and_images_on_purge(self):
        self.shell("dpkg --install /dist/*.deb")
        self.assert_unit_command_serves("/usr")
        self.assert_manual_is_readable("/usr")
        self.shell("echo '# edited' >>/etc/roadstead/config.yml; dpkg --install /dist/*.deb")
        self.assertIn("# edited", self.shell("cat /etc/roadstead/config.yml"))
        self.shell("dpkg --purge roadstead; test ! -e /usr/bin/roadstead; test -d /var/lib/roadstead/roadstead/v1")
