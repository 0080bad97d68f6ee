"""The hours around the switch: a host name that still leads to Harbor, and clients with old secrets."""

import contextlib
import json
import unittest

import artifacts
from case import PASSWORD, SETTINGS, USER, Node, basic
from copying import CopyTest
from mock_harbor import Harbor


class Rehearsal(CopyTest):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.harbor = self.stack.enter_context(Harbor())
        self.node = Node(self.stack, http=f"  host: {self.harbor.url}\n")

    def test_nothing_for_this_registry_is_sent_to_harbor(self):
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        self.assertIn("--registry", self.run_import("--images", status=2).stderr)
        self._report("--images", 0, f"--registry=http://{self.node.address}")
        self.assertEqual(self.digest("shop/web:1"), image.digest)
        self.assertEqual([it.path for it in self.harbor.requests if it.path == "/v2/token"], [])


class OtherAddress(CopyTest):
    def test_the_password_goes_only_to_the_given_address(self):
        external = self.stack.enter_context(Harbor())
        self.harbor.version = "v2.13.0-1a2b3c4d"
        self.harbor.external_url = external.url
        self.add_shop()
        self.harbor.push("shop/web:1")
        self.assertEqual(self.copy()["copied_tags"], 1)
        self.assertEqual(external.requests, [])


class PullRule(CopyTest):
    def setUp(self):
        super().setUp()
        self.add_shop()
        self.vendor = self.stack.enter_context(Harbor())
        self.vendor.add_project("shop", public=True)
        self.image = self.harbor.push("shop/web:1", self.vendor.push("shop/web:1"))
        rule = {"direction": "pull", "url": self.vendor.url, "repositories": ["shop/web"], "manual": True, "delete": True}
        self.apply({"kind": "ReplicationRule", "name": "vendor", **rule})

    def replicate(self):
        self.node.run("replication", "run", "vendor")

    def test_it_deletes_its_own_copies_but_nothing_imported(self):
        self.harbor.push("shop/web:patched", artifacts.index("patched"))
        self.harbor.push("shop/web", artifacts.image("pinned"))
        self.harbor.sign("shop/web", self.image)
        self.harbor.attach("shop/web", self.image, artifacts.NOTATION)
        self.copy()
        self.vendor.push("shop/web:2", artifacts.image("later"))
        self.replicate()
        self.assertIn("2", self.node.tags("shop/web"))
        self.vendor.delete("shop/web:2")
        self.replicate()
        self.require_same_content()

    def test_it_keeps_an_imported_signature_that_the_tag_history_does_not_show(self):
        name = f"shop/web:{artifacts.signature_tag(self.image)}"
        imported = self.harbor.push(name, self.vendor.sign("shop/web", self.image))
        self.replicate()
        self.copy()
        later = self.vendor.push(name, artifacts.tagged_signature(self.image, "later"))
        self.replicate()
        merged = json.loads(self.node.get(f"/v2/shop/web/manifests/{self.digest(name)}")[1])
        self.assertCountEqual(merged["layers"], imported.fields["layers"] + later.fields["layers"])


class OldSecrets(unittest.TestCase):
    def start(self, is_enabled):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        base = SETTINGS.replace("access:\n", f"access:\n  anonymousfallback: {json.dumps(is_enabled)}\n")
        self.node = Node(stack, base=base)
        projects = [{"kind": "Project", "name": it, "visibility": it} for it in ("public", "private")]
        self.node.run("apply", "-f", "-", stdin=json.dumps(projects))
        for project in ("public", "private"):
            self.assertEqual(self.node.push(f"{project}/app:1", artifacts.image(project)), 201)

    def ask(self, path, method="GET", headers=None):
        return self.node.ask(method, path, ["*/*"], headers or basic("robot+gone", "old-secret"))

    def test_they_are_refused_by_default(self):
        self.start(is_enabled=False)
        for path in ("/v2/public/app/manifests/1", "/v2/token?scope=repository:public/app:pull"):
            self.assertEqual(self.ask(path)[0], 401, path)

    def test_the_fallback_covers_only_public_pulls(self):
        self.start(is_enabled=True)
        public = "/v2/token?scope=repository:public/app:pull"
        token = {"Authorization": "Bearer " + json.loads(self.ask(public)[2])["token"]}
        statuses = [self.ask(f"/v2/{it}/app/manifests/1", headers=token)[0] for it in ("public", "private")]
        self.assertEqual(statuses, [200, 401])
        for method, path in [
            ("GET", "/v2/"),
            ("GET", "/v2/token"),
            ("GET", "/v2/_catalog"),
            ("GET", "/v2/private/app/manifests/1"),
            ("GET", "/v2/token?scope=repository:private/app:pull"),
            ("GET", f"{public},push"),
            ("GET", f"{public}&scope=repository:private/app:pull"),
            ("GET", "/api/v1/tags?repository=public/app"),
            ("POST", "/v2/public/app/blobs/uploads/"),
        ]:
            self.assertIn(self.ask(path, method)[0], (401, 429), path)

    def test_failures_count_as_guesses_and_public_pulls_continue(self):
        self.start(is_enabled=True)
        for number in range(40):
            self.assertEqual(self.ask("/v2/public/app/manifests/1", headers=basic(USER, f"{PASSWORD}{number}"))[0], 200)
        self.assertEqual(self.ask("/v2/", headers=basic(USER, "another"))[0], 429)
