"""Whole bundles and increments between two registries."""

import json
import shutil

import content
import layouts
from case import CONTENTS, INCOMPLETE, USAGE, BundleCase, reasons, signature_tag, slow, statuses
from sites import RUNTIME

BASE_BYTES = 1 << 20


class SignedReleases(BundleCase):
    def release(self, version: str, form: str) -> dict[str, str]:
        """Pushes and signs an index and a chart. Returns their digests by name."""
        digest = self.layout.tag(self.index(self.base), version)
        self.stage.run(
            "oras", "cp", "--from-oci-layout", f"source:{version}", f"{self.sender.address}/{self.app}:{version}"
        )
        self.stage.run("helm", "package", "chart", "--version", version)
        self.stage.run("helm", "push", f"chart-{version}.tgz", f"oci://{self.sender.address}/{self.project}")
        chart = self.sender.manifest(f"{self.project}/chart", version).digest
        for reference in (f"app@{digest}", f"chart@{chart}"):
            self.cosign("sign", f"{self.sender.address}/{self.project}/{reference}", form)
        return {f"app:{version}": digest, f"chart:{version}": chart}

    def transfer(self, path: str, *options: str) -> dict:
        created = self.create(path, "--sign=key.pem", *options)
        with self.writing_nothing():
            planned = self.load(path, "--verify=key.pub", "--dry-run")
        imported = self.load(path, "--verify=key.pub")
        self.assertEqual((imported["signature"], statuses(imported)), ("verified", statuses(planned)))
        self.assertEqual(imported["uploaded_bytes"], created["bytes"])
        return created

    def deploy(self, version: str, images: dict[str, str]) -> None:
        """Pulls with an account that has no exemption."""
        self.assert_received(images)
        project = f"{self.receiver.address}/{self.project}"
        self.stage.run("crane", "pull", "--format=oci", f"{project}/app:{version}", version, variables=self.as_runtime)
        self.stage.expect_pulled(version, images[f"app:{version}"])
        chart = self.directory / f"chart-{version}.tgz"
        pushed = chart.read_bytes()
        chart.unlink()
        self.stage.run("helm", "pull", f"oci://{project}/chart", "--version", version, variables=self.as_runtime)
        self.assertEqual(chart.read_bytes(), pushed)

    def test_whole_and_then_as_increments_under_a_signature_rule(self) -> None:
        self.keys()
        self.stage.run("helm", "create", "chart")
        self.require_signatures(self.receiver)
        self.base = self.layer(BASE_BYTES)

        first = self.release("1.0.0", "tag") | self.release("1.1.0", "bundle")
        self.push("app:unsigned")
        self.assertEqual(self.transfer("week-1")["omitted_blobs"], 0)
        self.deploy("1.0.0", first)
        self.deploy("1.1.0", first)
        status, body = self.receiver.pull(self.app, "unsigned")
        self.assertEqual(status, 403)
        self.assertIn("no signature was found", body)

        second = self.release("2.0.0", "bundle")
        self.assertLess(self.transfer("week-2.tar", "--without", self.inventory())["bytes"], BASE_BYTES / 10)
        self.deploy("2.0.0", first | second)

        third = self.release("3.0.0", "tag")
        self.assertLess(self.transfer("week-3", "--since=week-2.tar", "--split=64KiB")["bytes"], BASE_BYTES / 10)
        self.deploy("3.0.0", first | second | third)

    @slow
    def test_attestations_and_signatures_of_both_sites_verify(self) -> None:
        image = self.image()
        digest = self.push("app:1", image)
        self.push("app:1", image, self.receiver)
        there, here = (f"{site.address}/{self.app}@{digest}" for site in (self.sender, self.receiver))
        (self.directory / "predicate.json").write_text('{"built":"yes"}')
        for key, reference in (("cosign", there), ("site", here)):
            self.stage.run("cosign", "generate-key-pair", f"--output-key-prefix={key}")
            self.cosign("sign", reference, "tag", key=key)
        for form in ("tag", "bundle"):
            self.cosign("attest", there, form, "--predicate=predicate.json")
        self.create("bundle")
        # The gate must serve the merged manifest, whose config lists only some of its layers.
        self.require_signatures(self.receiver)
        self.assertNotIn("pull", self.load("bundle")["images"][0])
        status, body = self.receiver.pull(self.app, signature_tag(digest))
        self.assertEqual(status, 200, body)
        self.assertEqual(len(json.loads(body)["layers"]), 2)
        checks = [("verify", "cosign", "false"), ("verify", "site", "false")]
        for verb, key, is_bundle in [*checks, *(("verify-attestation", "cosign", it) for it in ("false", "true"))]:
            options = ("--insecure-ignore-tlog", f"--new-bundle-format={is_bundle}", f"--key={key}.pub")
            self.stage.run("cosign", verb, *options, here, variables=self.as_runtime)
        with self.writing_nothing():
            self.load("bundle")


