"""Outages, restores and policies at two sites that push to each other with `delete: true`.

Each operation starts its own pair, outside the ledger, because it needs exactly these rules and policies.
"""

import contextlib
import json
import signal

import credentials
import restores
from failure import require, until
from images import short
from operations import operation
from operations.second_site import FAILED, events, export
from servers import PROBLEMS_FOUND, Site

REPOSITORY, RULE = "pair/app", "pair"
REFILLED_WITHIN = 30


class PairedSite(Site):
    """One node with a data directory, and a push rule to `other`."""

    def __init__(self, world, name, interval):
        super().__init__(world, f"{name}{len(world.history)}-", 1)
        self.other, self._interval = None, interval

    def settings(self, node):
        config = super().settings(node)
        config["cluster"]["datadir"] = str(node.datadir)
        rule = {"name": RULE, "direction": "push", "url": self.other.front.url, "delete": True}
        rule.update(repositories=["pair/**"], interval=self._interval)
        if self.client.authorization:
            rule.update(username=credentials.USER, password=credentials.PASSWORD)
        return {**config, "replication": {"rules": [rule]}}

    def push(self, rng, tag):
        """Pushes a new image, and returns its digest."""
        image = self._world.ledger.images.image(rng)
        responses = [self.client.upload(REPOSITORY, blob) for blob in image.blobs]
        responses.append(self.client.put(REPOSITORY, tag, image))
        require(all(it.ok for it in responses), f"{self.name} answers a push with {', '.join(map(str, responses))}")
        self._world.log(f"  {self.name} pushes {tag} {short(image.digest)}")
        return image.digest

    def delete(self, reference):
        self._world.log(f"  {self.name} deletes {reference}")
        response = self.client.manifest(REPOSITORY, reference, "DELETE")
        require(response.ok, f"{self.name} answers the deletion of {reference} with {response}")

    def has(self, reference):
        response = self.client.manifest(REPOSITORY, reference)
        require(response.status in (200, 404), f"{self.name} answers a pull of {reference} with {response}")
        return response.ok

    def set_policy(self, **sections):
        """Replaces the policy with one rule for each section."""
        file = self._world.directory / "pair-policy.json"
        file.write_text(json.dumps({name: [{"repositories": ["pair/**"], **rule}] for name, rule in sections.items()}))
        self._world.log(f"  {self.name} policy {json.dumps(sections)}")
        self.admin("policy", "apply", file)

    def rule_status(self):
        return self.json("replication", "status")["rules"][0]

    def replicate(self):
        """Runs the rule until it succeeds, because it can meet a connection that an outage has broken."""

        def attempt():
            result = self.admin("replication", "run", RULE, "--output=json", allow=(FAILED,))
            self._world.log(f"  {self.name} replication run: exit {result.returncode}")
            return result.returncode == 0 and result

        return events(until(f"the rule of {self.name} succeeds", attempt))

    def require_check(self, code, when):
        result = self.admin("replication", "run", RULE, "--check", allow=(FAILED, PROBLEMS_FOUND))
        require(result.returncode == code, f"the check at {self.name} must exit with {code} {when}: {result}")


@contextlib.contextmanager
def pair(world, interval="1h"):
    east, west = (PairedSite(world, name, interval) for name in ("east", "west"))
    east.other, west.other = west, east
    for site in (east, west):
        site.start()
    yield east, west
    for site in (east, west):
        site.nodes[0].must_run()
        site.stop(signal.SIGKILL)


def converge(*sites):
    """Runs the rules in this order, twice, so that a change can travel to the other site and back."""
    for site in sites * 2:
        site.replicate()
        until(f"the rule of {site.name} has no backlog", lambda site=site: not site.rule_status()["backlog"])


@contextlib.contextmanager
def outage(world, rng, site):
    """Stops a site during the block. Its own rule may then run before it learns what the other site has done."""
    world.log(f"  {site.name} stops")
    site.stop(rng.choice([signal.SIGTERM, signal.SIGKILL]))
    yield
    world.log(f"  {site.name} starts")
    if rng.random() < 0.7:
        with site.front.down():
            site.start()
            site.replicate()
    else:
        site.start()


def push_versions(rng, site):
    """Moves `latest` several times, and returns its digests once both sites have them."""
    digests = []
    for _ in range(rng.randint(2, 3)):
        digests.append(site.push(rng, "latest"))
        until(f"{site.other.name} has {short(digests[-1])}", lambda: site.other.has(digests[-1]))
    converge(site, site.other)
    return digests


