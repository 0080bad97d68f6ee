"""`roadstead import harbor --images`."""

import json
import re

import artifacts
from case import PASSWORD, USER, Node
from copying import PROBLEMS, CopyTest, names, unix_ms
from kit.waiting import until
from messages import json_response
from repositories import days_ago, timestamp
from seed import seed_site
from state import ADMIN


class Site(CopyTest):
    def test_a_site_arrives_whole_with_its_times_and_harbor_notices_nothing(self):
        seed_site(self.harbor)
        self.harbor.repository("shop/web").description += '\n\n`<a href="?a&lt;b">`'
        self.apply_access()
        pull_times = self.harbor.pull_times()

        report = self.copy(PROBLEMS)
        withheld = [("withheld", "payments/api:unsigned"), ("withheld", "scanned/app:unscanned")]
        self.assertEqual(names(report["problems"]), withheld)
        self.assertIn("not signed by cosign", report["problems"][0]["detail"])
        self.assertEqual(names(report["notes"]), [("proxy_cache", "dockerhub")])
        text = self.run_import("--images", status=PROBLEMS).stdout
        self.assertRegex(text, r"turn off Deployment security.*\n  payments/api:unsigned: ")
        self.assertTrue(text.endswith("Not complete: 2 problems.\n"), text)

        self.harbor.projects["payments"].metadata["enable_content_trust_cosign"] = "false"
        self.harbor.projects["scanned"].metadata["prevent_vul"] = "false"
        self.assertEqual(self.copy()["copied_tags"], 2)
        self._report("--check", 0, "--exclude=dockerhub")
        self.assertEqual(self.harbor.pull_times(), pull_times)
        self.assertEqual([it.target for it in self.harbor.requests if "dockerhub/" in it.target and "/v2/" in it.target], [])

        web, tags = self.harbor.repository("shop/web"), self.tags("shop/web")
        for name in ("v1.0", "v2.0", "latest"):
            self.assertEqual(tags[name]["pushed_at_unix_ms"], unix_ms(web.tags[name].pushed))
            self.assertEqual(tags[name]["pulled_at_unix_ms"], unix_ms(web.find(name).pulled))
        self.assertIsNone(self.tags("shop/team/tools/cli")["pr-0"]["pulled_at_unix_ms"])
        (untagged,) = self.node.json("image", "list", "shop/web", "--untagged")["images"]
        original = web.artifacts[untagged["digest"]]
        self.assertEqual(untagged["pushed_at_unix_ms"], unix_ms(original.pushed))
        self.assertEqual(untagged["pulled_at_unix_ms"], unix_ms(original.pulled))
        self.assertEqual(self.description("shop/web"), web.description)
        platform = web.find("v2.0").manifest.children[0]
        self.assertEqual(self.node.referrers("shop/web", platform.digest), [artifacts.SPDX])
        self.require_same_content()