class Whole(BundleCase):
    def test_attachments_of_platforms_and_of_attachments_travel(self) -> None:
        platform = self.image()
        digest = self.push("app:1", self.layout.index([platform]))
        sbom = self.referrer(platform, "application/spdx+json", {"spdxVersion": "SPDX-2.3"})
        approval = self.referrer(sbom, "application/vnd.example.approval+json", {"by": "legal"})
        for referrer in (sbom, approval):
            self.push("app", referrer)
        attached = {f"app:{signature_tag(platform['digest'], 'sbom')}": self.layout.artifact(self.project.encode())}
        tagged = {name: self.push(name, artifact) for name, artifact in attached.items()}
        self.assert_statuses(self.create("bundle"), {"app:1": "included"})
        self.load("bundle")
        self.assert_received({"app:1": digest, **tagged})
        for subject, referrer in ((platform, sbom), (sbom, approval)):
            self.assertEqual(len(self.receiver.referrers(self.app, subject["digest"])), 1)
            self.receiver.check_whole(self.app, referrer["digest"])

    @slow
    def test_push_times_travel_and_decide_retention(self) -> None:
        # Neither order of the names is the order of the pushes.
        for tag in ("a", "c", "b"):
            self.push(f"app:{tag}")
        self.create("bundle")
        self.load("bundle")
        self.assertEqual(self.receiver.push_times(self.app), self.sender.push_times(self.app))

        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"last": 1}}])
        self.receiver.run("retention", "run")
        self.assertEqual(self.receiver.tags(self.app), ["b"])
        self.assert_statuses(self.load("bundle"), {"app:a": "expired", "app:b": "unchanged", "app:c": "expired"})
        self.assertEqual(self.receiver.tags(self.app), ["b"])
        (forced,) = self.load("bundle", "--force", "--only", f"{self.app}:a")["images"]
        self.assertIn("retention will remove it", forced["reason"])

    def test_a_promoted_build_that_the_receiver_skipped_travels_again(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "tags": ["b*"], "keep": {"last": 1}}])
        old = self.image()
        self.push("app:b1", old)
        self.push("app:b2")
        self.create("first")
        self.assert_statuses(self.load("first"), {"app:b1": "expired", "app:b2": "imported"})
        self.push("app:v1", old)
        self.push("other:1")
        self.sender.run("bundle", "create", f"{self.project}/other:1", "--since=first", "-o", "hotfix")
        self.load("hotfix")
        self.assertEqual(self.create("second", "--since=hotfix")["blobs"], 2)
        self.load("second")
        self.assert_received({"app:v1": old["digest"]})

    def test_a_new_or_named_image_does_not_rely_on_one_that_the_receiver_skipped(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"last": 1}}])
        base = self.layer()
        pinned = self.push("app:1.0", self.image(base, self.layer()))
        self.push("app:2.0")
        self.create("first")
        self.load("first")
        patched = self.push("app:1.1", self.image(base, self.layer()))
        self.create("second", "--since=first")
        self.load("second")
        self.assert_received({"app:1.1": patched})

        self.create("lost", f"{self.app}@{pinned}", "--since=second")
        self.create("third", f"{self.app}@{pinned}", "--since=lost")
        for options in (["--dry-run"], []):
            found = statuses(self.load("third", *options))
            self.assertEqual((found[f"{self.app}:1.0"], found[f"{self.app}@{pinned}"]), ("expired", "imported"))
        self.assert_received({f"app:{pinned}": pinned})

    def test_a_list_sends_its_digests_and_its_new_lines_whole(self) -> None:
        self.push("app:1")
        pinned = self.push("app:2")
        self.create("0")
        listed = f"{self.app}:1\n{self.app}@{pinned}\n"
        for week, blobs in ((1, 4), (2, 2)):
            created = self.create(str(week), f"--since={week - 1}", "--from-file=-", stdin=listed)
            self.assertEqual(created["blobs"], blobs)

    def test_digest_tags_take_no_slot_and_expire_with_their_image(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"last": 2}}])
        expected = {}
        for tag, status in (("1", "expired"), ("2", "imported"), ("3", "imported")):
            platform = self.image()
            index = self.layout.index([platform])
            referrers = self.layout.index([self.referrer(index, "application/spdx+json", {})])
            for name, image in ((tag, index), (platform["digest"], platform), (index["digest"], referrers)):
                reference = f"app:{name.replace(':', '-')}"
                self.push(reference, image)
                expected[reference] = status
        self.create("bundle")
        for options in (["--dry-run"], []):
            self.assert_statuses(self.load("bundle", *options), expected)
        self.assertEqual(self.create("next", "--without", self.inventory())["blobs"], 0)
        self.assertNotIn("sha256-", (self.directory / "inventory").read_text())

    def test_a_database_arrives_before_any_image(self) -> None:
        self.push("app:1")
        self.push("db:2", self.layout.artifact(self.layer().data))
        self.create("bundle")
        since = self.receiver.mark()
        self.load("bundle")
        requests = self.receiver.requests(since, self.receiver.mark())
        written = [request.target.split("/")[3] for request in requests if request.status == 201]
        self.assertEqual(written, sorted(written, key=["db", "app"].index))

    def test_an_image_that_the_receiver_runs_does_not_expire(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"last": 1}}])
        platform = self.image()
        self.push("app:1", self.layout.index([platform]))
        self.push("app:2")
        (self.directory / "running").write_text(f"{self.app}@{platform['digest']}\n")
        self.receiver.run("in-use", "report", "--source", self.project, "running")
        self.create("bundle")
        self.assert_statuses(self.load("bundle"), {"app:1": "imported", "app:2": "imported"})

    def test_a_repeated_push_undoes_no_decision_of_the_receiver(self) -> None:
        images = {name: self.image() for name in ("app:fixed", "app:forced", "app:reverted")}
        expected = {"app:forced": self.push("app:forced"), "app:reverted": self.push("app:reverted", images["app:reverted"])}
        self.create("first")
        self.load("first")
        for name, image in (images | {"app:reverted": self.image()}).items():
            self.push(name, image)
        self.create("second")
        self.load("second")
        expected["app:fixed"] = self.push("app:fixed", site=self.receiver)
        self.load("first", "--force", f"--only={self.app}:forced")
        for name, image in images.items():
            self.push(name, image)
        self.create("third")
        self.assert_statuses(self.load("third"), {"app:fixed": "kept", "app:forced": "kept", "app:reverted": "imported"})
        self.assert_received(expected)

    def test_tags_that_have_not_arrived_push_no_other_out_of_a_bundle(self) -> None:
        self.apply(self.receiver, retention=[{"repositories": [self.everything], "keep": {"last": 1}}])
        self.push("app:1")
        self.create("first")
        self.load("first")
        for tag in "23":
            self.push(f"app:{tag}")
        self.assertEqual(set(statuses(self.create("second", "--without", self.inventory())).values()), {"included"})

    def test_an_import_deletes_nothing_and_an_old_bundle_moves_no_tag_back(self) -> None:
        own = self.push("app:own", site=self.receiver)
        old, dropped = self.push("app:latest"), self.push("app:dropped")
        self.create("old")
        self.load("old")
        new = self.push("app:latest")
        self.assertEqual(self.sender.ask("DELETE", f"/v2/{self.app}/manifests/dropped")[0], 202)
        self.create("new")
        self.assert_statuses(self.load("new"), {"app:latest": "imported"})
        self.assert_statuses(self.load("old"), {"app:latest": "kept", "app:dropped": "unchanged"})
        self.assert_received({"app:own": own, "app:dropped": dropped, "app:latest": new, f"app:{old}": old})
        self.load("old", "--force")
        self.assert_received({"app:latest": old})

    def test_only_limits_what_is_forced(self) -> None:
        wanted = self.push("app:1")
        self.push("app:2")
        self.create("bundle")
        hotfixes = {name: self.push(name, site=self.receiver) for name in ("app:1", "app:2")}
        self.assert_statuses(self.load("bundle", "--force", f"--only={self.app}:1"), {"app:1": "imported"})
        self.assert_received(hotfixes | {"app:1": wanted})
        self.assertIn("matches no image", self.refusal("bundle", f"--only={self.app}:3*", status=USAGE))

    @slow
    def test_a_prefix(self) -> None:
        image = self.image()
        digest = self.push("app:1", image)
        self.push("app", self.referrer(image, "application/spdx+json", {}))
        self.create("bundle")
        self.load("bundle", "--prefix", f"{self.project}/vendor")
        self.assert_received({f"vendor/{self.app}:1": digest})
        self.assertEqual(
            self.receiver.referrers(f"{self.project}/vendor/{self.app}", digest), ["application/spdx+json"]
        )
        self.assert_absent("app", "1")

    @slow
    def test_a_dry_run_and_an_existing_path_write_no_bundle(self) -> None:
        self.push("app:1")
        planned = self.create("bundle", "--dry-run")
        self.assertEqual(list(self.directory.glob("bundle*")), [])
        self.assertEqual(self.create("bundle")["bytes"], planned["bytes"])
        before = layouts.files(self.directory / "bundle")
        self.push("app:2")
        self.sender.run("bundle", "create", self.everything, "-o", "bundle", status=2)
        self.assertEqual(layouts.files(self.directory / "bundle"), before)


