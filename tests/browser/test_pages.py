"""The pages as a person uses them. All input comes from the keyboard."""

import contextlib

from case import PageTest
from chromium import ENTER, SPACE, Chromium
from showcase import STEPS, Showcase

# Each page's path, and text that it must show.
PAGES = {
    "repositories": ("", "shop/checkout", "MiB"),
    "namespace": ("?namespace=shop", "shop/checkout"),
    "search": ("search?q=shop:2", "shop/checkout:2.4.1"),
    "no-results": ("search?q=nothing", "Nothing found"),
    "tags": ("r/shop/checkout", "linux/arm64", "Signed", "Immutable", "In use"),
    "untagged": ("r/shop/checkout?untagged=true", "linux/amd64", "Delete selected"),
    "usage": ("r/shop/checkout?tab=usage", "Usage over time", "Traffic", "Storage"),
    "image": ("r/shop/checkout:2.4.1", "RUN apt-get", "8080/tcp", "Signature", "SBOM", "Attestation", "1 high"),
    "in-use": ("r/shop/checkout:latest", "prod-eu", "shop/pod/checkout-7d9f8b6c5-x2x4k", "<script>alert(1)"),
    "index": ("r/shop/checkout:2.3.0", "linux/s390x", "Signature", "Grype"),
    "vulnerabilities": ("r/shop/checkout:2.4.1?tab=vulnerabilities", "CVE-2099-0001"),
    "not-scanned": ("r/platform/base:12?tab=vulnerabilities", "Not scanned", "Verified"),
    "untrusted": ("r/platform/base:11", "Untrusted", "Refused by a signatures rule"),
    "history": ("r/shop/checkout:latest?tab=history", "Moved", "Created"),
    "manifest": ("r/shop/checkout:latest?tab=manifest", "schemaVersion"),
    "chart": ("r/charts/shop:1.2.0_build5", "Helm chart", "App version"),
    "chart-values": ("r/charts/shop:1.2.0_build5?tab=values", "replicaCount"),
    "markup": ("r/sandbox/markup:1", "<script>alert(1)</script>", "are shortened"),
    "delete": ("delete/platform/base", "restore it from the trash"),
    "delete-in-use": ("delete/shop/checkout:latest", "in use by prod-eu", "frees no space"),
    "trash": ("trash", "shop/cart:pr-17", "shop/cart:1.0", "alice", "Repository deletion"),
    "purge": ("trash/purge/shop/cart:pr-17", "manifests: 3", "cannot be undone"),
    "cluster": ("admin", "1 of 1 node responding", "In the trash", "Any moment from", "Most traffic by project"),
    "storage": ("admin/storage", "of 16.00 MiB", "Largest projects"),
    "policy": ("admin/policy", "the tags 2.* are immutable", "quotas, signatures"),
    "blocked": ("admin/blocked", "No blocked images"),
    "delivery": ("admin/delivery", "deployments"),
    "audit": ("admin/audit?limit=12", "Older entries"),
    "robots": ("admin/robots", "shop/**:pull,push"),
    "tokens": ("tokens", "token"),
}