class SecondRun(CopyTest):
    def test_an_unchanged_repository_costs_a_few_listings(self):
        self.add_shop()
        for number in range(15):
            image = self.harbor.push(f"shop/web:{number}", artifacts.index(str(number)), pulled=days_ago(1))
            self.harbor.sign("shop/web", image)
            self.harbor.attach("shop/web", image.children[0], artifacts.COSIGN_BUNDLE)
        self.assertEqual(self.copy()["copied_tags"], 30)

        start, mark = len(self.harbor.requests), self.node.mark()
        report = self.copy()
        self.assertEqual((report["tags"], report["copied_tags"], report["copied_manifests"]), (30, 0, 0))
        asked = [it.path for it in self.harbor.requests[start:] if re.search("shop/web|/web/", it.path)]
        self.assertEqual(asked, ["/v2/shop/web/tags/list", "/api/v2.0/projects/shop/repositories/web/artifacts"])
        self.assertEqual([it for it in self.node.requests(mark) if "shop/web" in it.path], [])

    def test_changes_in_harbor_follow_and_nothing_is_deleted(self):
        self.add_shop()
        old = self.harbor.push("shop/web:latest", pushed=days_ago(9))
        stable = self.harbor.push("shop/web:stable", artifacts.index("stable"), pushed=days_ago(9))
        sbom = self.harbor.attach("shop/web", stable)
        self.harbor.sign("shop/web", stable, pushed=days_ago(9))
        dropped = self.harbor.push("shop/web:dropped")
        self.harbor.push("shop/retired:1")
        self.copy()

        self.harbor.push("shop/web:latest")
        self.harbor.push(f"shop/web:{artifacts.signature_tag(stable)}", artifacts.tagged_signature(stable, "again"))
        self.harbor.push(f"shop/web:{artifacts.signature_tag(stable, 'att')}")
        self.harbor.push(f"shop/web:{old.digest.replace(':', '-')}", artifacts.index("referrers"))
        self.harbor.sign("shop/web", artifacts.image("in another repository"))
        self.harbor.sign("shop/web", stable.children[1])
        for subject in (stable, stable.children[0], sbom):
            self.harbor.attach("shop/web", subject, artifacts.NOTATION)
        pulled = self.harbor.artifact("shop/web:stable").pulled = days_ago(1)
        self.harbor.delete("shop/web:dropped")
        self.harbor.delete("shop/retired")

        report = self.copy()
        self.assertEqual(names(report["notes"]), [("only_here", "shop/retired"), ("only_here", "shop/web:dropped")])
        self.assertEqual(self.tags("shop/web")["stable"]["pulled_at_unix_ms"], unix_ms(pulled))
        self.assertEqual(self.node.referrers("shop/web", sbom.digest), [artifacts.NOTATION])
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("stale", "shop/web:dropped")])
        self.harbor.push("shop/web:dropped", dropped)
        self.check()
        self.require_same_content()
        self.assertEqual(self.node.tags("shop/retired"), ["1"])

    def test_what_was_pushed_or_written_here_stays(self):
        self.add_shop()
        self.harbor.push("shop/web:latest", pushed=days_ago(9))
        self.harbor.repository("shop/web").description = "From Harbor"
        self.copy()
        ours = artifacts.image("ours")
        self.assertEqual(self.node.push("shop/web:latest", ours), 201)
        edit = {"headers": {"Content-Type": "application/json"}, "body": b'{"text": "Edited here"}'}
        self.assertEqual(self.node.ask("PUT", "/api/v1/description?repository=shop/web", **edit)[0], 200)

        # Harbor's pushes are newer still, and one push arrives here in the middle of the copy.
        theirs = self.harbor.push("shop/web:latest", pushed=days_ago(-1))
        racing = self.harbor.push("shop/web:racing", pushed=days_ago(-1))
        stall = self.harbor.faults.stall(racing.layers[0])
        process = self.spawn_import("--images", "--output", "json")
        stall.wait()
        self.assertEqual(self.node.push("shop/web:racing", ours), 201)
        stall.release()
        report = json.loads(process.communicate()[0])

        self.assertEqual(process.returncode, 0)
        kept = [("kept", "shop/web:latest"), ("kept", "shop/web:racing"), ("description", "shop/web")]
        self.assertEqual(names(report["notes"]), kept)
        self.assertEqual([self.digest("shop/web:latest"), self.digest("shop/web:racing")], [ours.digest] * 2)
        for image in (theirs, racing):
            self.node.check_whole("shop/web", image.digest)
        self.assertEqual(self.description("shop/web"), "Edited here")
        self.assertEqual([it["kind"] for it in self.check(PROBLEMS)["problems"]], ["different"] * 2)

    def test_a_claimed_pull_is_never_in_the_future_and_replaces_no_later_one(self):
        self.add_shop()
        self.harbor.push("shop/web:future", pulled=days_ago(-5))
        self.harbor.push("shop/web:used", pulled=days_ago(50))
        self.copy()
        self.assertLess(self.tags("shop/web")["future"]["pulled_at_unix_ms"], unix_ms(days_ago(-0.01)))

        self.harbor.artifact("shop/web:used").pulled = days_ago(2)
        self.copy()
        self.harbor.artifact("shop/web:used").pulled = days_ago(30)
        self.copy()
        self.assertGreater(self.tags("shop/web")["used"]["pulled_at_unix_ms"], unix_ms(days_ago(3)))


