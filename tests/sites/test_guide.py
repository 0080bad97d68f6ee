"""Follows docs/guides/second-site.md with the blocks that the page itself contains."""

import json
import os
import re
import shutil
import tempfile
import textwrap
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import credentials
from accounts import Account
from kit.processes import BINARY, execute
from kit.waiting import until
from machines import Network, Site

HERE = Path(__file__).resolve().parent
GUIDE = HERE.parents[1] / "docs/guides/second-site.md"
UNREACHABLE, REFUSED = 6, 7
TEAM = [
    {"kind": "User", "name": credentials.USER, "passwordhash": credentials.HASH},
    {"kind": "Group", "name": "readers", "members": [credentials.USER]},
    {"kind": "Project", "name": "prod", "members": [{"group": "readers", "role": "guest"}]},
]
POLICY = {
    "signatures": [{"repositories": ["prod/**"], "cosign": {"keys": ["cosign.pub"]}}],
    "retention": [{"repositories": ["nightly/**"], "keep": {"last": 1}}],
}
PROJECTS, ROBOTS_EACH, IDLE_SECONDS = 500, 4, 30


def blocks(heading, language):
    section = re.search(rf"^##+ {heading}\n(.*?)(?=^##|\Z)", GUIDE.read_text(), re.M | re.S)[1]
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```", section, re.M | re.S)
    assert found, f"the section {heading!r} has no {language} block"
    return textwrap.dedent("".join(found))


def configure(file):
    """Adds the guide's section to the `config` of a `setup.yml`."""
    file.write_text(re.sub(r"^config:\n", blocks("Prepare both sites", "yaml"), file.read_text(), flags=re.M))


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
        self.network = Network(self.addCleanup, self.directory)
        self.east = Site(self.addCleanup, self.network, self.directory, "east")
        self.west = Site(self.addCleanup, self.network, self.directory, "west")
        self.network.point_at(self.east)
        (self.directory / "bin").mkdir()
        (self.directory / "bin/roadstead").symlink_to(BINARY)

        for site in (self.east, self.west):
            configure(site.setup / "setup.yml")
        self.follow("Prepare both sites")
        self.east.start()
        self.west.start()
        self.follow("Log in")
        self.populate()
        self.follow("Pair the sites")

    def shell(self, script, **options):
        variables = {"PATH": f"{self.directory}/bin:{os.environ['PATH']}", "HOME": self.directory}
        result = execute("bash", "-euxo", "pipefail", "-c", script, cwd=self.directory, env=variables, **options)
        with open(self.directory / "commands.log", "a") as log:
            print(result.stderr + result.stdout, file=log)
        return result

    def follow(self, heading):
        started = time.monotonic()
        self.shell(blocks(heading, "sh"))
        print(f"\n  {heading}: {time.monotonic() - started:.1f} s", end=" ")

    def admin(self, site, command, **options):
        return self.shell(f"roadstead {command} --context {site.name}", **options).stdout

    def robot(self, site, command):
        login = json.loads(self.admin(site, f"robot {command} --output json"))
        return Account(self.directory, login["username"], login["secret"])

    def tags(self, site):
        self.network.point_at(site)
        return self.builder.tags()

    def populate(self):
        """Gives east the accounts and images of a registry that is in service."""
        self.admin(self.east, "apply -f -", stdin=json.dumps(TEAM))
        self.user = Account(self.directory, credentials.USER, credentials.PASSWORD)
        self.token = self.user.create_token()
        self.builder = self.robot(self.east, "create ci --grant '**:push,delete'")
        self.builder.run("cosign", "generate-key-pair")
        (self.directory / "policy.yml").write_text(json.dumps(POLICY))
        self.admin(self.east, "policy apply policy.yml")
        self.releases = {name: self.builder.release(name) for name in ("prod/web:1", "prod/web:old", "prod/web:latest")}
        self.builder.push("prod/web:unsigned")
        self.builder.push("nightly/app:1")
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
        self.runtime = self.robot(self.east, "create prod+runtime --grant 'prod/**:pull'")
        self.admin(self.east, "image block prod/web:withdrawn --reason compromised")
        self.follow("Check the pair")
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
        self.assertEqual(self.token.pull("prod/web:1"), self.releases["prod/web:1"])
        return pushed

    def work_at_west(self):
        pinned = self.releases["prod/web:latest"]
        self.releases[f"prod/web@{pinned}"] = pinned
        for name in ("prod/web:2", "prod/web:latest"):
            self.releases[name] = self.builder.release(name)
        self.builder.crane("delete", "prod/web:old")
        del self.releases["prod/web:old"]
        self.builder.push("nightly/app:2")
        self.admin(self.west, "retention run")
        self.admin(self.west, f"user revoke {credentials.USER}")
        self.revoked, self.token = [self.runtime, self.token], self.user.create_token()
        self.runtime = self.robot(self.west, "rotate prod+runtime")
        self.assert_keeps_the_changes()

    def assert_refuses_the_revoked(self):
        for account in self.revoked:
            self.assertIn("UNAUTHORIZED", account.refusal("prod/web:1"))

    def assert_keeps_the_changes(self):
        self.assert_serves()
        self.assert_refuses_the_revoked()
        self.assertEqual(self.token.pull("prod/web:1"), self.releases["prod/web:1"])
        self.assertIn("MANIFEST_UNKNOWN", self.runtime.refusal("prod/web:old"))

    def fail_back(self, builds):
        """Promotes east while clients push to west. Afterwards both sites have everything."""
        with self.builder.load("builds/late") as (pushed, errors):
            until("the load has pushed images", lambda: errors or len(pushed) >= 4)
            before = dict(pushed)
            self.follow("Fail back")
        self.assertEqual(errors, [])
        self.network.point_at(self.east)
        self.assertEqual({name: self.builder.pull(name) for name in before}, before)
        self.admin(self.east, "retention run")
        self.follow("Check the pair")
        # A rule does not copy an image that both sites have blocked.
        self.assertLessEqual(self.tags(self.east) ^ self.tags(self.west), self.blocked | {"nightly/app:1"})
        self.assertNotIn("nightly/app:1", self.tags(self.east))
        for site in (self.east, self.west):
            self.network.point_at(site)
            self.assert_keeps_the_changes()
            self.assertEqual({name: self.builder.pull(name) for name in builds | pushed}, builds | pushed)

    def roles(self, site):
        status = json.loads(self.admin(site, "site status --output json"))
        return {it["name"]: it["role"] for it in status["sites"]}

    def test_east_returns_with_its_data(self):
        self.drill()
        builds = self.lose_east()
        self.work_at_west()
        self.east.start()
        self.network.point_at(self.east)
        self.assert_refuses_the_revoked()
        self.network.point_at(self.west)
        self.fail_back(builds)

    def test_east_is_rebuilt_empty(self):
        self.drill()
        builds = self.lose_east()
        copied = self.tags(self.west) & builds.keys()
        self.work_at_west()

        self.east.erase()
        self.refusal_of_blocked += "|MANIFEST_UNKNOWN"
        self.east.start()
        self.follow("Log in")
        # The command of the first day must not empty west.
        self.assertIn("--context west", self.shell(blocks("Pair the sites", "sh"), statuses=[REFUSED]).stderr)
        self.follow("Rebuild a lost site")
        self.fail_back({name: builds[name] for name in copied})

    def test_both_sites_are_promoted(self):
        self.drill()
        sites = (self.east, self.west)
        with self.builder.load("builds/app") as (pushed, errors), self.network.cut(*sites):
            for site in sites:
                self.admin(site, "site promote --force")
                self.admin(site, f"project create {site.name}")
            self.admin(self.east, "robot delete prod+runtime")
        self.assertEqual(errors, [])
        until("the sites know of the conflict", lambda: "both sites" in self.admin(self.west, "site status"))
        self.assertIn("--force", self.shell("roadstead site promote --context west", statuses=[REFUSED]).stderr)
        for site in sites:
            self.admin(site, f"project show {site.name}")
        self.admin(self.west, "site promote --force")
        self.admin(self.east, "site promote")
        self.assertEqual([it for it in ("east", "west") if it in self.admin(self.east, "project list")], ["west"])
        for site in sites:
            self.assertLessEqual(pushed.keys(), self.tags(site))
            self.assertIn("UNAUTHORIZED", self.runtime.refusal("prod/web:1"))

    def promote(self, site):
        """Repeats the command if its node dies before it has connected."""
        result = self.shell(f"roadstead site promote --context {site.name}", statuses=[0, UNREACHABLE])
        if result.returncode:
            self.assertIn("cannot connect", result.stderr)
            self.admin(site, "site promote")

    def test_a_leader_dies_during_a_promotion(self):
        self.drill()
        rounds = [(self.west, self.west), (self.east, self.west), (self.west, self.east), (self.east, self.east)]
        for number, (promoted, victim) in enumerate(rounds):
            primary, leader = self.east if promoted is self.west else self.west, victim.leader()
            self.admin(primary, f"project create round{number}")
            with self.builder.load(f"builds/round{number}") as (pushed, _), ThreadPoolExecutor() as pool:
                until("the load has pushed an image", lambda pushed=pushed: pushed)
                before, promotion = set(pushed), pool.submit(self.promote, promoted)
                # Each round meets another step of the promotion.
                time.sleep(0.3 + 0.3 * number)
                leader.end()
                promotion.result()
            victim.start()
            self.assertEqual(self.roles(promoted), {promoted.name: "primary", primary.name: "follower"})
            self.admin(promoted, f"project show round{number}")
            self.assertLessEqual(before, self.tags(promoted))

    def test_a_large_pair_passes_on_a_revocation_and_then_rests(self):
        projects = [f"team{number}" for number in range(PROJECTS)]
        documents = [{"kind": "Project", "name": name} for name in projects]
        for name in projects:
            grants = [{"repository": f"{name}/**", "actions": ["push"]}]
            documents += [{"kind": "Robot", "name": f"{name}+ci{it}", "grants": grants} for it in range(ROBOTS_EACH)]
        self.admin(self.east, "apply -f -", stdin=json.dumps(documents))
        self.drill()
        self.admin(self.west, f"project show {projects[-1]}")
        self.network.point_at(self.west)
        started = time.monotonic()
        self.admin(self.east, "robot delete prod+runtime")
        until("west refuses the robot", lambda: self.runtime.crane("manifest", "prod/web:1", statuses=[0, 1]).returncode)
        print(f"\n  a revocation arrives: {time.monotonic() - started:.1f} s", end=" ")
        self.follow("Check the pair")

        def entries():
            return sum(max(it["status"]["last_applied_index"] for it in site.status()["members"]) for site in (self.east, self.west))

        before = entries()
        time.sleep(IDLE_SECONDS)
        # Fewer than one for each request between the sites.
        self.assertLess(entries() - before, IDLE_SECONDS / 2)
