//! Replicated deletions: an image is removed as a unit.

use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, Document};
use roadstead_tests::{Registry, Repository, release};
use serde_json::json;

use super::reconciliation::as_other_product;
use super::scenario::{
    apply_policy, attach, cache_of, caught_up, changes, has, note, pull, push_index, put,
    replicating, signature_tag, site, status, tags, url,
};
use super::scripted::Scripted;

/// Pushes an index with a signature tag, whose first platform has a referrer with a referrer.
fn push_signed(app: &Repository) -> (Document, [Image; 5]) {
    let (index, [first, second]) = push_index(app, "v1");
    let sbom = attach(app, &first.manifest, 1);
    let nested = attach(app, &sbom.manifest, 2);
    let signature = app.push_image(&signature_tag(&index), 3);
    (index, [first, second, sbom, nested, signature])
}

fn expire_v1(source: &Registry) {
    source.repository("app").push_image("v2", 9);
    apply_policy(
        source,
        "retention: [{repositories: [app], keep: {last: 1}}]",
    );
    run_cli(source, &["retention", "run"]).expect_exit(0);
    assert_eq!(tags(&source.repository("app")), json!(["v2"]));
}

/// Returns two targets, each with a source that pushes deletions to it. The second is behind a proxy
/// that makes it look like another product, which does not report what it needs.
fn pairs() -> [(Registry, Registry, Scripted); 2] {
    [true, false].map(|is_direct| {
        let target = site();
        let proxy = as_other_product(&target);
        let address = if is_direct { url(&target) } else { proxy.url() };
        (
            replicating("push", &address, json!({ "delete": true })),
            target,
            proxy,
        )
    })
}

#[test]
fn an_image_that_the_target_keeps_stays_signed() {
    for direction in ["push", "pull"] {
        let (source, target) = if direction == "push" {
            let target = site();
            let rule = json!({ "delete": true });
            (replicating("push", &url(&target), rule), target)
        } else {
            let (source, rule) = (site(), json!({ "delete": true, "manual": true }));
            let target = replicating("pull", &url(&source), rule);
            (source, target)
        };
        let synchronize = || match direction {
            "push" => drop(status(&source, |it| it["backlog"] == 0)),
            _ => drop(changes(&target)),
        };
        apply_policy(&target, "immutability: [{repositories: [app], tags: [v1]}]");
        let (index, parts) = push_signed(&source.repository("app"));
        synchronize();
        expire_v1(&source);
        synchronize();
        let copy = target.repository("app");
        assert_eq!(tags(&copy), json!([signature_tag(&index), "v1", "v2"]));
        for part in &parts {
            pull(&copy, part);
        }
    }
}

#[test]
fn retention_removes_the_whole_image_at_the_target() {
    for (source, target, _proxy) in pairs() {
        let (index, parts) = push_signed(&source.repository("app"));
        caught_up(&source);
        expire_v1(&source);
        caught_up(&source);
        let copy = target.repository("app");
        assert_eq!(tags(&copy), json!(["v2"]));
        for manifest in parts.iter().map(|it| &it.manifest).chain([&index]) {
            copy.head_manifest(manifest.digest()).expect(404);
        }
    }
}

#[test]
fn a_repository_deletion_removes_copies_and_spares_the_targets_own() {
    for (source, target, _proxy) in pairs() {
        let (app, copy) = (source.repository("app"), target.repository("app"));
        let (index, [first, second, sbom, nested, signature]) = push_signed(&app);
        let [old, new] = ["old", "new"].map(|text| put(&app, "main", note(text)));
        let [taken, removed, reused] =
            ["taken", "removed", "reused"].map(|tag| put(&app, tag, note(tag)));
        let by_digest = put(&app, note("digest").digest().as_str(), note("digest"));
        caught_up(&source);
        put(&copy, "taken", note("theirs"));
        put(&copy, "renamed", reused.clone());
        for tag in ["removed", "reused"] {
            copy.delete_manifest(tag).expect(202);
        }
        put(
            &copy,
            "own",
            fixture::index(&[second.manifest.descriptor()]),
        );
        let untagged = put(&copy, note("pinned").digest().as_str(), note("pinned"));
        run_cli(&source, &["repository", "delete", "app", "--yes"]).expect_exit(0);
        caught_up(&source);

        assert_eq!(tags(&copy), json!(["own", "renamed", "taken"]));
        has(&copy, "renamed", &reused);
        pull(&copy, &second);
        has(&copy, untagged.digest(), &untagged);
        let parts = [first, sbom, nested, signature].map(|it| it.manifest);
        for manifest in parts
            .iter()
            .chain([&index, &old, &new, &by_digest, &taken, &removed])
        {
            copy.head_manifest(manifest.digest()).expect(404);
        }
    }
}