class Prune(CopyTest):
    def has(self, repository, manifest):
        return self.node.get(f"/v2/{repository}/manifests/{manifest.digest}")[0] == 200

    def test_a_replica_follows_a_tag_that_moves_back_or_is_pruned(self):
        self.add_shop()
        replica = Node(self.stack)
        rule = {"kind": "ReplicationRule", "name": "out", "direction": "push", "url": f"http://{replica.address}"}
        self.apply({**rule, "repositories": ["shop/**"], "delete": True, "username": USER, "password": PASSWORD})
        for tag in ("stays", "goes"):
            self.harbor.push(f"shop/web:{tag}")
        self.copy()
        until("both tags are replicated", lambda: replica.tags("shop/web") == ["goes", "stays"])

        self.harbor.delete("shop/web:goes")
        self.harbor.delete("shop/web:stays")
        earlier = self.harbor.push("shop/web:stays", pushed=days_ago(30))
        self.prune()
        self.assertEqual(self.digest("shop/web:stays"), earlier.digest)
        until("the deletion is replicated", lambda: replica.tags("shop/web") == ["stays"])
        until("the tag moves back", lambda: replica.check_whole("shop/web", "stays")[0] == earlier.digest)

    def test_what_harbor_deleted_goes_to_the_trash_and_what_was_pushed_here_stays(self):
        self.add_shop()
        self.harbor.push("shop/web:alias", self.harbor.push("shop/web:good"))
        images = {it: self.harbor.push(f"shop/web:{it}", artifacts.index(it)) for it in ("bad", "retagged", "again")}
        parts = {
            name: [it, *it.children, self.harbor.sign("shop/web", it), self.harbor.attach("shop/web", it)]
            for name, it in images.items()
        }
        self.copy()
        untagged = artifacts.image("ours")
        for name, image in ((":mine", images["retagged"]), (":again", images["again"]), ("", untagged)):
            self.assertEqual(self.node.push(f"shop/web{name}", image), 201)
        self.harbor.delete("shop/web:alias")
        for image in images.values():
            self.harbor.delete(f"shop/web@{image.digest}")

        stale = [f"shop/web:{it}" for it in ("alias", "bad", "retagged")]
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("stale", it) for it in stale])
        self.run_import("--check", "--prune", status=2)
        pruned = [it["name"] for it in self.prune()["notes"] if it["kind"] == "pruned"]
        self.assertEqual(pruned, ["shop/web", *stale, f"shop/web:{artifacts.signature_tag(images['bad'])}"])
        self.check()
        signatures = [artifacts.signature_tag(images[it]) for it in ("retagged", "again")]
        self.assertEqual(self.node.tags("shop/web"), sorted(["again", "good", "mine", *signatures]))
        self.assertEqual([it.digest for it in parts["bad"] if self.has("shop/web", it)], [])
        for manifest in (*parts["retagged"], *parts["again"], untagged):
            self.node.check_whole("shop/web", manifest.digest)

        self.node.run("trash", "restore", "shop/web:bad")
        self.prune()
        self.assertEqual(self.digest("shop/web:bad"), images["bad"].digest)

    def test_deleted_repositories_and_projects_go_but_not_those_of_another_harbor(self):
        self.harbor.add_project("gone")
        self.add_shop()
        for name in ("shop/old", "shop/mixed", "gone/app"):
            self.harbor.push(f"{name}:1")
        self.copy()
        self.assertEqual(self.node.push("shop/mixed:mine", artifacts.image("ours")), 201)
        self.harbor.delete("shop/old")
        self.harbor.delete("shop/mixed")
        self.harbor.delete_project("gone")
        self.assertEqual(names(self.check()["notes"]), [("only_here", it) for it in ("gone/app", "shop/mixed", "shop/old")])
        self.apply_access()

        administrator = self.harbor.users[ADMIN].row
        installed, administrator["creation_time"] = administrator["creation_time"], timestamp(days_ago(7))
        self.assertEqual(names(self.prune()["notes"])[-1], ("only_here", "shop/mixed"))
        self.assertEqual([self.node.tags(it) or [] for it in ("shop/old", "shop/mixed", "gone/app")], [[], ["mine"], ["1"]])
        administrator["creation_time"] = installed
        self.prune()
        self.assertFalse(self.node.tags("gone/app"))
        self.assertEqual(names(self.check()["notes"]), [("only_here", "shop/mixed")])

    def test_nothing_goes_unless_harbor_itself_reports_it_absent(self):
        self.add_shop()
        for tag in ("kept", "deleted"):
            self.harbor.push(f"shop/web:{tag}")
        self.copy()
        self.harbor.delete("shop/web:deleted")
        for pattern in ("/shop/repositories[?]", "/tags/list", "/artifacts[?]", "/artifacts/deleted"):
            self.harbor.faults.outage(pattern=pattern, status=404)
            self.assertEqual([it["kind"] for it in self.prune(PROBLEMS)["problems"]], ["failed"], pattern)
            self.harbor.faults.clear()
            self.assertEqual(self.node.tags("shop/web"), ["deleted", "kept"], pattern)

        self.harbor.faults.replace("/shop/repositories[?]", json_response([]))
        self.prune()
        self.assertEqual(self.node.tags("shop/web"), ["kept"])


