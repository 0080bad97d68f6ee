"""The registries of one seed, their configuration and the rules between them.

    A         a Roadstead cluster of three nodes, on MinIO
    B         a Roadstead node without a data directory, on MinIO
    upstream  Distribution on a directory, for the cache and replication
    legacy    Distribution on the store of A or B, for import and export

The first component of a repository's name selects its replication rules; see `plan_flows`.
"""

import contextlib
import itertools
import json
import os
import subprocess
import time
from collections import Counter
from pathlib import Path

import checks
import credentials
from bucket import Bucket
from ledger import Flow, Ledger
from servers import Distribution, Site

FIRST_PORT = 19000
CACHE_PREFIX = "cache"
# A second user, whose personal tokens are revoked.
DEVELOPER = "bob"
# A local user who may create projects.
CREATOR = "olga"


def plan_flows(rng):
    """One to three kinds of rule, in random directions."""
    one, other = rng.sample("AB", 2)
    kinds = [
        [Flow("both-ab", "both", "A", "B", "push", True), Flow("both-ba", "both", "B", "A", "push", True)],
        [Flow("mirror", "mirror", one, other, "push", True)],
        [Flow("backup", "backup", *rng.sample("AB", 2), "push", False)],
        [Flow("peer", "peer", *rng.sample("AB", 2), "pull", rng.random() < 0.5)],
        [Flow("vendor", "vendor", "upstream", rng.choice("AB"), "pull", rng.random() < 0.5, source_wins=True)],
        [Flow("public", "public", rng.choice("AB"), "upstream", "push", True, source_wins=True)],
    ]
    flows = [flow for kind in rng.sample(kinds, rng.randint(1, 3)) for flow in kind]
    is_active = rng.random() < 0.7
    for flow in flows:
        flow.is_active = is_active
    return flows


