"""The tasks of an administrator's first hour, by keyboard."""

import contextlib

from case import PageTest
from chromium import Chromium, until
from showcase import PASSWORD, STEPS, USER, Showcase


class Administration(PageTest):
    @classmethod
    def setUpClass(cls):
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.site, cls.other = Showcase(stack), Showcase(stack)
        cls.browser = Chromium(stack)
        for site in (cls.site, cls.other):
            site.log_in(USER, PASSWORD)
        cls.other.push("library/alpine:3", steps=STEPS[4:])
        cls.login = {"Registry_URL": f"http://{cls.other.address}", "User_name": USER, "Password_or_token": PASSWORD}

    def tags(self, site, repository):
        return site.stage.run("crane", "ls", f"{site.address}/{repository}").stdout.split()

    def test_cache_a_registry(self):
        self.sign_in(self.site.url, "admin/caches")
        self.check_layout("caches")
        self.fill(Name="hub", **self.login, Who_may_pull="Every")
        self.submit("Create and test", "The test found no error")
        self.fill(An_image_at_the_other_registry="library/alpine:3")
        self.submit("Test the connection", "hub/library/alpine:3")
        self.check_layout("cache")
        self.site.stage.run("crane", "validate", "--remote", f"{self.site.address}/hub/library/alpine:3")

    def test_replicate_to_a_second_site(self):
        self.site.push("prod/app:1", steps=STEPS[4:])
        self.sign_in(self.site.url, "admin/replication")
        self.fill(Name="west", **self.login, Repositories="prod/**")
        self.submit("Create and test", "the credentials are accepted")
        self.check_layout("rule")

        def is_up_to_date():
            self.browser.open(self.site.url + "admin/replication")
            return "Up to date" in self.browser.text()

        until("the first copy", is_up_to_date)
        self.check_layout("replication")
        self.assertEqual(self.tags(self.other, "prod/app"), ["1"])

    def test_set_rules_explain_a_denial_and_free_space(self):
        for size, tag in enumerate(("v1", "build-1", "build-2"), start=1):
            self.site.push(f"shop/app:{tag}", steps=[("COPY app", size)])
        self.sign_in(self.site.url, "admin/policy")
        for title, fields, preview in (
            ("Protect releases", {}, "shop/app:v1"),
            ("Keep only recent builds", {"Keep_the_newest": "1"}, "shop/app:build-1"),
            ("Block vulnerable images", {}, "3 existing images"),
        ):
            self.submit(f"Add a rule: {title}", "You can then save it")
            self.fill(Repositories="shop/**", **fields)
            self.submit("Preview", preview)
            self.check_layout(title.lower().replace(" ", "-"))
            self.submit("Save rule", "was saved")
        self.site.node.run("retention", "run")
        self.assertEqual(self.tags(self.site, "shop/app"), ["build-2", "v1"])
        self.submit("Trash", "shop/app:build-1")
        self.submit("Show the whole run", "Restore all")
        self.check_layout("retention-run")
        self.submit("Admin", "Scanning is not set up")
        self.check_layout("overview")

        self.submit("Check access", "Why was it denied?")
        self.fill(Account=USER, Image="shop/app:v1")
        self.submit("Check", "Denied by the policy")
        self.check_layout("access")

        self.submit("Storage", "In the trash")
        self.submit("Free space now…", "1 tag and 1 manifest")
        self.check_layout("free-space")
        self.fill(**{"Type “destroy” to confirm": "destroy"})
        self.submit("Destroy and free space", "Destroyed 1 tag")