class Faults(CopyTest):
    def test_a_killed_copy_resumes_and_leaves_no_partial_tag(self):
        self.add_shop()
        done = self.harbor.push("shop/web:done")
        image = self.harbor.push("shop/web:cut", artifacts.index("cut"))
        signature = self.harbor.sign("shop/web", image)
        stall = self.harbor.faults.stall(signature.layers[0])
        process = self.spawn_import("--images")
        stall.wait()
        until("the other image is copied", lambda: self.node.tags("shop/web"))
        process.kill()
        stall.release()
        self.assertEqual(self.node.tags("shop/web"), ["done"])
        self.harbor.delete(f"shop/web@{done.digest}")
        self.assertIn(("stale", "shop/web:done"), names(self.check(PROBLEMS)["problems"]))

        start = len(self.harbor.requests)
        self.prune()
        copied = {*done.blobs, *image.children[0].blobs}
        self.assertEqual([it.path for it in self.harbor.requests[start:] if it.path.split("/")[-1] in copied], [])
        self.require_same_content()

    def test_outages_and_changes_during_the_walk_lose_nothing(self):
        self.add_shop()
        images = [self.harbor.push(f"shop/web:{number}") for number in range(2)]
        for number in range(104):
            self.harbor.repository("shop/web").add(artifacts.assemble(artifacts.EMPTY, {}, artifacts.SPDX, b"", n=number), days_ago(1))
        faults = self.harbor.faults
        faults.before("/artifacts[?]", lambda: self.harbor.delete(f"shop/web@{images[0].digest}"), skip=1)
        faults.before(images[1].layers[0], self.harbor.expire_tokens)
        outages = [faults.outage(4, it) for it in ("/tags/list", f"/manifests/{images[1].digest}", images[1].layers[0])]
        outages += [faults.outage(1, "/artifacts", status=0), faults.outage(1, "/service/token")]
        self.copy()
        self.assertEqual([it.remaining for it in outages], [0] * 5)
        self.prune()
        self.check()
        self.assertEqual(self.digest("shop/web:1"), images[1].digest)
        self.assertEqual(len(self.node.json("image", "list", "shop/web", "--untagged", "--limit", 500)["images"]), 104)

    def test_what_cannot_be_copied_is_named_and_the_rest_arrives(self):
        self.add_shop()
        lost, corrupt, _ = (self.harbor.push(f"shop/web:{it}") for it in ("lost", "corrupt", "sound"))
        blobs = self.harbor.repository("shop/web").blobs
        del blobs[lost.layers[0]]
        blobs[corrupt.layers[0]] = blobs[corrupt.layers[0]][::-1]
        self.harbor.push("shop/web:-dash\x1b")
        self.harbor.push("shop/Upper:1")

        report = self.copy(PROBLEMS)
        invalid = [("invalid_name", "shop/Upper"), ("invalid_name", "shop/web:-dash?")]
        self.assertEqual(names(report["problems"]), [*invalid, ("failed", "shop/web:corrupt"), ("failed", "shop/web:lost")])
        self.assertEqual(report["problems"][-1]["detail"], f"Harbor has lost blob {lost.layers[0]}")
        self.assertEqual((report["copied_tags"], self.node.tags("shop/web")), (1, ["sound"]))


class Access(CopyTest):
    settings = "gc: {untagged: {policy: expire, age: 48h}}\n"

    def test_images_go_only_to_their_own_project_and_only_if_it_is_as_private(self):
        for project in ("shop", "taken"):
            self.harbor.add_project(project)
            self.harbor.push(f"{project}/web:1")
        self.harbor.push("shop/web")
        self.apply({"kind": "Project", "name": "taken"})
        self.assertEqual(names(self.copy(PROBLEMS)["problems"]), [("no_project", "shop"), ("name_in_use", "taken")])

        self.harbor.projects["shop"].metadata["public"] = "true"
        self.apply_access()
        self.harbor.projects["shop"].metadata["public"] = "false"
        exposed = [("name_in_use", "taken"), ("exposed", "shop"), ("exposed", "shop/web")]
        self.assertEqual(names(self.copy(PROBLEMS)["problems"]), exposed)
        self.assertEqual(json.loads(self.node.get("/v2/_catalog")[1])["repositories"], [])

        self.apply_access()
        report = self.copy(PROBLEMS)
        self.assertEqual(names(report["problems"]), [("name_in_use", "taken")])
        self.assertEqual(names(report["notes"]), [("expiring", "1 image")])
        self.assertEqual(json.loads(self.node.get("/v2/_catalog")[1])["repositories"], ["shop/web"])
