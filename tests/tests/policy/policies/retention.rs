//! Retention and its preview.

use std::time::Duration;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::{self, Document};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Repository, Setup};
use serde_json::{Value, json};

use super::scenario::{apply, column, file, manifest, push, start, tags, upload, used};

const KEEP_LAST: &str = "retention: [{repositories: [app], keep: {last: 1}}]";

fn preview(registry: &Registry) -> Value {
    run_cli_json(registry, &["retention", "preview"])
}

/// Pushes an index whose child has an SBOM and a cosign signature. They use three blobs.
fn push_signed(repository: &Repository, tag: &str, seed: u64) -> [Document; 4] {
    let child = push(repository, manifest(seed).digest().as_str(), seed);
    let index = fixture::index(&[child.descriptor()]);
    repository.put_manifest(tag, &index).expect(201);
    let signature_tag = child.digest().as_str().replace(':', "-") + ".sig";
    let signature = push(repository, &signature_tag, seed + 1);
    upload(repository, seed + 2).expect(201);
    let sbom = manifest(seed + 2).with("subject", child.descriptor());
    repository.put_manifest(sbom.digest(), &sbom).expect(201);
    [index, child, signature, sbom]
}

#[test]
fn a_run_removes_what_the_preview_lists_and_keeps_other_images_whole() {
    let registry = start(
        "immutability: [{repositories: ['**'], tags: [v*]}]\n\
         retention:\n\
         - {repositories: [ci/**], keep: {last: 1}}\n\
         - {repositories: [ci/app], keep: {tags: [release-*]}}",
    );
    let (app, unmatched) = (registry.repository("ci/app"), registry.repository("other"));
    let [immutable, named, expired, newest] = [("v1", 10), ("release-1", 20), ("z", 30), ("a", 40)]
        .map(|(tag, seed)| push_signed(&app, tag, seed));
    let untagged = push(&app, manifest(1).digest().as_str(), 1);
    push(&unmatched, "1", 1);
    push(&unmatched, "2", 2);

    let listed = preview(&registry);
    assert_eq!(column(&listed["tags"], "tag"), json!(["z"]));
    assert_eq!(
        listed["tags"][0]["reason"],
        "not among the last 1, not named release-*"
    );
    assert_eq!(
        listed["total"],
        json!({ "tags": 2, "manifests": 4, "bytes": 3000 })
    );
    let filtered = run_cli_json(
        &registry,
        &["retention", "preview", "--repository", "other"],
    );
    assert_eq!(filtered["tags"], json!([]));
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    run_cli(&registry, &["retention", "run"]).expect_failure(7, &["paused"]);
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);
    assert_eq!(used(&registry, "ci"), 13_000);

    assert_eq!(totals(&registry), json!({ "tags": 2, "manifests": 4 }));
    assert_eq!(used(&registry, "ci"), 10_000);
    for manifest in expired {
        app.get_manifest(manifest.digest()).expect(404);
    }
    for manifest in [immutable, named, newest]
        .into_iter()
        .flatten()
        .chain([untagged])
    {
        app.get_manifest(manifest.digest()).expect(200);
    }
    let audit = run_cli_json(&registry, &["audit", "list", "--user", "system:retention"]);
    assert_eq!(audit["entries"].as_array().unwrap().len(), 6);
}

#[test]
fn the_digest_tags_of_cosign_copy_are_removed_with_their_image() {
    let registry = Registry::start(Setup::default().with("gc", "grace: 10m"));
    apply(&registry, KEEP_LAST).expect_exit(0);
    let app = registry.repository("app");
    let alias = |it: &Document| it.digest().as_str().replace(':', "-");
    let [own, shared, alone] = [1, 2, 3].map(|seed| push(&app, &alias(&manifest(seed)), seed));
    let old = fixture::index(&[own.descriptor(), shared.descriptor()]);
    let new = fixture::index(&[shared.descriptor()]);
    for (tag, index) in [("old", &old), ("new", &new)] {
        app.put_manifest(alias(index), index).expect(201);
        app.put_manifest(tag, index).expect(201);
    }
    assert_eq!(preview(&registry)["total"]["tags"], 0);
    registry.advance_clock(Duration::from_mins(11));
    assert_eq!(
        preview(&registry)["total"],
        json!({ "tags": 3, "manifests": 2, "bytes": 1000 })
    );
    assert_eq!(totals(&registry), json!({ "tags": 3, "manifests": 2 }));
    assert_eq!(used(&registry, "app"), 2000);
    let mut kept = ["new".to_owned(), alias(&new), alias(&shared), alias(&alone)];
    kept.sort();
    assert_eq!(tags(&app), json!(kept));
}

