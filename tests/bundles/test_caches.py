"""Bundles at a site that is a pull-through cache of the other."""

import contextlib
import json

import credentials
from case import CONTENTS, INCOMPLETE, BundleCase, reasons, shared_site, statuses
from sites import ADMIN, Site


class MirrorNames(BundleCase):
    def test_each_tag_is_served_from_the_first_name_that_has_it(self) -> None:
        plain = f"library/{self.project}"
        short, full = f"docker.io/{self.project}", f"docker.io/{plain}"
        for repository, tag in ((short, "1"), (full, "2"), (full, "3")):
            self.sender.push(self.layout, self.image(), repository, tag)
        self.receiver.push(self.layout, self.image(), plain, "3")
        self.sender.run("bundle", "create", short, full, "-o", "bundle")
        for options in (["--dry-run"], []):
            report = self.load("bundle", "--require-pullable", *options, status=INCOMPLETE)
            self.assertEqual(list(reasons(report)), [f"{full}:3"])
        self.assertRegex(self.receiver.run("bundle", "import", "bundle").stdout, f"pull shadowed: .* from {plain}:3")
        self.assertEqual(self.receiver.ask("DELETE", f"/v2/{plain}/manifests/3")[0], 202)
        self.assertEqual([self.receiver.pull(plain, f"{tag}?ns=docker.io")[0] for tag in "1234"], [200, 200, 200, 404])


class Caches(BundleCase):
    def sites(self) -> tuple[Site, Site]:
        self.upstream = self.stack.enter_context(contextlib.ExitStack())
        sender = self.upstream.enter_context(Site(self.directory / "sender"))
        upstream = {
            "prefix": "hq.test",
            "remoteurl": f"https://{sender.address}",
            "ca": str(credentials.certificate(sender.home)),
            "username": ADMIN,
            "password": credentials.PASSWORD,
        }
        settings = f"proxy: {json.dumps({'upstreams': [upstream]})}\n"
        return sender, self.stack.enter_context(Site(self.directory / "receiver", settings))

    def test_only_what_the_cache_has_stored_is_listed_and_selected(self) -> None:
        digests = {name: self.push(name) for name in ("app:v1", "app:v2", "app:v3")}
        cached = f"hq.test/{self.app}"
        self.assertEqual(self.receiver.pull(cached, "v1")[0], 200)

        inventory = self.receiver.run("bundle", "inventory").stdout
        self.assertNotIn("sha256:", inventory)
        (self.directory / "inventory").write_text(inventory)
        self.create("increment", "--without=inventory")
        self.load("increment")
        self.assert_received(digests)

        report = self.receiver.json("bundle", "create", "hq.test/**", f"{cached}:v2", "-o", "onward")
        self.assertEqual(statuses(report), {f"{cached}:v1": "included", f"{cached}:v2": "included"})
        entries = json.loads((self.directory / "onward" / CONTENTS).read_text())["entries"]
        self.assertEqual([it.get("push_time_unix_ms") for it in entries], [None, None])

        self.assertEqual(self.receiver.pull(cached, "v3")[0], 200)
        self.upstream.close()
        report = self.receiver.json("bundle", "create", "hq.test/**", "-o", "offline", status=INCOMPLETE)
        self.assertEqual(list(reasons(report)), [f"{cached}:v3"])
        self.assertIn("upstream", reasons(report)[f"{cached}:v3"])
        output = self.receiver.run("bundle", "create", f"{cached}:v1", "-o", "stale").stdout
        self.assertRegex(output, "(?s)included, but its tag may be stale.*1 tag may be stale")

    def test_a_node_pulls_a_cached_image_through_the_receiver_as_its_mirror(self) -> None:
        digest, cached = self.push("app:v1", self.index()), f"hq.test/{self.app}"
        self.receiver.run("bundle", "create", f"{cached}:v1", "-o", "onward")
        site = shared_site("receiver")
        site.directory = self.directory
        site.run("bundle", "import", "onward")
        site.push(self.layout, self.image(), self.app, "saved")
        config = site.manifest(cached, site.manifest(cached, "v1").json()["manifests"][0]["digest"]).json()["config"]
        for path in ("manifests/v1", f"manifests/{digest}", f"blobs/{config['digest']}"):
            found = [site.ask("GET", f"/v2/{self.app}/{path}?ns={it}", ["*/*"])[0] for it in ("hq.test", "other.test")]
            self.assertEqual(found, [200, 404], path)

    def test_a_cached_tag_replaces_only_another_cached_one(self) -> None:
        cached, site = f"hq.test/{self.app}", shared_site("receiver")
        site.directory = self.directory
        hotfix = self.image()
        site.push(self.layout, hotfix, cached, "fixed")
        for week in ("first", "second"):
            digests = {tag: self.push(f"app:{tag}") for tag in ("fixed", "plain")}
            self.receiver.run("bundle", "create", *(f"{cached}:{it}" for it in digests), "-o", week)
            report = site.json("bundle", "import", week)
            self.assertEqual(statuses(report), {f"{cached}:fixed": "kept", f"{cached}:plain": "imported"})
        self.assertEqual(statuses(site.json("bundle", "import", "first"))[f"{cached}:plain"], "kept")
        self.assertEqual(site.manifest(cached, "fixed").digest, hotfix["digest"])