#[test]
fn an_untagged_index_of_the_target_keeps_its_platforms() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    let (app, copy) = (source.repository("app"), target.repository("app"));
    let image = app.push_image("v1", 1);
    caught_up(&source);
    let own = fixture::index(&[image.manifest.descriptor()]);
    put(&copy, own.digest().as_str(), own);
    app.delete_manifest(image.manifest.digest()).expect(202);
    caught_up(&source);
    copy.head_manifest("v1").expect(404);
    pull(&copy, &image);
}

#[test]
fn removed_signatures_go_while_their_image_stays() {
    let (source, mirror) = (site(), site());
    let rule = json!({ "delete": true, "manual": true });
    let target = replicating("pull", &url(&source), rule);
    let pusher = replicating("push", &url(&mirror), json!({ "delete": true }));
    for (source, target) in [(&source, &target), (&pusher, &mirror)] {
        let synchronize = || match std::ptr::eq(source, &pusher) {
            true => caught_up(source),
            false => drop(changes(target)),
        };
        let (app, copy) = (source.repository("app"), target.repository("app"));
        let (index, [first, _, sbom, nested, _]) = push_signed(&app);
        synchronize();
        let own = attach(&copy, &first.manifest, 4);
        app.delete_manifest(signature_tag(&index)).expect(202);
        for removed in [&nested, &sbom] {
            app.delete_manifest(removed.manifest.digest()).expect(202);
        }
        synchronize();
        assert_eq!(tags(&copy), json!(["v1"]));
        copy.head_manifest(sbom.manifest.digest()).expect(404);
        copy.head_manifest(nested.manifest.digest()).expect(404);
        pull(&copy, &own);
    }
}

#[test]
fn the_source_can_revoke_the_signatures_of_an_image_from_the_trash() {
    let source = site();
    let app = source.repository("app");
    let [revoked, deleted] = [1, 2].map(|seed| {
        let image = app.push_image(&format!("v{seed}"), seed).manifest;
        let by_tag = app.push_image(&signature_tag(&image), seed + 10).manifest;
        let referrer = attach(&app, &image, seed + 20).manifest;
        [image, by_tag, referrer]
    });
    let rule = json!({ "manual": true, "delete": true });
    let target = replicating("pull", &url(&source), rule);
    changes(&target);
    run_cli(&target, &["repository", "delete", "app", "--yes"]).expect_exit(0);
    run_cli(&target, &["trash", "restore", "app"]).expect_exit(0);

    for manifest in revoked[1..].iter().chain(&deleted) {
        app.delete_manifest(manifest.digest()).expect(202);
    }
    changes(&target);
    let copy = target.repository("app");
    assert_eq!(tags(&copy), json!([signature_tag(&deleted[0]), "v1", "v2"]));
    copy.get_manifest(revoked[2].digest()).expect(404);
    copy.get_manifest(deleted[2].digest()).expect(200);
}

#[test]
fn a_pull_rule_keeps_what_its_source_lost_in_a_restore() {
    let mut source = site();
    let rule = json!({ "delete": true, "manual": true });
    let target = replicating("pull", &url(&source), rule);
    let old = source.repository("app").push_image("old", 1);
    put(&source.repository("app"), "deleted", note("deleted"));
    put(&source.repository("app"), "reused", note("first"));
    source
        .repository("app")
        .delete_manifest("reused")
        .expect(202);
    release::back_up(&source);
    put(&source.repository("app"), "reused", note("second"));
    let signature = attach(&source.repository("app"), &old.manifest, 2);
    let new = source.repository("app").push_image("new", 3);
    changes(&target);
    source.stop();
    release::restore(&source).expect_exit(0);
    source.run();
    source
        .repository("app")
        .delete_manifest("deleted")
        .expect(202);
    let kept = format!("keep app@{}", signature.manifest.digest());
    let expected = [
        "keep app:new",
        "keep app:reused",
        "delete app:deleted",
        &*kept,
    ];
    assert_eq!(changes(&target), expected);
    pull(&target.repository("app"), &new);
    pull(&target.repository("app"), &signature);
}

#[test]
fn a_cache_confirms_no_deletion() {
    let upstream = site();
    let cache = cache_of(&url(&upstream), "");
    let client = reqwest::blocking::Client::builder()
        .user_agent("roadstead-replication/0.2.0")
        .no_proxy();
    let request = client
        .build()
        .unwrap()
        .get(url(&cache) + "/v2/app/manifests/v1");
    let response = request.send().unwrap();
    assert_eq!(response.status(), 404);
    assert_eq!(response.text().unwrap(), "");
}
