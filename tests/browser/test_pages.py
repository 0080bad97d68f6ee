"""The pages as a person uses them. All input comes from the keyboard."""

import contextlib
import os
import unittest
from pathlib import Path

from chromium import ENTER, TAB, Chromium
from showcase import PASSWORD, STEPS, USER, Showcase

# Each page's path, and text that it must show.
PAGES = {
    "repositories": ("", "shop/checkout", "MiB"),
    "search": ("search?q=shop:2", "shop/checkout:2.4.1"),
    "no-results": ("search?q=nothing", "Nothing found"),
    "tags": ("r/shop/checkout", "linux/arm64", "Signed", "Immutable"),
    "image": ("r/shop/checkout:2.4.1", "RUN apt-get", "8080/tcp", "Signature", "SBOM", "Attestation", "1 high"),
    "index": ("r/shop/checkout:2.3.0", "linux/s390x", "Signature", "Grype"),
    "vulnerabilities": ("r/shop/checkout:2.4.1?tab=vulnerabilities", "CVE-2099-0001"),
    "not-scanned": ("r/platform/base:12?tab=vulnerabilities", "Not scanned", "Verified"),
    "untrusted": ("r/platform/base:11", "Untrusted", "policy rejects"),
    "history": ("r/shop/checkout:latest?tab=history", "Moved", "Created"),
    "manifest": ("r/shop/checkout:latest?tab=manifest", "schemaVersion"),
    "chart": ("r/charts/shop:1.2.0_build5", "Helm chart", "App version"),
    "markup": ("r/sandbox/markup:1", "<script>alert(1)</script>", "are shortened"),
    "delete": ("delete/platform/base", "cannot be undone"),
    "cluster": ("admin", "Available", "Leader"),
    "storage": ("admin/storage", "of 16.00 MiB"),
    "delivery": ("admin/delivery", "deployments"),
    "audit": ("admin/audit?limit=12", "Older entries"),
    "robots": ("admin/robots", "shop/**:pull,push"),
    "tokens": ("tokens", "token"),
}
OVERFLOWING = "[...document.querySelectorAll('html, .card, .tabs')].filter(e => e.scrollWidth > e.clientWidth).length"


class Pages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.site, cls.empty = Showcase(stack), Showcase(stack, "/registry/")
        cls.site.fill()
        cls.browser = Chromium(stack)

    def setUp(self):
        self.browser.devtools("Network.clearBrowserCookies")
        self.browser.emulate(1280, "light")

    def tearDown(self):
        self.assertEqual(self.browser.errors(), [])

    def sign_in(self, root, page=""):
        self.browser.open(f"{root}login?next={page}")
        self.browser.tab_to("User name")
        self.browser.press(USER + TAB + PASSWORD + ENTER)
        self.browser.wait_for("Sign out")

    def check_layout(self, name):
        backgrounds = set()
        for width, scheme in ((390, "light"), (390, "dark"), (800, "light"), (1280, "dark"), (1280, "light")):
            self.browser.emulate(width, scheme)
            if directory := os.environ.get("SCREENSHOTS"):
                os.makedirs(directory, exist_ok=True)
                self.browser.screenshot(Path(directory, f"{name}-{width}-{scheme}.png"))
            self.assertEqual(self.browser.evaluate(OVERFLOWING), 0, f"horizontal scrolling at {width} pixels")
            backgrounds.add(self.browser.evaluate("getComputedStyle(document.body).backgroundColor"))
        self.assertEqual(len(backgrounds), 2)

    def test_content_and_layout(self):
        self.sign_in(self.site.url)
        for name, (path, *texts) in PAGES.items():
            with self.subTest(name):
                self.browser.open(self.site.url + path)
                self.check_layout(name)
                for text in texts:
                    self.assertIn(text, self.browser.text())

    def test_empty_registry_under_a_prefix(self):
        self.browser.open(f"http://{self.empty.address}/")
        self.browser.wait_for("No public repositories")
        self.browser.activate("Sign in", "Password")
        self.check_layout("login")
        self.sign_in(self.empty.url)
        self.assertIn("No repositories yet", self.browser.text())
        self.check_layout("empty")
        self.browser.activate("Sign out", "Sign in")

    def test_search_and_run_the_copied_command(self):
        self.sign_in(self.site.url)
        self.browser.press(f"/{self.site.address}/charts/shop{ENTER}")
        self.browser.wait_for("Results for")
        self.browser.activate("charts/shop", "Helm chart")
        self.browser.activate("Copy the pull command for 1.2.0_build5", "Copied")
        self.browser.devtools("Browser.grantPermissions", permissions=["clipboardReadWrite"])
        command = self.browser.evaluate("navigator.clipboard.readText()").split()
        self.assertEqual(command[:3], ["helm", "pull", f"oci://{self.site.address}/charts/shop"])
        self.site.stage.run(*command, "--plain-http", "--untar", "--untardir=pulled")
        self.assertTrue((self.site.directory / "pulled/shop/Chart.yaml").exists())

    def test_sort_page_and_copy_over_plain_http(self):
        self.sign_in(self.site.url.replace("127.0.0.1", "registry.test"), "r/shop/checkout?limit=1")
        self.browser.activate("Tag", "2.3.0")
        self.browser.activate("Next", "2–2 of 3")
        self.browser.activate("Copy the pull command for 2.4.1", "Copied")

    def test_delete_a_tag_and_a_repository(self):
        self.site.push("scratch:old", steps=STEPS[4:])
        self.sign_in(self.site.url, "r/scratch")
        self.browser.activate("Delete old", "can no longer pull")
        self.browser.activate("Delete tag", "No tags")
        self.browser.activate("Delete repository", "cannot be undone")
        self.browser.tab_to("Type the name to confirm")
        self.browser.press("scratch" + ENTER)
        self.browser.wait_for("shop/checkout")
        self.assertNotIn("scratch", self.site.stage.run("crane", "catalog", self.site.address).stdout)
