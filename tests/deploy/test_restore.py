"""The commands of the guides for a restore and for relocating the data directory, with the .deb under real systemd."""

import os
import unittest

from client import Client
from engine import SYSTEMD_COMMAND, SYSTEMD_OPTIONS, docker
from harness import code_blocks, packages
from kit.waiting import wait_for

FUNCTION, STOP, FROM_FILE, FROM_ARCHIVE, START, REPAIR = code_blocks("recovery.md", "## Restore under systemd")


class Restore(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        docker("import", os.environ["SERVER_ROOTFS"], "localhost/server:test")

    def setUp(self):
        self.container = docker("run", "--detach", "--network=host", f"--volume={packages()}:/dist:ro", *SYSTEMD_OPTIONS,
                                "localhost/server:test", *SYSTEMD_COMMAND)
        self.addCleanup(docker, "rm", "--force", self.container)
        self.client = Client("127.0.0.1:5000")
        wait_for("systemd", lambda: self.shell("systemctl is-active multi-user.target"))
        # The restore finds the store only if it reads the service's environment file.
        self.shell("""dpkg --install /dist/*.deb
            sed -i 's|rootdirectory: .*|rootdirectory: /nonexistent|' /etc/roadstead/config.yml
            echo REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY=/var/lib/roadstead >/etc/roadstead/environment
            chmod 600 /etc/roadstead/environment""")

    def shell(self, script):
        return docker("exec", self.container, "bash", "-ec", script)

    def serve(self, script=START):
        self.shell(script)
        wait_for("the registry", self.client.ready)

    def assert_restored(self, layer):
        self.assertEqual(self.client.pull(), layer)
        self.shell("roadstead verify")
        self.assertEqual(self.client.push("new"), self.client.pull("new"))

    def test_backup(self):
        self.serve()
        layer = self.client.push()
        self.shell("roadstead cluster backup monday.backup; chmod 600 monday.backup")
        self.client.push()
        self.serve(FUNCTION + STOP + FROM_FILE + START)
        self.assert_restored(layer)

    def test_daily_backup_clears_its_condition_and_restores(self):
        def is_overdue():
            return "backup_overdue" in self.shell("roadstead cluster status --output=json")

        self.serve()
        layer = self.client.push()
        (enable,) = code_blocks("backup.md", "## Back up daily")
        self.shell(f"{enable}mkdir -p /var/lib/roadstead-backup; touch -d '2 days ago' /var/lib/roadstead-backup")
        wait_for("the condition", is_overdue)
        self.shell("systemctl start roadstead-backup; systemctl start roadstead-backup")
        wait_for("its end", lambda: not is_overdue())
        self.shell("cp /var/backups/roadstead/daily-???.backup monday.backup")
        self.serve(FUNCTION + STOP + FROM_FILE + START)
        self.assert_restored(layer)

    def test_archive(self):
        self.serve()
        layer = self.client.push()
        self.serve(FUNCTION + STOP + FROM_ARCHIVE + START)
        self.assert_restored(layer)

    def test_relocated_data_directory(self):
        self.serve()
        layer = self.client.push()
        copy, setting = code_blocks("storage/moving.md", "## Relocate the data directory")
        self.serve(f"{copy}echo '{setting}' >>/etc/roadstead/config.yml\nrm -r /var/lib/roadstead/roadstead/metadata\n{START}")
        self.assert_restored(layer)

    def test_unit_from_init(self):
        self.shell("""roadstead init setup --host localhost
            useradd --system roadstead
            install -d -o roadstead -m 700 /var/lib/roadstead
            install -m 644 setup/nodes/*/roadstead.service /etc/systemd/system
            systemctl daemon-reload""")
        self.serve()
        layer = self.client.push()
        self.serve(FUNCTION + STOP + FROM_ARCHIVE + START)
        self.assert_restored(layer)

    def test_repair_after_a_restore_as_root(self):
        self.serve()
        layer = self.client.push()
        as_root = "as_service() { env $(cat /etc/roadstead/environment) \"$@\"; }\n"
        self.shell(FUNCTION + STOP + as_root + FROM_ARCHIVE + START)
        wait_for("the failure", lambda: "Permission denied" in self.shell("journalctl --unit=roadstead"))
        self.serve("systemctl stop roadstead\n" + REPAIR + START)
        self.assert_restored(layer)
