"""Lists that are longer than their page, warnings of one kind, and the pages of paired sites."""

import contextlib
import json

from case import PageTest
from chromium import ENTER, Chromium
from kit import waiting
from showcase import PASSWORD, STEPS, USER, Showcase, pods


class Lists(PageTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.stack = contextlib.ExitStack()
        cls.addClassCleanup(cls.stack.close)
        cls.site, cls.browser = Showcase(cls.stack), Chromium(cls.stack)
        cls.site.log_in(USER, PASSWORD)

    def test_reach_every_tag_of_an_image_and_of_a_preview(self) -> None:
        image = self.site.push("shop/app:latest", steps=STEPS[4:])
        tags = [f"build-{number}" for number in range(128)]
        self.site.stage.run("oras", "tag", "--plain-http", "--concurrency=1", image, *tags)
        self.sign_in(self.site.url, "r/shop/app")
        self.check_layout("many-tags")
        self.submit("Show all tags of build-127", "build-99")
        self.check_layout("all-tags")

        self.browser.open(self.site.url + "admin/policy")
        self.submit("Add a rule: Keep only recent builds", "You can then save it")
        self.fill(Repositories="shop/app", Keep_the_newest="1", Counted_in="Tags")
        self.submit("Preview", "1–100 of 127")
        self.browser.evaluate("document.querySelector('[formaction]').focus()")
        self.browser.press(ENTER)
        self.browser.wait_for("101–127 of 127")
        self.check_layout("second-preview-page")
        self.submit("Save rule", "was saved")
        run = self.site.node.json("retention", "run")["run"]
        self.browser.open(self.site.url + "trash?q=shop/app:build-12")
        self.assertEqual(self.browser.text().count("shop/app:build-12"), 8)
        self.check_layout("filtered-trash")

        self.site.node.run("trash", "restore", f"--run={run}")
        self.browser.open(self.site.url + "admin/audit?limit=3")
        self.browser.activate("Single changes (127)", "shop/app:build-99")
        self.check_layout("single-changes")

    def test_find_blocked_images_from_the_overview_and_unblock_one(self) -> None:
        images = [self.site.push(f"prod/{name}:1", steps=[(name, 1)]) for name in ("web", "cart", "search")]
        for number, image in enumerate(images):
            self.site.node.run("in-use", "report", f"--source=prod-{number}", "-", stdin=json.dumps(pods(image)))
            self.site.node.run("image", "block", image.partition("/")[2], "--reason=Contains a leaked key")
        self.sign_in(self.site.url, "admin")

        def is_reported() -> bool:
            self.browser.open(self.site.url + "admin")
            return self.browser.text().count("Open the image") == len(images)

        # A periodic check finds them, which can take more than a minute.
        waiting.until("the warnings", is_reported, 300, max_delay=2)
        self.assertEqual(self.browser.text().count("Image in use is refused"), 1)
        self.check_layout("grouped-warnings")
        self.submit("Blocked images", "Contains a leaked key")
        self.check_layout("blocked")
        self.submit(f"Unblock {images[0].partition('@sha256:')[2][:12]}", "other rules of the pull gate")
        self.check_layout("unblock")
        self.submit("Unblock image", "prod/cart")
        self.assertNotIn("prod/web", self.browser.text())

    def test_a_form_that_back_returns_to_works_again(self) -> None:
        self.sign_in(self.site.url, "admin/storage")
        for _ in range(2):
            self.submit("Pause", "Resume")
            self.submit("Resume", "Run now")
            self.browser.evaluate("history.go(-2)")
            waiting.until("the first page", lambda: "was resumed" not in self.browser.text(), 30)
            # The page may come from memory, with the mark that `submit` left on it.
            self.browser.wait_for("Run now")

    def test_both_sites_of_a_pair(self) -> None:
        east, west = Showcase(self.stack), Showcase(self.stack)
        for name, site in (("east", east), ("west", west)):
            login = (f"http://{site.node.admin}", f"--name={name}", f"--username={USER}", "--password-stdin")
            east.node.run("login", *login, stdin=PASSWORD, user=USER)
        urls = (f"--url=http://{east.address}", f"--with-url=http://{west.address}")
        east.node.run("site", "pair", "--context=east", "--with=west", *urls, user=USER)
        for name, site in (("primary", east), ("follower", west)):
            self.sign_in(site.url, "admin/sites")
            self.browser.wait_for("(this site)")
            self.check_layout(f"sites-{name}")
            self.browser.open(site.url + "admin/replication")
            self.browser.open(self.browser.evaluate("document.querySelector('a.name').href"))
            self.browser.wait_for("Save and test")
            self.assertIsNone(self.browser.evaluate("document.querySelector('a.danger')"))