class World:
    def __init__(self, binary, directory, rng, features):
        self.binary, self.directory, self.features = binary, directory, features
        self.processes, self.history, self.counts = [], [], Counter()
        # What operations remember across restores, by feature.
        self.notes = {}
        self.gc = {"backupretention": "1h", "dutycycle": 100}
        # Each seed has its own loopback address, so the port of a stopped node stays free.
        pid = os.getpid()
        self._host, self._ports = f"127.{64 + (pid >> 16)}.{pid >> 8 & 255}.{pid & 255}", itertools.count(FIRST_PORT)

        self.bucket = Bucket()
        self.ledger = Ledger(plan_flows(rng) if "replication" in features else [])
        has_users = {"access", "administration", "harbor", "jsonapi", "projects", "teams"} & set(features)
        self.authorization = credentials.BASIC if has_users else None
        (directory / "htpasswd").write_text(f"{credentials.USER}:{credentials.HASH}\n{DEVELOPER}:{credentials.HASH}\n")
        self.validates = rng.random() < 0.7
        self.cluster, self.single = self.sites = [Site(self, "A", 3), Site(self, "B", 1)]
        if "upgrade" in features:
            for site in self.sites:
                site.environment["ROADSTEAD_FEATURE_LEVEL"] = "7"
        # The names of the rules and the upstream that are resources instead of file settings.
        self.applied = set()
        if "settings" in features:
            (directory / "keys").write_text(f"{rng.getrandbits(256):064x}\n")
            self.applied = {flow.name for flow in self.ledger.flows if flow.is_active}
            self.applied |= {CACHE_PREFIX} if "cache" in features else set()
        self.upstream = Distribution(self, "upstream", {"filesystem": {"rootdirectory": str(directory / "upstream")}})
        self.successor = rng.choice(self.sites)
        self.legacy = Distribution(self, "legacy", self.bucket.storage(self.successor.name))
        self.registries = {it.name: it for it in (*self.sites, self.upstream, self.legacy)}

        # Where clients write, as (registry, repository).
        self.targets = [(site, "local/app") for site in self.sites]
        for flow in self.ledger.flows:
            self.targets += [(self.registries[flow.source], f"{flow.prefix}/app")] * 3
            if flow.name == "mirror":
                self.targets.append((self.registries[flow.target], "mirror/app"))
        if "cache" in features:
            self.targets.append((self.upstream, "library/app"))
        if "migration" in features:
            self.targets += [(self.legacy, "legacy/app"), (self.successor, "legacy/app")]

    def new_address(self):
        return self._host, next(self._ports)

    @property
    def has_remote_admin(self):
        return "administration" in self.features

    def certificates(self):
        """The directory with a CA and a certificate for the seed's address."""
        directory = self.directory / "certs"
        if not directory.exists():
            self.cluster.run("cluster", "certs", "--folder", directory, self._host)
        return directory

    def slow_fsync_library(self):
        library, source = self.directory / "slow_fsync.so", Path(__file__).parents[1] / "sick/slow_fsync.c"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        return library

    def settings(self, site):
        """The configuration that the nodes of a site share."""
        storage = self.bucket.storage(site.root, site.store.url)
        if site.next_root:
            storage["next"] = self.bucket.storage(site.next_root, site.store.url)
        config = {
            "version": "0.1",
            "log": {"accesslog": {"disabled": True}},
            "storage": {**storage, "delete": {"enabled": True}, "redirect": {"disable": True}},
            "gc": self.gc,
            "validation": {"disabled": not self.validates},
            # The default check would keep a node out of service for ten seconds after an outage.
            "health": {"storagedriver": {"enabled": False}},
        }
        if "settings" in self.features:
            config["secrets"] = {"keyfile": str(self.directory / "keys")}
        flows = [flow for flow in self.ledger.flows if flow.owner == site.name and flow.name not in self.applied]
        if rules := [self._rule(flow) for flow in flows if flow.is_active]:
            config["replication"] = {"rules": rules}
        if "integrity" in self.features:
            # Seeds with many features run longer and have more blobs, so a short period would starve them.
            config["scrub"] = {"period": "5s" if len(self.features) < 10 else "25s"}
        if "scanning" in self.features:
            if not (secret := self.directory / "scanner.secret").exists():
                secret.write_text(os.urandom(32).hex())
            config["scanning"] = {"secretfile": str(secret)}
        if "cache" in self.features and CACHE_PREFIX not in self.applied:
            config["proxy"] = {"upstreams": [{"prefix": CACHE_PREFIX, "remoteurl": self.upstream.front.url}]}
        if self.authorization:
            config["auth"] = {"htpasswd": {"realm": "soak", "path": str(self.directory / "htpasswd")}}
            rules = [
                {"repositories": ["**"], "actions": ["admin"], "users": [credentials.USER], "groups": ["roadstead-admins"]},
                {"repositories": ["local/**"], "actions": ["push"], "users": [DEVELOPER]},
            ]
            config["access"] = {"rules": rules}
            if "access" in self.features:
                config["policy"] = {"watchers": [DEVELOPER]}
            if "teams" in self.features:
                config["access"]["projects"] = {"creators": {"users": [CREATOR]}}
                config["notifications"] = {"allow": {"networks": [f"{self._host}/32"]}}
            if self.has_remote_admin:
                config["access"]["roles"] = {"viewer": {"users": [DEVELOPER]}}
        return config

    def _rule(self, flow):
        remote = self.registries[flow.target if flow.direction == "push" else flow.source]
        rule = {"name": flow.name, "direction": flow.direction, "url": remote.front.url, "delete": flow.deletes}
        if remote.client.authorization:
            rule.update(username=credentials.USER, password=credentials.PASSWORD)
        return {**rule, "repositories": [f"{flow.prefix}/**"]}

    def resources(self, site):
        """The rules and the upstream of a site that are resources."""
        flows = [flow for flow in self.ledger.flows if flow.owner == site.name and flow.name in self.applied]
        documents = [{"kind": "ReplicationRule", **self._rule(flow)} for flow in flows]
        if CACHE_PREFIX in self.applied:
            documents.append({"kind": "Upstream", "name": CACHE_PREFIX, "remoteurl": self.upstream.front.url})
        return documents

    def apply_settings(self, site, documents):
        """Applies resources, and returns the effect on each."""
        file = self.directory / "settings.json"
        file.write_text(json.dumps(documents))
        return [it["effect"] for it in site.json("apply", "--file", file)["results"]]

    def start(self):
        self.upstream.start()
        if "migration" in self.features:
            self.legacy.start()
        for site in self.sites:
            for node in site.nodes:
                node.serve()
        for site in self.sites:
            site.form()
        for site in self.sites:
            if documents := self.resources(site):
                self.apply_settings(site, documents)
                site.wait_for_archive()

    def close(self):
        for process in self.processes:
            process.end()

    def clock(self):
        return time.strftime("%H:%M:%S", time.gmtime()) + f".{int(time.time() % 1 * 10)}"

    def log(self, text):
        self.history.append(f"{self.clock()} {text}")

    def holders(self, repository):
        """The running registries that can have a repository."""
        names = {registry.name for registry, name in self.targets if name == repository}
        names |= {flow.target for flow in self.ledger.flows if flow.covers(repository)}
        names |= {name for name, book in self.ledger.books.items() if book.repositories[repository].tags}
        return [it for it in self.registries.values() if it.name in names and it.running()]

    def repositories(self, registry):
        return sorted({name for _, name in self.targets if registry in self.holders(name)})

    def distrust(self, registry):
        """Makes the next check read everything in a registry again, including blobs."""
        registry.verified.clear()
        if registry is self.cluster and "blobcache" not in self.features:
            # A cached copy would hide an object that the store has lost.
            for node in registry.nodes:
                for path in node.cached_files():
                    path.unlink(missing_ok=True)
        self.ledger.changed.update(self.repositories(registry))

    def settle(self):
        for process in self.processes:
            process.must_run()
        checks.settle(self)

    @contextlib.contextmanager
    def impatient(self, registry):
        """Within the block, requests to the registry are not retried."""
        retries, registry.client.retries = registry.client.retries, False
        try:
            yield
        finally:
            registry.client.retries = retries
