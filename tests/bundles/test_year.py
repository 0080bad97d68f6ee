"""A year of weekly transfers, with hotfixes, deletions and retention on both sides. SEED selects it."""

import json
import os
import random
import time

import content
from case import INCOMPLETE, BundleCase, statuses
from kit.waiting import until
from sites import Site

SEED = int(os.environ.get("SEED", "1"))
WEEKS = 52 if os.environ.get("FULL") == "1" else 12
WEEK_MS = 7 * 86_400_000
LAYER_BYTES, BASE_BYTES = 4_000, 100_000
# What a new image adds to a bundle, with its config.
NEWS_BYTES = 2 * LAYER_BYTES
REPOSITORIES = ("web", "api")
KEPT = {"sender": 9, "receiver": 3}


class Year(BundleCase):
    def setUp(self) -> None:
        super().setUp()
        self.rng, self.base, self.builds = random.Random(SEED), self.layer(BASE_BYTES), 0
        self.clock_ms = round(time.time() * 1000) - (WEEKS + 1) * WEEK_MS
        # The builds that the receiver was sent and still has, oldest first.
        self.expected: dict[str, dict[str, str]] = {it: {} for it in REPOSITORIES}

    def build(self, repository: str) -> str:
        """Pushes a build and moves `latest`, at the simulated time."""
        self.builds += 1
        digest, tag = self.push(repository, self.image(self.base, self.layer(LAYER_BYTES))), f"build-{self.builds}"
        for name in (tag, "latest"):
            self.clock_ms += 1000
            headers = {"Content-Type": content.MANIFEST, "Roadstead-Tag-Time": str(self.clock_ms)}
            path, body = f"/v2/{self.project}/{repository}/manifests/{name}", self.layout.path(digest).read_bytes()
            self.assertEqual(self.sender.ask("PUT", path, headers=headers, body=body)[0], 201)
        self.expected[repository][tag] = digest
        return f"{self.project}/{repository}:{tag}"

    def retain(self, side: str, **keep: object) -> None:
        rule = {"repositories": [self.everything], "tags": ["build-*"], "keep": {"last": KEPT[side], **keep}}
        self.apply(getattr(self, side), retention=[rule])

    def carry(self, path: str, selector: str, news: int, *options: str) -> None:
        created = self.sender.json("bundle", "create", selector, "-o", path, *options)
        # A hotfix travels whole, and again if the next bundle gives it the tag `latest`.
        is_whole = path == "week-0" or any("hotfix" in it for it in (path, *options))
        self.assertLessEqual(created["bytes"], news * NEWS_BYTES + BASE_BYTES * 1.2 * is_whole, (SEED, path))
        planned = self.load(path, "--dry-run")
        self.assertEqual(statuses(self.load(path)), statuses(planned), (SEED, path))

    def expire(self) -> None:
        """Runs retention. The receiver then has exactly the newest builds, and no blob of the others."""
        for site in (self.sender, self.receiver):
            site.run("retention", "run")
        self.receiver.run("gc", "run", "--older-than=0s", "--yes")
        for repository, builds in self.expected.items():
            newest = dict(list(builds.items())[-KEPT["receiver"] :])
            self.assertEqual(set(self.receiver.tags(f"{self.project}/{repository}")), {*newest, "latest"}, SEED)
            self.assert_received({f"{repository}:{tag}": digest for tag, digest in newest.items()})

    def run_year(self, has_inventory: bool) -> None:
        self.retain("sender")
        self.retain("receiver", **self.rng.choice([{}, {"count": "images"}]))
        last: list[str] = []
        for week in range(WEEKS):
            self.clock_ms += WEEK_MS
            news = [self.build(it) for it in REPOSITORIES for _ in range(self.rng.randint(week == 0, 4))]
            self.carry(f"week-{week}", self.everything, len(news), *(["--without", self.inventory()] if has_inventory else last))
            last = [f"--since=week-{week}"]
            self.expire()
            if self.rng.random() < 0.3:
                self.carry(f"hotfix-{week}", self.build(self.rng.choice(REPOSITORIES)), 1, *last)
                last = [f"--since=hotfix-{week}"]
            if self.rng.random() < 0.3 and (tags := self.sender.tags(f"{self.project}/web"))[2:]:
                tag = self.rng.choice([it for it in tags if it != "latest"])
                self.assertEqual(self.sender.ask("DELETE", f"/v2/{self.project}/web/manifests/{tag}")[0], 202)

    def test_with_an_inventory(self) -> None:
        self.run_year(has_inventory=True)

    def test_if_nothing_may_leave_the_site(self) -> None:
        self.run_year(has_inventory=False)

    def test_a_lost_bundle_is_not_taken_for_retention(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"pushedwithin": "1s"}}])
        self.push("base:1", site=self.receiver)
        self.push("web:2.0")
        pushed = time.time()
        self.create("lost")
        self.push("web:hotfix")
        self.create("increment", "--since=lost")
        until("the first tag is older than the rule's age", lambda: time.time() > pushed + 1, 10)
        self.assert_statuses(self.load("increment", status=INCOMPLETE), {"web:2.0": "failed", "web:hotfix": "imported"})
        self.assertEqual(statuses(self.create("next", "--without", self.inventory()))[f"{self.project}/web:2.0"], "included")

    def test_an_old_tag_that_the_receiver_never_had_is_sent(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"pushedwithin": "7d"}}])
        old = self.build("web")
        self.sender.run("bundle", "create", self.build("web"), "-o", "narrow")
        self.load("narrow")
        self.create("wide", "--without", self.inventory())
        self.assertEqual(statuses(self.load("wide"))[old], "imported")

    def test_a_new_image_does_not_rely_on_one_that_may_expire_meanwhile(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"pushedwithin": "1d"}}])
        self.build("web")
        self.create("first")
        self.load("first")
        self.build("web")
        self.assertEqual(self.create("second", "--without", self.inventory())["blobs"], 3)

    def test_a_new_image_does_not_rely_on_one_from_long_ago(self) -> None:
        self.build("web")
        self.create("first")
        self.clock_ms += 5 * WEEK_MS
        self.build("web")
        self.assertGreater(self.create("second", "--since=first")["bytes"], BASE_BYTES)

    def test_a_longer_window_brings_back_a_tag_but_no_replaced_image(self) -> None:
        for name in ("app:plain", "app:fixed"):
            self.push(name)
        self.create("bundle")
        self.load("bundle")
        self.push("app:fixed", site=self.receiver)
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"pushedwithin": "1s"}}])
        until("the tags expire", lambda: self.receiver.run("retention", "run") and not self.receiver.tags(self.app), 60)
        self.assert_statuses(self.load("bundle"), {"app:plain": "expired", "app:fixed": "expired"})
        self.receiver.apply(retention=[{"repositories": [self.everything], "keep": {"pushedwithin": "100d"}}])
        self.assert_statuses(self.load("bundle"), {"app:plain": "imported", "app:fixed": "expired"})

    def test_the_receiver_needs_no_history_of_what_it_removed(self) -> None:
        """The receiver never had the old tags, which is how it looks once its history has expired."""
        self.receiver = self.stack.enter_context(Site(self.directory / "forgetful", "audit: {retention: 1s}\n"))
        self.receiver.directory = self.directory
        old = [self.build("web") for _ in range(2)]
        self.create("lost")
        self.clock_ms += 4 * WEEK_MS
        new = [self.build("web") for _ in range(KEPT["receiver"])]
        self.push("base:1", self.image(self.base), self.receiver)
        self.create("increment", "--since=lost")
        self.retain("receiver", pulledwithin="7d")
        until("the history expires", lambda: '"history_unix_ms":0' not in (self.directory / self.inventory()).read_text(), 60)
        self.assertIn("may never have had 2", self.receiver.run("bundle", "import", "increment", "--dry-run").stdout)
        found = statuses(self.load("increment"))
        self.assertEqual([found[it] for it in old + new], ["expired"] * 2 + ["imported"] * 3)

        inventory = ("--without", self.inventory())
        created = self.create("next", *inventory)
        self.assertEqual(([statuses(created)[it] for it in old], created["bytes"]), (["expired"] * 2, 0))
        self.sender.run("bundle", "create", old[0], "-o", "named", *inventory)
        self.assertEqual(statuses(self.load("named")), {old[0]: "imported"})
        self.assertIn("carried", json.loads((self.directory / "named/roadstead-contents.json").read_text()))