class Increments(BundleCase):
    @slow
    def test_only_new_blobs_travel_even_to_another_repository(self) -> None:
        base, new = self.layer(), self.layer()
        self.push("base:1", self.image(base), self.receiver)
        image = self.image(base, new)
        self.push("app:1", image)
        self.assertEqual(self.create("bundle", "--without", self.inventory())["omitted_blobs"], 1)
        config = json.loads(self.layout.path(image["digest"]).read_bytes())["config"]["digest"]
        self.assertEqual(layouts.blobs(self.directory / "bundle"), {image["digest"], config, content.sha256(new.data)})
        self.assertEqual(self.load("bundle")["mounted_blobs"], 1)
        self.assert_received({"app:1": image["digest"]})

    @slow
    def test_the_list_of_the_last_bundle_is_enough_for_since(self) -> None:
        base, images = self.layer(), {}
        for week, repository in enumerate(("app", "app", "other")):
            images[f"{repository}:{week}"] = self.push(f"{repository}:{week}", self.image(base, self.layer()))
            created = self.create("bundle", *(["--since=last.json"] if week else []))
            self.assertEqual(created["blobs"], 2 if week else 3)
            self.load("bundle")
            shutil.copy(self.directory / "bundle" / CONTENTS, self.directory / "last.json")
            shutil.rmtree(self.directory / "bundle")
        self.assert_received(images)

    def test_a_lacking_blob_names_its_tags_and_moves_none_of_them(self) -> None:
        before = self.push("app:latest", site=self.receiver)
        lost = self.layer()
        self.push("app:1", self.image(lost))
        self.create("lost")
        # Only one of the platforms needs the blob.
        index = self.layout.index([self.image(), self.image(lost, architecture="arm64")])
        for tag in ("2", "latest"):
            self.push(f"app:{tag}", index)
        unaffected = self.push("app:3")
        self.create("increment", "--since=lost")

        expected = {"app:1": "failed", "app:2": "failed", "app:latest": "failed", "app:3": "imported"}
        with self.writing_nothing():
            self.assert_statuses(self.load("increment", "--dry-run", status=INCOMPLETE), expected)
        report = self.load("increment", status=INCOMPLETE)
        self.assert_statuses(report, expected)
        self.assertIn(content.sha256(lost.data), reasons(report)[f"{self.app}:latest"])
        printed = self.receiver.run("bundle", "import", "increment", status=INCOMPLETE).stdout
        self.assertIn(f"{self.app}:latest", printed)
        self.assert_received({"app:latest": before, "app:3": unaffected})
        self.assert_absent("app", "1", "2", index["digest"])

        self.create("repair", "--without", self.inventory())
        self.load("repair")
        self.assert_received({"app:latest": index["digest"], "app:2": index["digest"]})

    def test_a_kept_tag_says_that_its_image_is_not_stored(self) -> None:
        digest = self.push("app:1")
        self.create("lost")
        self.create("increment", "--since=lost")
        newer = self.push("app:1", site=self.receiver)
        printed = self.receiver.run("bundle", "import", "increment").stdout
        self.assertIn("kept: the registry's tag is newer; this image is not stored: the bundle omits", printed)
        self.assert_absent("app", digest)
        (row,) = self.load("lost")["images"]
        self.assertEqual((row["status"], row["reason"]), ("kept", None))
        self.assert_received({"app:1": newer, f"app:{digest}": digest})

    @slow
    def test_a_blob_that_was_deleted_after_the_inventory(self) -> None:
        base = self.layer()
        self.push("base:1", self.image(base), self.receiver)
        self.push("app:1", self.image(base, self.layer()))
        self.create("bundle", "--without", self.inventory())
        self.receiver.run("repository", "delete", f"{self.project}/base", "--purge", "--yes")
        self.assert_statuses(self.load("bundle", status=INCOMPLETE), {"app:1": "failed"})
        with self.receiver.acting_as(RUNTIME):
            self.assertFalse(self.receiver.tags(self.app))
