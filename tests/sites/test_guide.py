"""Follows docs/guides/second-site.md with the blocks that the page itself contains."""

import json
import os
import re
import shutil
import tempfile
import textwrap
import unittest
from pathlib import Path

import credentials
from accounts import Account
from kit.processes import BINARY, execute
from kit.waiting import until, wait_for
from machines import Network, Site

HERE = Path(__file__).resolve().parent
GUIDE = HERE.parents[1] / "docs/guides/second-site.md"
CRONJOB = HERE.parents[1] / "deploy/second-site/cronjob.yaml"
REFUSED = 7
TEAM = [
    {"kind": "User", "name": credentials.USER, "passwordhash": credentials.HASH},
    {"kind": "Group", "name": "readers", "members": [credentials.USER]},
    {"kind": "Project", "name": "prod", "members": [{"group": "readers", "role": "guest"}]},
]


def blocks(heading, language):
    section = re.search(rf"^##+ {heading}\n(.*?)(?=^##|\Z)", GUIDE.read_text(), re.M | re.S)[1]
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```", section, re.M | re.S)
    assert found, f"the section {heading!r} has no {language} block"
    return textwrap.dedent("".join(found))


def configure(file):
    """Adds the guide's sections to a `setup.yml`, in place of its `access` section."""
    sections = blocks("Prepare both sites", "yaml").removeprefix("config:\n")
    file.write_text(re.sub(r"^  access:\n(    .*\n)+", sections, file.read_text(), flags=re.M))


class Guide(unittest.TestCase):
    maxDiff = None
    refusal_of_blocked = "DENIED.*compromised"

    def run(self, result):
        self.directory = Path(tempfile.mkdtemp(prefix="roadstead-sites-"))
        problems = len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) == problems:
            shutil.rmtree(self.directory)
        else:
            print(f"the logs are in {self.directory}")

    def setUp(self):
        self.network = Network(self.addCleanup)
        self.east = Site(self.addCleanup, self.network, self.directory, "east")
        self.west = Site(self.addCleanup, self.network, self.directory, "west")
        self.network.point_at(self.east)
        programs = self.directory / "bin"
        programs.mkdir()
        for name, target in {"roadstead": BINARY, "systemctl": HERE / "systemctl", "sudo": "/usr/bin/env"}.items():
            (programs / name).symlink_to(target)

        for site in (self.east, self.west):
            configure(site.setup / "setup.yml")
        self.follow("Prepare both sites")
        self.east.start()
        self.west.start()
        self.follow("Log in")
        self.populate()
        self.follow("Connect the sites")
        self.follow("Start the timer")

    def shell(self, script, **options):
        variables = {"PATH": f"{self.directory}/bin:{os.environ['PATH']}", "HOME": self.directory}
        result = execute("bash", "-euxo", "pipefail", "-c", script, cwd=self.directory, env=variables, **options)
        with open(self.directory / "commands.log", "a") as log:
            print(result.stderr + result.stdout, file=log)
        return result

    def follow(self, heading):
        self.shell(blocks(heading, "sh"))

    def admin(self, site, command, **options):
        return self.shell(f"roadstead {command} --context {site.name}", **options).stdout

    def robot(self, site, command):
        login = json.loads(self.admin(site, f"robot {command} --output json"))
        return Account(self.directory, login["username"], login["secret"])

    def replicator(self, site):
        self.network.point_at(site)
        login = json.loads((self.directory / "replicator.json").read_text())
        return Account(self.directory, login["username"], login["secret"])

    def fire_timer(self):
        self.shell("if systemctl is-enabled roadstead-accounts.timer; then systemctl start roadstead-accounts.service; fi")

    def run_cronjob(self, **options):
        """Runs the job's script, with the files of the guide's Secret at the path of its volume."""
        manifest = CRONJOB.read_text()
        volumes = dict(re.findall(r"name: (\w+), mountPath: (/run/\w+)", manifest))
        for path in volumes.values():
            Path(path).mkdir()
        try:
            for name in re.findall(r"--from-file=(\S+)", blocks("Use a CronJob instead", "sh")):
                shutil.copy(self.directory / name, volumes["settings"])
            script = re.search(r"- \|\n(.*?)^ +resources:", manifest, re.M | re.S)[1]
            return self.shell("sh -eu", stdin=script, **options)
        finally:
            for path in volumes.values():
                shutil.rmtree(path)

    def populate(self):
        """Gives east the accounts and images of a registry that is in service."""
        self.admin(self.east, "apply -f -", stdin=json.dumps(TEAM))
        self.user = Account(self.directory, credentials.USER, credentials.PASSWORD)
        self.builder = self.robot(self.east, "create ci --grant '**:push,delete'")
        self.builder.run("cosign", "generate-key-pair")
        (self.directory / "policy.yml").write_text(blocks("Connect the sites", "yaml"))
        self.admin(self.east, "policy apply policy.yml")
        self.releases = {name: self.builder.release(name) for name in ("prod/web:1", "prod/web:old", "prod/web:latest")}
        self.builder.push("prod/web:unsigned")
        withdrawn = self.builder.release("prod/web:withdrawn")
        self.blocked = {"prod/web:withdrawn", f"prod/web:{withdrawn.replace(':', '-')}.sig"}

    def assert_serves(self):
        """The site with the shared name serves the releases, and its gate refuses the other images."""
        for name, digest in self.releases.items():
            self.assertEqual(self.runtime.pull(name), digest, name)
        self.runtime.verify("prod/web:latest")
        self.assertEqual(self.user.pull("prod/web:1"), self.releases["prod/web:1"])
        self.assertRegex(self.runtime.refusal("prod/web:unsigned"), "DENIED.*signature")
        self.assertRegex(self.runtime.refusal("prod/web:withdrawn"), self.refusal_of_blocked)

    def drill(self):
        check = "roadstead replication run to-west --check --context east"
        wait_for("the first copy is complete", lambda: self.shell(check))
        # Only the service can bring these two changes to west.
        self.runtime = self.robot(self.east, "create prod+runtime --grant 'prod/**:pull'")
        self.admin(self.east, "image block prod/web:withdrawn --reason compromised")
        self.follow("Run a drill")
        self.network.point_at(self.west)
        self.assert_serves()
        self.releases["prod/web:drill"] = self.builder.release("prod/web:drill")
        self.network.point_at(self.east)

    def lose_east(self):
        """Kills east under load and fails over. Returns the images that east acknowledged under that load."""
        with self.builder.load("builds/app") as (pushed, errors):
            until("the load has pushed images", lambda: errors or len(pushed) >= 8)
            self.assertEqual(errors, [])
            self.east.kill()
            until("the load notices the outage", lambda: errors)
        self.follow("Fail over")
        self.network.point_at(self.west)
        self.assert_serves()
        return pushed

    def work_at_west(self):
        pinned = self.releases["prod/web:latest"]
        self.releases[f"prod/web@{pinned}"] = pinned
        for name in ("prod/web:2", "prod/web:latest"):
            self.releases[name] = self.builder.release(name)
        self.builder.crane("delete", "prod/web:old")
        del self.releases["prod/web:old"]
        self.revoked = self.runtime
        self.runtime = self.robot(self.west, "rotate prod+runtime")
        self.assert_keeps_the_changes()

    def assert_keeps_the_changes(self):
        self.assert_serves()
        self.assertIn("UNAUTHORIZED", self.revoked.refusal("prod/web:1"))
        self.assertIn("MANIFEST_UNKNOWN", self.runtime.refusal("prod/web:old"))

    def assert_agree(self, builds):
        # A rule does not copy an image that both sites have blocked.
        self.assertLessEqual(self.replicator(self.east).tags() ^ self.replicator(self.west).tags(), self.blocked)
        for site in (self.west, self.east):
            self.network.point_at(site)
            self.assert_keeps_the_changes()
            self.assertEqual({name: self.builder.pull(name) for name in builds}, builds)

    def assert_west_follows(self, transfer):
        """A new image and a rotation at east reach west again."""
        digest = self.builder.release("prod/web:3")
        rotated = self.robot(self.east, "rotate prod+runtime")
        transfer()
        self.network.point_at(self.west)
        self.assertEqual(wait_for("west has the image", lambda: rotated.pull("prod/web:3")), digest)
        self.assertIn("UNAUTHORIZED", self.runtime.refusal("prod/web:3"))

    def test_east_returns_with_its_data(self):
        self.drill()
        builds = self.lose_east()
        self.work_at_west()

        # The worse order: east reconciles, as after every election, before west can pass on the deletion.
        self.east.start_nodes()
        wait_for("east has reconciled", lambda: self.east.on_node("replication", "run", "to-west"))
        self.east.start_balancer()
        # If the failover had left the timer running, this would undo the rotation.
        self.fire_timer()
        self.follow("Log in")
        self.follow("If east has its data")
        self.follow("Return to east")
        self.assert_agree(builds)
        self.assert_west_follows(self.fire_timer)

    def test_east_is_rebuilt_empty(self):
        self.drill()
        builds = self.lose_east()
        copied = self.replicator(self.west).tags() & builds.keys()
        self.work_at_west()

        self.east.erase()
        self.refusal_of_blocked += "|MANIFEST_UNKNOWN"
        self.east.start()
        # A transfer that nobody has stopped must not empty west.
        self.assertIn("--new-origin", self.run_cronjob(statuses=[REFUSED]).stderr)
        self.shell("systemctl start roadstead-accounts.service", statuses=[REFUSED])
        self.follow("Log in")
        self.follow("If east is empty")
        self.follow("Return to east")
        self.assert_agree({name: builds[name] for name in copied})
        self.assert_west_follows(self.run_cronjob)