def require_gone(sites, references):
    revived = [f"{site.name} has {it}" for site in sites for it in references if site.has(it)]
    require(not revived, f"revived after a deletion: {', '.join(revived)}")


@operation("replication", weight=0.5)
def delete_superseded_digests(world, rng):
    """One site replaces a tag and deletes its earlier digests while the other is down. Both end without them."""
    with pair(world) as (east, west):
        superseded = push_versions(rng, east)
        with outage(world, rng, west):
            fix = east.push(rng, "latest")
            for digest in superseded:
                east.delete(digest)
        converge(*rng.sample([east, west], 2))
        require_gone((east, west), superseded)
        for site in (east, west):
            require(site.client.pull(REPOSITORY, "latest") == fix, f"{site.name} lacks the fix of `latest`")
            site.require_check(0, "after the deletions have arrived")


@operation("replication", weight=0.5)
def refuse_deletion(world, rng):
    """A deletion that the other site refuses is reported and not undone. It arrives once that site permits it."""
    tag, immutability = "v1", {"tags": ["v*"]}
    with pair(world) as (east, west):
        for site in (east, west):
            site.set_policy(immutability=immutability)
        digest = east.push(rng, tag)
        # A check does not pass for a rule that selects nothing.
        east.push(rng, "stays")
        converge(east, west)
        deleted = rng.choice([[tag], [digest, tag]])
        with outage(world, rng, east):
            west.set_policy()
            west.delete(deleted[0])
            west.set_policy(immutability=immutability)
        converge(*rng.sample([east, west], 2))
        require(east.has(tag), f"{east.name} lost the immutable tag {tag}")
        require_gone([west], deleted)

        changes = west.replicate()
        reasons = [it["error"] for it in changes if it.get("action") == "keep"]
        require(any("immutable" in it for it in reasons), f"the run at {west.name} reports no refusal: {changes}")
        until(f"the status of {west.name} warns of the refusal", lambda: west.rule_status()["warnings"])
        west.require_check(PROBLEMS_FOUND, "while its deletion is refused")

        east.set_policy()
        converge(west, east)
        require_gone((east, west), deleted)
        west.require_check(0, "after its deletion has arrived")


@operation("replication", weight=0.5)
def refill_restored_site(world, rng):
    """A site that is restored from an older backup gets the earlier digests of a tag again, which deployments pin."""
    with pair(world, interval="2s") as (east, west):
        first = east.push(rng, "latest")
        converge(east, west)
        backup = world.directory / f"{west.name}.backup"
        west.admin("cluster", "backup", backup)
        digests = [first, *push_versions(rng, east)]
        restores.restore(world, west, backup)
        west.start()
        west.admin("cluster", "review-restore", "--accept")
        restores.verify(world, west)
        west.admin("replication", "resume", RULE, "--yes")
        # The scheduled reconciliations must suffice, because east's operator need not know of the restore.
        until(f"{west.name} has the newest digest of `latest` again", lambda: west.has(digests[-1]))
        until(f"{west.name} has the earlier digests of `latest` again", lambda: all(map(west.has, digests)), REFILLED_WITHIN)
        converge(*rng.sample([east, west], 2))
        for site in (east, west):
            for digest in digests:
                site.client.pull(REPOSITORY, digest)
            require(site.client.pull(REPOSITORY, "latest") == digests[-1], f"the restore moved `latest` at {site.name}")
        east.require_check(0, "after the restored site is refilled")


@operation("replication", weight=0.5)
def check_after_retention(world, rng):
    """Both sites keep the same number of tags. The checks pass, whichever site has run its retention."""
    with pair(world) as (east, west):
        tags, last = [f"v{number}" for number in range(rng.randint(3, 5))], rng.randint(1, 2)
        for tag in tags:
            east.push(rng, tag)
        converge(east, west)
        east.set_policy(retention={"keep": {"last": last}})
        # A policy from an export makes west a second site, whose retention removes only its own copies.
        west.admin("accounts", "apply", export(world, east, east.name), "--new-origin")
        for site in (west, east):
            world.log(f"  {site.name} retention run")
            site.admin("retention", "run")
            converge(*rng.sample([east, west], 2))
            kept = site.client.tags(REPOSITORY)
            require(kept == tags[-last:], f"{site.name} has {kept} after retention, but must have {tags[-last:]}")
            for checked in (east, west):
                checked.require_check(0, f"after retention at {site.name}")