class Pages(PageTest):
    @classmethod
    def setUpClass(cls):
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.site, cls.empty = Showcase(stack), Showcase(stack, "/registry/")
        cls.site.fill()
        cls.browser = Chromium(stack)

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
        self.browser.activate("Trash", "Nothing to restore")
        self.check_layout("empty-trash")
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
        self.site.stage.run(*command, "--untar", "--untardir=pulled")
        self.assertTrue((self.site.directory / "pulled/shop/Chart.yaml").exists())

    def test_sort_page_and_copy_over_plain_http(self):
        self.sign_in(self.site.url.replace("127.0.0.1", "registry.test"), "r/shop/checkout?limit=1")
        self.browser.activate("Tag", "2.3.0")
        self.browser.activate("Next", "2–2 of 2")
        self.browser.activate("Copy the pull command for 2.4.1", "Copied")

    def tags(self, repository):
        return self.site.stage.run("crane", "ls", f"{self.site.address}/{repository}").stdout.split()

    def test_copy_an_image(self):
        self.site.push("staging/web:1.4", ("amd64", "arm64"), steps=STEPS[4:])
        self.sign_in(self.site.url, "r/staging/web:1.4")
        self.browser.activate("Copy image", "The tag defaults to 1.4")
        self.check_layout("copy")
        self.browser.tab_to("Target")
        self.browser.press("platform/<b>" + ENTER)
        self.browser.wait_for("`platform/<b>` is not a repository name")
        self.assertRegex("".join(self.browser.errors()), "status of 400")
        self.browser.tab_to("Target")
        self.browser.evaluate("document.activeElement.select()")
        self.browser.press("platform/web" + ENTER)
        self.browser.wait_for("The image was copied to platform/web:1.4")
        self.assertIn("Refused by a signatures rule", self.browser.text())
        self.check_layout("copied")
        self.browser.activate("platform/web:1.4", "linux/arm64")
        self.assertEqual(self.tags("platform/web"), ["1.4"])

    def test_delete_a_tag_and_a_repository_and_restore_it(self):
        self.site.stage.run("crane", "tag", self.site.push("scratch:old", steps=STEPS[4:]), "new")
        self.sign_in(self.site.url, "r/scratch:old")
        self.browser.activate("Delete tag", "can no longer pull")
        self.browser.activate("Delete tag", "Untagged")
        self.assertEqual(self.tags("scratch"), ["new"])
        self.check_layout("deleted-tag")
        self.browser.activate("Delete repository", "restore it from the trash")
        self.confirm("scratch", "shop/checkout")
        self.assertNotIn("scratch", self.site.stage.run("crane", "catalog", self.site.address).stdout)
        self.browser.activate("Trash", "Repository deletion")
        self.browser.activate("Restore scratch", "Restored from scratch")
        self.assertEqual(self.tags("scratch"), ["new"])

    def test_roll_back_a_tag_and_undo_its_deletion(self):
        def digest():
            return self.site.stage.run("crane", "digest", f"{self.site.address}/undone:prod").stdout.strip()

        self.site.push("undone:prod", steps=[("COPY good", 1)])
        good = digest()
        self.site.push("undone:prod", steps=[("COPY bad", 2)])
        self.sign_in(self.site.url, "r/undone:prod?tab=history")
        self.browser.activate(f"Roll back to {good[7:19]}", "get the earlier image")
        self.check_layout("rollback")
        self.browser.activate("Roll back tag", "was rolled back")
        self.check_layout("rolled-back")
        self.assertEqual(digest(), good)

        self.browser.activate("undone", "Untagged")
        self.browser.activate("Delete prod", "restore it from the trash")
        self.browser.activate("Delete image", "Deleted undone:prod")
        self.check_layout("deleted-image")
        self.browser.activate("Undo", "were restored")
        self.check_layout("undone")
        self.assertEqual(digest(), good)

    def test_delete_in_bulk_then_restore_and_purge(self):
        for version in ("2.3.12", "2.3.9", "2.3.10"):
            self.site.push(f"bulk:{version}", steps=STEPS[4:])
        self.site.node.run("in-use", "report", "--source=staging", "-", stdin="bulk:2.3.9")
        self.sign_in(self.site.url, "r/bulk")
        self.browser.open(self.site.url + "r/bulk?sort=version&order=asc")
        self.assertRegex(self.browser.text(), r"(?s)2\.3\.9.*2\.3\.10.*2\.3\.12")
        for version in ("2.3.9", "2.3.10"):
            self.browser.tab_to(f"Select {version}")
            self.browser.press(SPACE)
        self.browser.activate("Delete selected", "(2.3.9) is in use by staging")
        self.assertIn("(2.3.10): ", self.browser.text())
        self.check_layout("delete-images")
        self.confirm("bulk", "2.3.12")
        self.assertEqual(self.tags("bulk"), ["2.3.12"])

        self.browser.open(self.site.url + "trash?repository=bulk")
        self.browser.activate("Restore bulk:2.3.9", "Restored from bulk:2.3.9")
        self.site.stage.run("crane", "validate", "--remote", f"{self.site.address}/bulk:2.3.9")
        self.browser.activate("Purge bulk:2.3.10", "cannot be undone")
        self.confirm(self.browser.evaluate("document.querySelector('main strong').innerText"), "Purged from bulk")
        self.check_layout("purged")
        self.assertNotIn("bulk:2.3.10", self.browser.text())
        self.assertEqual(self.tags("bulk"), ["2.3.12", "2.3.9"])
