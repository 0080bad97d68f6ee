"""`roadstead import harbor --check`."""

import artifacts
from content import to_json
from copying import PROBLEMS, CopyTest, names
from kit.waiting import until
from messages import Refusal, json_response
from mock_harbor import Harbor
from repositories import days_ago
from state import ADMIN, ADMIN_PASSWORD


class Check(CopyTest):
    def test_every_difference_fails_until_it_is_copied(self):
        self.add_shop()
        self.harbor.push("shop/web:moved")
        index = self.harbor.push("shop/web:signed", artifacts.index("signed"))
        expired = self.harbor.push("shop/web")
        self.assertEqual([it["kind"] for it in self.check(PROBLEMS)["problems"]], ["missing"] * 3)
        self.assertIsNone(self.node.tags("shop/web"))
        self.copy()
        verdict = "Compared 2 tags and 1 untagged image in 1 repository.\nEach has the same digest here, and is complete.\n"
        self.assertIn(verdict + "Not examined: settings", self.run_import("--check").stdout)

        self.harbor.push("shop/web:moved")
        self.harbor.push("shop/web:new")
        signature = self.harbor.attach("shop/web", index.children[1], artifacts.COSIGN_BUNDLE)
        self.assertEqual(self.node.ask("DELETE", f"/v2/shop/web/manifests/{expired.digest}")[0], 202)
        problems = self.check(PROBLEMS)["problems"]
        missing = [("missing", "shop/web:new"), ("missing", f"shop/web@{expired.digest}")]
        self.assertEqual(names(problems), [*missing, ("incomplete", "shop/web:signed"), ("different", "shop/web:moved")])
        self.assertEqual(problems[2]["detail"], f"manifest {signature.digest} is absent")
        self.copy()
        self.check()

    def test_lost_and_damaged_blobs_fail_and_the_next_copy_repairs_them(self):
        self.add_shop()
        lost = self.harbor.push("shop/web:lost", artifacts.index("lost")).children[1]
        short, flipped = (self.harbor.push(f"shop/web:{it}") for it in ("short", "flipped"))
        self.copy()
        files = [self.stored_file(it.blobs[it.layers[0]]) for it in (lost, short, flipped)]
        files[0].unlink()
        files[1].write_bytes(b"short")
        problems = self.check(PROBLEMS)["problems"]
        self.assertEqual(names(problems), [("incomplete", "shop/web:lost"), ("incomplete", "shop/web:short")])
        self.assertEqual(problems[0]["detail"], f"blob {lost.layers[0]} is damaged")

        files[2].write_bytes(files[2].read_bytes()[::-1])
        self.node.run("verify", "--hash", status=PROBLEMS)
        self.assertIn(("incomplete", "shop/web:flipped"), names(self.check(PROBLEMS)["problems"]))
        self.copy()
        self.check()
        self.require_same_content()

    def test_neither_gate_applies_and_nothing_counts_as_pulled(self):
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        self.copy()
        self.harbor.projects["shop"].metadata["enable_content_trust_cosign"] = "true"
        self.apply({"kind": "Policy", "blocklist": [{"digest": image.digest, "repositories": ["**"]}]})
        self.assertEqual(self.node.get("/v2/shop/web/manifests/1")[0], 403)
        start, mark = len(self.harbor.requests), self.node.mark()
        self.check()
        self.assertEqual([it.path for it in self.harbor.requests[start:] if "/manifests/" in it.path], [])
        self.assertEqual([it for it in self.node.requests(mark) if "/manifests/" in it.target], [])
        self.assertIsNone(self.tags("shop/web")["1"]["pulled_at_unix_ms"])

    def test_what_could_not_be_compared_is_not_complete(self):
        self.add_shop()
        self.harbor.push("shop/web:1")
        self.copy()
        self.harbor.add_project("later")
        self.harbor.push("later/app:1")
        self.harbor.faults.outage(pattern="/web/artifacts", status=403)
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("no_project", "later"), ("failed", "shop/web")])
        self.harbor.faults.outage(pattern="/projects/shop/repositories[?]", status=403)
        self.assertIn("403", self.check(1)["error"])

    def test_an_excluded_project_is_neither_checked_nor_pruned(self):
        self.harbor.add_project("broken")
        self.add_shop()
        self.harbor.push("broken/app:1")
        self.copy()
        self.harbor.delete("broken/app")
        self.harbor.push("broken/other:1")
        for step in (["--check"], ["--images", "--prune"]):
            report = self._report(step[0], 0, *step[1:], "--exclude=broken")
            self.assertEqual(names(report["notes"]), [("excluded", "broken")])
        self.assertEqual((self.node.tags("broken/app"), self.node.tags("broken/other")), (["1"], None))
        self.assertIn("no project borken", self.run_import("--check", "--exclude=borken", status=2).stderr)

    def test_charts_in_chartmuseum_fail_until_they_are_acknowledged(self):
        self.harbor.version = "v2.5.0-1a2b3c4d"
        self.harbor.add_project("shop").charts["web"] = 42
        self.apply_access()
        self.assertIn("shop/web (42 versions)", (self.node.directory / "plan1/report.txt").read_text())
        self.assertEqual(names(self.copy()["notes"]), [("charts_not_copied", "shop/web (42 versions)")])
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("charts", "shop/web (42 versions)")])
        self._report("--check", 0, "--without-chartmuseum")
        self.harbor.faults.outage(pattern="/chartrepo/", status=403)
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("charts", "shop")])

    def test_a_proxy_cache_that_cannot_fill_again_fails(self):
        upstream = self.harbor.add_registry("site", "http://127.0.0.1:9")
        self.harbor.add_project("early", proxy="site")
        self.apply_access()
        self.harbor.add_project("late", proxy="site")
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("no_upstream", "late")])
        self.apply({"kind": "Upstream", "name": "late", "namespaces": [], "remoteurl": "http://127.0.0.1:9"})
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("name_in_use", "late")])
        upstream["status"] = "unhealthy"
        report = self._report("--check", PROBLEMS, "--exclude=late")
        self.assertEqual(names(report["problems"]), [("only_copies", "early")])

    def test_cached_images_that_the_upstream_does_not_offer_fail(self):
        upstream = self.stack.enter_context(Harbor())
        upstream.add_project("private")
        self.harbor.add_registry("site", upstream.url, username=ADMIN)
        self.harbor.add_project("cache", proxy="site", proxy_cache_local_on_not_found="true")
        self.harbor.push("cache/private/app:1", upstream.push("private/app:1"))
        only_copy = self.harbor.push("cache/private/app:gone")
        pinned = upstream.push("private/app", artifacts.index("pinned"))
        self.harbor.push("cache/private/app", pinned)
        self.apply_access()
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("only_copies", "cache/private/app")])
        reminder = "upstream cache: username admin"
        self.assertIn(reminder, self.run_import("--plan", "without", "--output=json").stdout)

        self.apply({**self.node.json("get", "upstream", "cache"), "username": ADMIN, "password": ADMIN_PASSWORD})
        self.assertNotIn(reminder, self.run_import("--plan", "with", "--output=json").stdout)
        until("the upstream has the password", lambda: self.node.tags("cache/private/app"))
        problems = self.check(PROBLEMS)["problems"]
        self.assertEqual(names(problems), [("only_copies", "cache/private/app:gone")])
        self.assertIn(only_copy.digest, problems[0]["detail"])
        gone = "--exclude=cache/private/app:gone"
        self._report("--check", 0, gone)
        self.assertEqual({it.method for it in upstream.requests if "/manifests/" in it.path}, {"HEAD"})

        # What the cache here has stored says nothing about the upstream.
        for reference in ("1", pinned.digest):
            self.node.check_whole("cache/private/app", reference)
        image = f"cache/private/app@{pinned.digest}"
        upstream.faults.outage(pattern=pinned.digest, status=404)
        self.assertIn(("proxy_cache", image), names(self._report("--check", 0, gone)["notes"]))
        upstream.delete(f"private/app@{pinned.digest}")
        self.assertEqual(names(self._report("--check", PROBLEMS, gone)["problems"]), [("only_copies", image)])
        self._report("--check", 0, gone, f"--exclude={image}")
        upstream.faults.outage(pattern="/tags/list", status=404)
        report = self._report("--check", PROBLEMS, gone, f"--exclude={image}")
        self.assertEqual(names(report["problems"]), [("only_copies", "cache/private/app")])

    def test_an_image_arrives_without_its_excluded_attachments(self):
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        self.harbor.sign("shop/web", image)
        sbom = self.harbor.attach("shop/web", image)
        self.harbor.sign("shop/web", sbom)
        attestation = f"shop/web:{artifacts.signature_tag(image, 'att')}"
        for lost in (sbom, self.harbor.push(attestation)):
            del self.harbor.repository("shop/web").blobs[lost.layers[0]]
        excluded = (f"--exclude=shop/web@{sbom.digest}", f"--exclude={attestation}")
        self._report("--images", 0, "--prune", *excluded)
        self._report("--check", 0, *excluded)
        self.assertEqual(self.node.tags("shop/web"), ["1", artifacts.signature_tag(image)])
        self.check(PROBLEMS)

    def test_a_copy_names_retention_as_the_cause_of_a_missing_tag(self):
        self.add_shop()
        self.harbor.push("shop/web:old", pushed=days_ago(2))
        self.harbor.push("shop/web:new", pushed=days_ago(1))
        self.copy()

        def has_expired():
            self.node.run("retention", "run")
            return "old" not in (self.node.tags("shop/web") or [])

        for remedy in ([{"repositories": ["**"], "keep": {"pushedwithin": "1h"}}], []):
            self.node.apply(retention=[{"repositories": ["**"], "keep": {"pushedwithin": "1s"}}])
            until("retention removes the tag", has_expired)
            self.assertIn("retention here has removed", self.copy(PROBLEMS)["problems"][0]["detail"])
            self.node.apply(retention=remedy)
            self.copy()

    def test_a_deleted_tag_that_is_in_use_is_only_a_note(self):
        self.add_shop()
        self.harbor.push("shop/web:old")
        self.copy()
        (self.node.directory / "running").write_text("harbor.example.com/shop/web:old\n")
        self.node.run("in-use", "report", "--source", "production", "running")
        self.harbor.delete("shop/web:old")
        self.assertEqual(names(self.check()["notes"]), [("only_here", "shop/web:old")])

    def test_an_image_that_harbor_has_lost_can_be_excluded_alone(self):
        self.add_shop()
        lost = self.harbor.push("shop/web:lost")
        self.harbor.sign("shop/web", lost)
        del self.harbor.repository("shop/web").blobs[lost.layers[0]]
        self.assertEqual(self.copy(PROBLEMS)["problems"], self.check(PROBLEMS)["problems"])
        self.harbor.push("shop/web:new")
        report = self._report("--check", PROBLEMS, "--exclude=shop/web:lost")
        self.assertEqual(names(report["problems"]), [("missing", "shop/web:new")])
        self._report("--images", 0, "--prune", "--exclude=shop/web:lost")
        self._report("--check", 0, f"--exclude=shop/web@{lost.digest}")
        for name in ("shop/web", "shop/web:typo"):
            self.run_import("--check", "--exclude", name, status=2)

    def test_a_page_of_only_accessories_hides_nothing_in_harbor_2_5(self):
        self.harbor.version = "v2.5.0-1a2b3c4d"
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        for number in range(101):
            self.harbor.attach("shop/web", image, f"application/vnd.example.{number}")
        untagged = self.harbor.push("shop/web")
        for self.harbor.version in ("v2.5.0-1a2b3c4d", "v2.5.6-1a2b3c4d"):
            self.assertIn(("missing", f"shop/web@{untagged.digest}"), names(self.check(PROBLEMS)["problems"]))

    def test_a_rule_that_lets_strangers_pull_after_the_copy_fails(self):
        everyone = 'rules: [{repositories: ["**"], actions: [pull], anonymous: true}, '
        self.add_shop()
        self.harbor.push("shop/web:1")
        self.copy()
        self.node.close()
        self.node.settings = self.node.settings.replace("rules: [", everyone)
        self.node.start()
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("exposed", "shop/web")])

    def test_an_anonymous_answer_does_not_hide_chartmuseum(self):
        self.harbor.version = "v2.7.4-1a2b3c4d"
        self.harbor.add_project("shop").charts["web"] = 1
        self.apply_access()
        self.harbor.faults.replace("/systeminfo$", json_response({"harbor_version": self.harbor.version}), times=1)
        self.assertEqual([it["kind"] for it in self.check(PROBLEMS)["problems"]], ["charts"])

    def test_a_404_does_not_hide_an_image(self):
        self.add_shop()
        self.harbor.push("shop/old:1")
        self.copy()
        image = self.harbor.push("shop/web:1")
        sbom, faults = self.harbor.attach("shop/web", image), self.harbor.faults
        for pattern in ("/web/artifacts", "/web/tags/list", f"/artifacts/{sbom.digest}", "/shop/repositories[?]"):
            faults.outage(pattern=pattern, status=404)
            report = self.check(PROBLEMS)
            self.assertEqual(([it["kind"] for it in report["problems"]], report["notes"]), (["failed"], []), pattern)
            faults.clear()

        faults.replace("/web/artifacts[?]", json_response([]))
        faults.replace("/web/artifacts/", Refusal(404, "artifact not found").response)
        (problem,) = self.check(PROBLEMS)["problems"]
        self.assertEqual(problem["detail"], "Harbor lists the tag 1, but not its image")

    def test_a_project_that_became_private_in_harbor_is_exposed(self):
        project = self.harbor.add_project("shop", public=True)
        self.apply_access()
        self.harbor.push("shop/web:1")
        self.copy()
        project.metadata["public"] = "false"
        for step in (self.copy, self.check):
            self.assertEqual(names(step(PROBLEMS)["problems"]), [("exposed", "shop")])
        self.apply_access()
        self.check()

    def test_signatures_that_were_added_here_pass_unless_one_of_harbors_is_absent(self):
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        name, theirs = f"shop/web:{artifacts.signature_tag(image)}", self.harbor.sign("shop/web", image)
        self.copy()
        ours = artifacts.tagged_signature(image, "ours")
        both = {**ours.fields, "layers": theirs.fields["layers"] + ours.fields["layers"]}
        self.assertEqual(self.node.push(name, artifacts.Manifest(to_json(both), ours.blobs)), 201)
        self.check()

        self.harbor.push(name, artifacts.tagged_signature(image, "later"))
        self.assertIn(("different", name), names(self.check(PROBLEMS)["problems"]))
        self.assertEqual(self.prune()["notes"], [])
        self.check()

    def test_what_harbors_gate_withholds_is_not_merely_missing(self):
        self.add_shop(enable_content_trust_cosign="true")
        self.harbor.push("shop/web:unsigned")
        self.harbor.sign("shop/web", self.harbor.push("shop/web:platforms", artifacts.index("platforms")))
        self.harbor.sign("shop/web", self.harbor.push("shop/web:signed"))
        pull_times = self.harbor.pull_times()
        withheld = [("withheld", "shop/web:platforms"), ("withheld", "shop/web:unsigned")]
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [*withheld, ("missing", "shop/web:signed")])
        self.assertEqual(self.harbor.pull_times(), pull_times)
