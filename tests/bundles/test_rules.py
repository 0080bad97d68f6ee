"""A bundle is pulled and pushed by its caller, so every rule applies."""

import json
import re
from urllib.parse import urlsplit

import content
import layouts
from case import INCOMPLETE, REFUSED, BundleCase, reasons, slow
from credentials import basic
from kit.nodes import NOBODY
from sites import ADMIN, MEMBER, RUNTIME


class Permissions(BundleCase):
    @slow
    def test_a_login_is_required(self) -> None:
        self.push("app:1")
        self.create("bundle")
        for command in (("inventory",), ("create", self.app, "-o", "other"), ("import", "bundle")):
            with self.subTest(command[0]), self.writing_nothing():
                result = self.receiver.run("bundle", *command, user=NOBODY, status=REFUSED)
                self.assertIn("roadstead login", result.stderr)

    def test_logout_ends_the_registry_tokens_of_the_session(self) -> None:
        site, tokens = self.receiver, []
        self.push("shared:1", site=site)
        self.addCleanup(site.log_in, MEMBER)

        def status(authorization: str) -> int:
            return site.ask("GET", f"/v2/{self.project}/shared/tags/list", headers={"Authorization": authorization})[0]

        challenge = site.ask("GET", "/v2/", headers={"Authorization": "Bearer none"})[1]["WWW-Authenticate"]
        realm = urlsplit(re.search(r'realm="([^"]+)"', challenge)[1])
        path = f"{realm.path}?scope=repository:{self.project}/shared:pull"
        for user in (ADMIN, MEMBER):
            session = re.search(r'"Bearer ([^"]+)"', (site.home / f"{user}.json").read_text())[1]
            issued = site.ask("GET", path, headers={"Authorization": basic("token", session)})[2]
            tokens.append(f"Bearer {json.loads(issued)['token']}")
        self.assertEqual([status(it) for it in tokens], [200, 200])
        site.run("logout", user=MEMBER)
        self.assertEqual([status(it) for it in tokens], [200, 401])

    def test_a_member_imports_only_where_it_may_push(self) -> None:
        images = {name: self.push(name) for name in ("open:1", "shared:1", "secret:1")}
        self.create("bundle")
        expected = {"open:1": "imported", "shared:1": "failed", "secret:1": "failed"}
        with self.writing_nothing():
            self.assert_statuses(self.load("bundle", "--dry-run", user=MEMBER, status=INCOMPLETE), expected)
        self.assert_statuses(self.load("bundle", user=MEMBER, status=INCOMPLETE), expected)
        self.assert_received({"open:1": images["open:1"]})
        for repository in ("shared", "secret"):
            self.assert_absent(repository, "1", images[f"{repository}:1"])
        pushes = self.receiver.json("audit", "list", "--repository", self.everything)
        self.assertIn(f'"{MEMBER}"', content.to_json(pushes).decode())

    def test_a_member_reads_only_what_it_may_pull(self) -> None:
        secret = self.layer()
        self.push("shared:1")
        self.push("secret:1", self.image(secret))
        self.assert_statuses(self.create("bundle", user=MEMBER), {"shared:1": "included"})
        arguments = ("bundle", "create", f"{self.project}/shared", f"{self.project}/secret", "-o", "named")
        report = self.sender.json(*arguments, user=MEMBER, status=INCOMPLETE)
        self.assert_statuses(report, {"shared:1": "included", "secret": "failed"})
        inventory = self.sender.run("bundle", "inventory", user=MEMBER).stdout
        self.assertIn(f"{self.project}/shared", inventory)
        for hidden in (f"{self.project}/secret", content.sha256(secret.data)):
            self.assertNotIn(hidden, inventory)

    def test_an_increment_gives_no_access_to_the_blobs_of_others(self) -> None:
        secret = self.layer()
        self.push("secret:1", self.image(secret), self.receiver)
        self.push("open:1", self.image(secret))
        self.create("bundle", "--without", self.inventory())
        self.assert_statuses(self.load("bundle", user=MEMBER, status=INCOMPLETE), {"open:1": "failed"})
        self.assertEqual(self.receiver.get(f"/v2/{self.project}/open/blobs/{content.sha256(secret.data)}")[0], 404)

    @slow
    def test_robots_create_and_import(self) -> None:
        """A robot that has only grants cannot log in to the admin API."""
        digest, account = self.push("app:1"), {}
        for site, action in ((self.sender, "pull"), (self.receiver, "push")):
            secret = self.directory / action
            secret.write_text(
                site.json("robot", "create", self.project, f"--grant={self.everything}:{action}")["secret"]
            )
            login = (f"--registry-user=robot+{self.project}", f"--registry-password-file={secret}")
            account[action] = (f"--registry=https://{site.address}", *login)
        self.create("bundle", *account["pull"], user=NOBODY)
        self.load("bundle", *account["push"], user=NOBODY)
        self.assert_received({"app:1": digest})


