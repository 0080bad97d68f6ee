"""`roadstead site`: random changes, outages and promotions at a pair of its own, outside the ledger."""

import base64
import contextlib
import json
import signal

import credentials
from browser import Browser, attribute
from failure import require, until
from operations import SKIPPED, operation
from operations.second_site import FAILED, admits
from operations.site_pair import PairedSite
from servers import PROBLEMS_FOUND, REFUSED, Site
from world import DEVELOPER

STEPS = 8


def basic(username, secret):
    return "Basic " + base64.b64encode(f"{username}:{secret}".encode()).decode()


class Half(PairedSite):
    """A site whose rule comes from `site pair`."""

    def settings(self, node):
        config = Site.settings(self, node)
        config["cluster"]["datadir"] = str(node.datadir)
        return {**config, "secrets": {"keyfile": str(self._world.directory / "pair-keys")}}


class Pair:
    def __init__(self, world, rng):
        (world.directory / "pair-keys").write_text(f"{rng.getrandbits(256):064x}\n")
        self.world, self.rng = world, rng
        self.sites = self.primary, self.follower = [Half(world, name, None) for name in ("main", "spare")]
        # Credentials by their owner, those that were withdrawn, and whether each tag must exist.
        self.valid, self.withdrawn, self.tags = {}, [], {}
        contexts = {"ROADSTEAD_CONTEXTS": str(world.directory / f"{self.primary.name}-pair.json")}
        for site in self.sites:
            site.start()
            url, user = f"http://{site.nodes[0].admin}", f"--username={credentials.USER}"
            site.run("login", url, f"--name={site.name}", user, "--password-stdin", stdin=credentials.PASSWORD, **contexts)
        names = (f"--context={self.primary.name}", f"--with={self.follower.name}")
        urls = (f"--url={self.primary.front.url}", f"--with-url={self.follower.front.url}")
        self.primary.run("site", "pair", *names, *urls, **contexts)

    def change(self, site):
        """Makes one change that must survive every promotion."""
        name, kind = f"c{len(self.tags) + len(self.valid) + len(self.withdrawn)}", self.rng.randrange(5)
        if kind == 0:
            self.tags[name] = bool(site.push(self.rng, name))
        elif kind == 1 and (present := [tag for tag in self.tags if self.tags[tag] and site.has(tag)]):
            site.delete(present[0])
            self.tags[present[0]] = False
        elif kind == 2 and DEVELOPER not in self.valid:
            self.world.log(f"  {site.name}: {DEVELOPER} creates a token")
            browser = Browser(site.client)
            browser.submit("/ui/login", username=DEVELOPER, password=credentials.PASSWORD)
            page = browser.submit("/ui/tokens", description="soak", lifetime="86400")
            self.valid[DEVELOPER] = basic("token", attribute(page, "data-copy"))
        elif self.valid:
            owner = self.rng.choice(sorted(self.valid))
            self.world.log(f"  {site.name} revokes {owner}")
            site.admin(*(("user", "revoke") if owner == DEVELOPER else ("robot", "delete")), owner)
            self.withdrawn.append(self.valid.pop(owner))

    def create_robot(self):
        arguments = ("robot", "create", f"r{len(self.valid) + len(self.withdrawn)}", "--grant=local/**:pull")
        refusal = self.follower.admin(*arguments, allow=(REFUSED,))
        require(self.primary.name in refusal.stderr, f"{self.follower.name} does not name the primary: {refusal}")
        login = self.primary.json(*arguments)
        self.valid[arguments[2]] = basic(login["username"], login["secret"])

    def promote(self, *options):
        self.world.log(f"  {self.follower.name} site promote {' '.join(options)}")
        self.follower.admin("site", "promote", *options)
        self.primary, self.follower = self.follower, self.primary

    def cut(self):
        """Both sites work without the link, and the follower may be promoted meanwhile."""
        self.world.log("  the link between the pair is down")
        with self.primary.front.down(), self.follower.front.down():
            self.change(self.rng.choice(self.sites))
            if self.rng.random() < 0.5:
                self.promote("--force")

    def outage(self):
        lost = self.primary
        self.world.log(f"  {lost.name} is killed")
        lost.stop(signal.SIGKILL)
        self.promote("--force")
        for _ in range(2):
            self.change(self.primary)
        lost.start()
        require(not any(admits(lost, it) for it in self.withdrawn), f"{lost.name} returns with revoked secrets")

    def require_agreement(self):
        def is_proven():
            allowed = (FAILED, REFUSED, PROBLEMS_FOUND)
            for site in self.sites:
                site.admin("replication", "run", allow=allowed)
            result = self.primary.admin("site", "status", "--check", "--output=json", allow=allowed)
            return result.stdout and json.loads(result.stdout)["can_take_over"]

        until(f"{self.follower.name} can take over", is_proven)
        for site in self.sites:
            require({tag: site.has(tag) for tag in self.tags} == self.tags, f"{site.name} must have the tags {self.tags}")
            refused = [owner for owner, header in self.valid.items() if not admits(site, header)]
            require(not refused, f"{site.name} refuses {refused}")
            require(not any(admits(site, it) for it in self.withdrawn), f"{site.name} admits a revoked secret")

    def close(self):
        for site in self.sites:
            site.stop(signal.SIGKILL)


@operation("access", weight=0.7)
def fail_over_and_back(world, rng):
    """Whatever happens to the pair, no image or secret is lost, and none that was withdrawn returns."""
    if not world.authorization or world.counts["fail_over_and_back"]:
        return SKIPPED
    with contextlib.closing(Pair(world, rng)) as pair:
        pair.primary.push(rng, "stays")
        for _ in range(STEPS):
            rng.choice([pair.create_robot, pair.promote, pair.cut, pair.outage, lambda: pair.change(rng.choice(pair.sites))])()
            pair.require_agreement()
        pair.follower.admin("site", "unpair")
        for site in pair.sites:
            site.nodes[0].must_run()
            require(not site.json("site", "status")["sites"], f"{site.name} is still paired")
    return None
