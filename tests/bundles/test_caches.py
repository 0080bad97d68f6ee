"""Bundles at a site that is a pull-through cache of the other."""

import contextlib
import json

import credentials
from case import CONTENTS, INCOMPLETE, BundleCase, reasons, statuses
from sites import ADMIN, Site


class Caches(BundleCase):
    def sites(self) -> tuple[Site, Site]:
        self.upstream = self.stack.enter_context(contextlib.ExitStack())
        sender = self.upstream.enter_context(Site(self.directory / "sender"))
        upstream = {
            "prefix": "hq",
            "remoteurl": f"https://{sender.address}",
            "ca": str(credentials.certificate(sender.home)),
            "username": ADMIN,
            "password": credentials.PASSWORD,
        }
        settings = f"proxy: {json.dumps({'upstreams': [upstream]})}\n"
        return sender, self.stack.enter_context(Site(self.directory / "receiver", settings))

    def test_only_what_the_cache_has_stored_is_listed_and_selected(self) -> None:
        digests = {name: self.push(name) for name in ("app:v1", "app:v2", "app:v3")}
        cached = f"hq/{self.app}"
        self.assertEqual(self.receiver.pull(cached, "v1")[0], 200)

        inventory = self.receiver.run("bundle", "inventory").stdout
        self.assertNotIn("sha256:", inventory)
        (self.directory / "inventory").write_text(inventory)
        self.create("increment", "--without=inventory")
        self.load("increment")
        self.assert_received(digests)

        report = self.receiver.json("bundle", "create", "hq/**", f"{cached}:v2", "-o", "onward")
        self.assertEqual(statuses(report), {f"{cached}:v1": "included", f"{cached}:v2": "included"})
        entries = json.loads((self.directory / "onward" / CONTENTS).read_text())["entries"]
        self.assertEqual([it.get("push_time_unix_ms") for it in entries], [None, None])

        self.assertEqual(self.receiver.pull(cached, "v3")[0], 200)
        self.upstream.close()
        report = self.receiver.json("bundle", "create", "hq/**", "-o", "offline", status=INCOMPLETE)
        self.assertEqual(list(reasons(report)), [f"{cached}:v3"])
        self.assertIn("upstream", reasons(report)[f"{cached}:v3"])