#[test]
fn a_signed_index_stays_while_a_kept_tag_needs_its_signature() {
    let registry = start("retention: [{repositories: [app], keep: {tags: [release]}}]");
    let app = registry.repository("app");
    let child = push(&app, "release", 1);
    let signed = fixture::index(&[child.descriptor()]);
    app.put_manifest("signed", &signed).expect(201);
    let signature = signed.digest().as_str().replace(':', "-") + ".sig";
    push(&app, &signature, 2);
    let unsigned = fixture::index(&[child.descriptor(), push(&app, "other", 3).descriptor()]);
    app.put_manifest("unsigned", &unsigned).expect(201);

    run_cli(&registry, &["retention", "run"]).expect_exit(0);
    assert_eq!(tags(&app), json!(["release", signature, "signed"]));
    app.delete_manifest("release").expect(202);
    run_cli(&registry, &["retention", "run"]).expect_exit(0);
    assert_eq!(used(&registry, "app"), 0);
}

#[test]
fn scheduled_runs_notify_webhooks_and_free_the_space() {
    let receiver = Receiver::start(200);
    let endpoints = json!([{ "name": "ci", "url": receiver.url() }]).to_string();
    let setup = Setup::default()
        .with("gc", "grace: 2s\nreadingdelay: 0s")
        .variable("REGISTRY_POLICY_RETENTIONINTERVAL", "1s")
        .variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints);
    let registry = Registry::start(setup);
    let app = registry.repository("app");
    push(&app, "old", 1);
    push(&app, "new", 2);
    apply(&registry, KEEP_LAST).expect_exit(0);
    let event = until("a deletion is delivered", LONG, || {
        receiver
            .events()
            .into_iter()
            .find(|it| it["action"] == "delete")
    });
    assert_eq!(event["target"]["tag"], "old");
    assert_eq!(event["actor"]["name"], "system:retention");
    registry.wait_for_objects(1);
    assert_eq!(tags(&app), json!(["new"]));
}

#[test]
fn pulls_on_a_follower_keep_an_image() {
    let group = Group::start(3);
    let leader = group.leader();
    let (node, app) = (
        &group.nodes[leader],
        group.client((leader + 1) % 3).repository("app"),
    );
    apply(
        node,
        "retention: [{repositories: [app], keep: {pulledwithin: 10m}}]",
    )
    .expect_exit(0);
    let [_, child, ..] = push_signed(&app, "by-child", 10);
    push(&app, "by-head", 1);
    push(&app, "unused", 2);
    for node in &group.nodes {
        node.advance_clock(Duration::from_mins(11));
    }
    until("only the unused tag expires", LONG, || {
        app.get_manifest(child.digest()).expect(200);
        app.head_manifest("by-head").expect(200);
        (column(&preview(node)["tags"], "tag") == json!(["unused"])).then_some(())
    });
}

#[test]
fn pulls_are_recorded_without_a_policy_and_at_shutdown() {
    let mut registry = start("{}");
    let app = registry.repository("app");
    push(&app, "old", 1);
    push(&app, "new", 2);
    app.get_manifest("old").expect(200);
    registry.stop();
    registry.run();
    let path = file(&registry, KEEP_LAST);
    let listed = run_cli_json(&registry, &["retention", "preview", "--policy", &path]);
    assert!(
        listed["tags"][0]["pulled_at_unix_ms"].as_u64() > Some(0),
        "{listed}"
    );
}

/// Runs retention, and returns what it removed.
fn totals(registry: &roadstead_tests::Registry) -> serde_json::Value {
    let result = run_cli_json(registry, &["retention", "run"]);
    json!({ "tags": result["tags"], "manifests": result["manifests"] })
}