class Policies(BundleCase):
    def test_an_immutable_tag_stays(self) -> None:
        before = self.push("app:v1", site=self.receiver)
        self.apply(self.receiver, immutability=[{"repositories": [self.everything], "tags": ["v*"]}])
        self.push("app:v1")
        new = self.push("app:v2")
        self.create("bundle")
        for options, other in ((["--dry-run"], "imported"), ([], "imported"), (["--force"], "unchanged")):
            report = self.load("bundle", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:v1": "failed", "app:v2": other})
            self.assertIn("immutable", reasons(report)[f"{self.app}:v1"])
        self.assert_received({"app:v1": before, "app:v2": new})

    @slow
    def test_a_quota_limits_uploads_and_mounts(self) -> None:
        present = self.layer(100_000)
        self.push("base:1", self.image(present), self.receiver)
        self.apply(self.receiver, quotas=[{"prefix": self.app, "size": "90KiB"}])
        self.push("app:mounted", self.image(present))
        self.push("app:uploaded", self.image(self.layer(100_000)))
        other = self.push("other:1")
        self.create("bundle", "--without", self.inventory())
        report = self.load("bundle", status=INCOMPLETE)
        self.assert_statuses(report, {"app:mounted": "failed", "app:uploaded": "failed", "other:1": "imported"})
        for reason in reasons(report).values():
            self.assertIn("quota", reason)
        self.assert_absent("app", "mounted", "uploaded")
        self.assert_received({"other:1": other})

    def test_the_newest_images_get_the_space_of_a_quota(self) -> None:
        names = [f"{('app', 'api')[it % 2]}:{it}" for it in range(6)]
        for name in names:
            self.push(name, self.image(self.layer(30_000)))
        self.create("bundle")
        self.apply(self.receiver, quotas=[{"prefix": self.project, "size": "100KiB"}])
        for options, status in ((["--dry-run"], "imported"), ([], "imported"), ([], "unchanged")):
            report = self.load("bundle", *options, status=INCOMPLETE)
            self.assert_statuses(report, dict.fromkeys(names[:3], "failed") | dict.fromkeys(names[3:], status))
            self.assertTrue(all("quota exceeded" in it for it in reasons(report).values()), report)

    def test_the_block_list_of_the_receiver(self) -> None:
        layer, present = self.layer(), self.layer()
        self.push("base:1", self.image(present), self.receiver)
        before = self.push("app:manifest", site=self.receiver)
        self.push("app:layer", self.image(layer))
        self.push("app:mounted", self.image(present))
        blocked = [self.push("app:manifest"), content.sha256(layer.data), content.sha256(present.data)]
        fine = self.push("app:fine")
        self.create("bundle", "--without", self.inventory())
        self.apply(self.receiver, blocklist=[{"digest": digest, "reason": "withdrawn"} for digest in blocked])
        for options in (["--dry-run"], [], []):
            failed = reasons(self.load("bundle", *options, status=INCOMPLETE))
            self.assertEqual(sorted(failed), [f"{self.app}:{tag}" for tag in ("layer", "manifest", "mounted")])
            for reason in failed.values():
                self.assertIn("withdrawn", reason)
        self.assert_received({"app:fine": fine, "app:manifest": before})
        self.assert_absent("app", "layer", "mounted", blocked[0])

    def test_a_bundle_replaces_a_blocked_image(self) -> None:
        blocked = [self.push("app:1", site=self.receiver)]
        fixed = self.push("app:1")
        self.push("app:newer")
        blocked.append(self.push("app:newer", site=self.receiver))
        self.apply(self.receiver, blocklist=[{"digest": digest, "reason": "withdrawn"} for digest in blocked])
        self.create("bundle")
        for options in (["--dry-run"], []):
            self.assert_statuses(self.load("bundle", *options), {"app:1": "imported", "app:newer": "kept"})
        self.assert_received({"app:1": fixed})
        # Only a pusher's `HEAD` is exempt, and only a pusher gets answers from the gate.
        path, agent = f"/v2/{self.app}/manifests/{blocked[1]}", {"User-Agent": "roadstead-bundle"}
        self.assertEqual(self.receiver.ask("GET", path, headers=agent)[0], 403)
        with self.receiver.acting_as(RUNTIME):
            self.assertEqual(self.receiver.ask("HEAD", path, headers={**agent, "Roadstead-Gate": "blocked"})[0], 403)

    def signed_releases(self) -> dict[str, str]:
        """Writes a bundle for a receiver that requires signatures, which only two of its images have."""
        self.require_signatures(self.receiver)
        self.stage.run("cosign", "generate-key-pair", "--output-key-prefix=stranger")
        digests = {"unsigned": self.push("app:unsigned")}
        for tag, form, key in (("tag", "tag", "cosign"), ("bundle", "bundle", "cosign"), ("foreign", "tag", "stranger")):
            digests[tag] = self.push(f"app:{tag}", self.index())
            self.cosign("sign", f"{self.sender.address}/{self.app}@{digests[tag]}", form, key=key)
        self.create("bundle")
        return digests

    def test_every_run_says_that_the_gate_refuses_an_image(self) -> None:
        self.signed_releases()
        for options in (["--dry-run"], [], []):
            result = self.receiver.run("bundle", "import", "bundle", *options)
            self.assertRegex(result.stdout, r"app:unsigned .*; pull refused: .*no signature was found")
            self.assertRegex(result.stdout, r"app:foreign .*; pull refused: .*not made with a trusted key")
            self.assertIn("the registry's pull gate refuses 2 images", result.stderr)

    def test_require_pullable_leaves_a_working_tag(self) -> None:
        before = self.push("app:foreign", site=self.receiver)
        digests = self.signed_releases()
        self.cosign("sign", f"{self.receiver.address}/{self.app}@{before}", "tag")
        for options, status in ((["--dry-run"], "imported"), ([], "imported"), ([], "unchanged")):
            report = self.load("bundle", "--require-pullable", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:unsigned": "failed", "app:foreign": "failed", "app:tag": status, "app:bundle": status})
        self.assert_received({"app:foreign": before, "app:tag": digests["tag"]})
        self.assert_absent("app", "unsigned")

    def test_refused_images_leave_the_space_of_a_quota_to_the_others(self) -> None:
        self.require_signatures(self.receiver, quotas=[{"prefix": self.app, "size": "150KiB"}])
        signed = self.push("app:signed", self.image(self.layer(100_000)))
        self.cosign("sign", f"{self.sender.address}/{self.app}@{signed}", "tag")
        self.push("app:newer", self.image(self.layer(100_000)))
        self.create("bundle")
        report = self.load("bundle", "--require-pullable", status=INCOMPLETE)
        self.assert_statuses(report, {"app:signed": "imported", "app:newer": "failed"})

    def test_a_pending_scan_stops_only_a_tag_that_would_move(self) -> None:
        before = self.push("app:stable", site=self.receiver)
        digests = {name: self.push(name) for name in ("app:1", "app:stable")}
        self.create("bundle")
        self.apply(self.receiver, vulnerabilities=[{"repositories": [self.everything], "deny": "high"}])
        for options, status in ((["--dry-run"], "imported"), ([], "imported"), ([], "unchanged")):
            report = self.load("bundle", "--require-pullable", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:1": status, "app:stable": "failed"})
            self.assertRegex(report["images"][0]["pull"], "^waiting: ")
            self.assertIn("run the import again", reasons(report)[f"{self.app}:stable"])
        self.receiver.apply()
        self.assert_received({"app:stable": before})
        self.assertEqual(self.load("bundle", "--require-pullable")["uploaded_blobs"], 0)
        self.assert_received(digests)

    def test_a_tag_waits_for_its_scan_even_if_unscanned_images_are_served(self) -> None:
        before = self.push("app:stable", site=self.receiver)
        digests = {name: self.push(name) for name in ("app:1", "app:stable")}
        self.create("bundle")
        self.apply(self.receiver, vulnerabilities=[{"repositories": [self.everything], "deny": "high", "unscanned": "allow"}])
        for options in (["--dry-run"], []):
            report = self.load("bundle", "--require-pullable", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:1": "imported", "app:stable": "failed"})
        self.assert_received({"app:stable": before})
        self.load("bundle")
        self.assert_received(digests)

    def test_an_unscanned_tag_displaces_no_other(self) -> None:
        self.push("app:0", site=self.receiver)
        digests = {name: self.push(name) for name in ("app:1", "app:2", "app:3", "other:1")}
        self.create("bundle")
        retention = [{"repositories": [self.everything], "keep": {"last": 2}}]
        self.apply(self.receiver, retention=retention, vulnerabilities=[{"repositories": [self.everything], "deny": "high"}])
        for options in (["--dry-run"], []):
            report = self.load("bundle", "--require-pullable", *options, status=INCOMPLETE)
            self.assert_statuses(report, {"app:1": "expired", "app:2": "failed", "app:3": "failed", "other:1": "imported"})
        refused = [{"digest": digests[name], "reason": "vulnerable"} for name in ("app:2", "app:3")]
        self.receiver.apply(retention=retention, blocklist=refused)
        self.load("bundle", "--require-pullable", status=INCOMPLETE)
        self.assertEqual(set(self.receiver.tags(self.app)), {"0", "1"})

    def test_digest_tags_need_no_signature_of_their_own(self) -> None:
        self.require_signatures(self.receiver)
        platform = self.image()
        index = self.layout.index([platform])
        self.cosign("sign", f"{self.sender.address}/{self.app}@{self.push('app:1', index)}", "tag")
        referrers = self.layout.index([self.referrer(index, "application/spdx+json", {})])
        for subject, image in ((platform, platform), (index, referrers)):
            self.push(f"app:{subject['digest'].replace(':', '-')}", image)
        self.create("bundle")
        for options in (["--dry-run"], []):
            report = self.load("bundle", "--require-pullable", *options)
            self.assertEqual([row["status"] for row in report["images"]], ["imported"] * 3)

    @slow
    def test_a_refused_attachment_is_named(self) -> None:
        self.require_signatures(self.sender)
        image = f"{self.sender.address}/{self.app}@{self.push('app:1')}"
        self.cosign("sign", image, "tag")
        (self.directory / "notes.txt").write_text("Released on Monday\n")
        self.stage.run("oras", "attach", "--artifact-type=application/vnd.example.notes", image, "notes.txt:text/plain")
        listed = self.sender.get(f"/v2/{self.app}/referrers/{image.partition('@')[2]}")[1]
        (notes,) = [it["digest"] for it in json.loads(listed)["manifests"]]
        copy = ("image", "copy", f"{self.app}:1", f"{self.project}/copy")
        bundled = reasons(self.create("refused", status=INCOMPLETE))[f"{self.app}:1"]
        for message in (bundled, self.sender.run(*copy, status=REFUSED).stderr):
            for words in ("an attachment (application/vnd.example.notes)", notes, "sign it"):
                self.assertIn(words, message)
        self.cosign("sign", f"{self.sender.address}/{self.app}@{notes}", "tag")
        self.assert_statuses(self.create("bundle"), {"app:1": "included"})
        self.sender.run(*copy)

    def test_a_pusher_cannot_copy_what_it_may_only_read_back(self) -> None:
        self.require_signatures(self.sender)
        self.push("app:1")
        self.assertIsNotNone(self.sender.manifest(self.app, "1"))
        self.assertIn("valid signature", reasons(self.create("bundle", status=INCOMPLETE))[f"{self.app}:1"])
        copied = self.sender.run("image", "copy", f"{self.app}:1", f"{self.project}/copy", status=REFUSED)
        self.assertIn("valid signature", copied.stderr)

    @slow
    def test_the_gate_of_the_sender(self) -> None:
        layer = self.layer()
        self.push("app:blocked", self.index(layer))
        self.push("app:fine")
        self.apply(self.sender, blocklist=[{"digest": content.sha256(layer.data), "reason": "withdrawn"}])
        report = self.create("bundle", status=INCOMPLETE)
        self.assert_statuses(report, {"app:blocked": "failed", "app:fine": "included"})
        self.assertIn("withdrawn", reasons(report)[f"{self.app}:blocked"])
        self.assertNotIn(content.sha256(layer.data), layouts.blobs(self.directory / "bundle"))

    @slow
    def test_an_old_push_time_does_not_shorten_the_minimum_age(self) -> None:
        image = self.image()
        body = self.layout.path(self.push("app", image)).read_bytes()
        headers = {"Content-Type": content.MANIFEST, "Roadstead-Tag-Time": "1600000000000"}
        self.assertEqual(self.sender.ask("PUT", f"/v2/{self.app}/manifests/1", headers=headers, body=body)[0], 201)
        self.apply(self.receiver, minimumage=[{"repositories": [self.everything], "age": "72h"}])
        self.create("bundle")
        self.load("bundle")
        self.assertEqual(self.receiver.push_times(self.app), {"1": 1600000000000})
        self.assertEqual(self.receiver.pull(self.app, "1")[0], 403)

    @slow
    def test_a_scan_report_in_a_bundle_is_no_verdict(self) -> None:
        image = self.image()
        clean = {"SchemaVersion": 2, "ArtifactType": "container_image", "Results": []}
        kind = "application/vnd.aquasec.trivy.report+json"
        reports = [self.referrer(image, kind, clean, annotations=it) for it in ({"io.roadstead.scan": "true"}, {})]
        entries = [layouts.named(image, {layouts.REF_NAME: f"{self.app}:1"}), *reports]
        layouts.write_index(self.layout.folder, entries)
        self.apply(self.receiver, vulnerabilities=[{"repositories": [self.everything], "deny": "high"}])
        report = self.load("source")
        self.assert_statuses(report, {"app:1": "imported"})
        self.assertRegex(report["images"][0]["pull"], "^waiting: ")
        status, body = self.receiver.pull(self.app, "1")
        self.assertEqual(status, 429, body)
        self.assert_absent("app", reports[0]["digest"])
