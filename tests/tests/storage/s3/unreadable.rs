//! Objects that keep failing while the store serves others.

use roadstead_tests::archive::{assert_pulls, restore, wait_until_archived};
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::digest;
use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Setup, moving};
use serde_json::json;

use super::mock::Mock;
use crate::operations::upkeep::scenario::{
    eventually, findings, run_in, wait_for_blob, wait_for_finding,
};

const UNCACHED: &str = "blobcache: {enabled: false}";

/// Makes the last matching object unreadable, and returns its key.
#[track_caller]
fn rot(store: &Mock, is_match: impl Fn(&str, &[u8]) -> bool) -> String {
    let mut bucket = store.bucket();
    let found = bucket
        .objects
        .iter()
        .rfind(|(key, content)| is_match(key, content));
    let key = found.expect("a matching object").0.clone();
    bucket.unreadable.insert(key.clone());
    key
}

#[track_caller]
fn rot_blob(store: &Mock, blob: &[u8]) -> String {
    rot(store, |_, content| content == blob)
}

#[track_caller]
fn assert_pull_fails(registry: &Registry, blob: &[u8]) {
    let request = format!(
        "GET /v2/app/blobs/{} HTTP/1.1\r\nHost: registry\r\n\r\n",
        digest(blob)
    );
    let (_, text) = Raw::round_trip(&registry.address(), request).expect_error(500);
    assert!(text.contains("missing or damaged"), "{text}");
}

#[test]
fn a_pull_reports_the_blob_beyond_a_restart_and_a_push_repairs_it() {
    let store = Mock::start();
    let mut registry = Registry::start(store.setup());
    let app = registry.repository("app");
    let layer = app.push_image("v1", 1).layers.remove(0);
    rot_blob(&store, &layer);
    assert_pull_fails(&registry, &layer);
    assert_eq!(
        findings(&registry, "services") + &findings(&registry, "store"),
        ""
    );
    registry.restart();
    let expected = format!("error: {} is damaged; it breaks app:v1\n", digest(&layer));
    assert_eq!(findings(&registry, "blobs"), expected);
    app.head_blob(&digest(&layer)).expect(404);
    app.push_blob(&layer);
    wait_for_blob(&app, &layer);
    assert_eq!(findings(&registry, "blobs"), "");
}

#[test]
fn a_throttled_blob_is_not_damaged() {
    let store = Mock::start();
    let registry = Registry::start(store.setup().with("storage", UNCACHED));
    let app = registry.repository("app");
    let layer = app.push_image("v1", 1).layers.remove(0);
    let key = rot_blob(&store, &layer);
    store.bucket().throttled.insert(key);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            app.get_blob(&digest(&layer))
                .expect_error(503, "UNAVAILABLE")
        });
        run_cli(&registry, &["verify", "--hash"]).expect_exit(8);
    });
    app.head_blob(&digest(&layer)).expect(200);
    assert_eq!(findings(&registry, "blobs"), "");
}

#[test]
fn a_move_does_not_leave_out_an_unreadable_segment() {
    let store = Mock::start();
    let next = "next: {filesystem: {rootdirectory: '{folder}/next'}}";
    let registry = Registry::start(store.setup().with("storage", next));
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    wait_until_archived(&registry);
    rot(&store, |key, _| key.contains("/archive/log/"));
    moving::run(&registry, "start").expect_exit(0);
    moving::wait_for(&registry, |it| it.to_string().contains("is unreadable"));
    moving::run(&registry, "finish --yes").expect_exit(7);
    moving::run(&registry, "finish --yes --allow-missing").expect_exit(0);
    assert_pulls(&app, "v1", &image);
}

#[test]
fn the_scrub_repairs_from_the_cache_and_keeps_the_old_object() {
    let store = Mock::start();
    let registry = Registry::start(store.setup().with("scrub", "period: 1s"));
    let app = registry.repository("app");
    let layer = app.push_image("v1", 1).layers.remove(0);
    app.get_blob(&digest(&layer)).expect(200);
    let key = rot_blob(&store, &layer);
    registry.wait_for_log(&["scrub found", "SlowDownRead"]);
    registry.wait_for_log(&["damaged blob repaired", "blob cache"]);
    run_cli(&registry, &["verify", "--hash"]).expect_exit(0);
    assert!(store.bucket().objects.contains_key(&key));
}

#[test]
fn everything_works_again_after_a_partial_outage() {
    let store = Mock::start();
    let registry = Registry::start(store.setup().with("storage", UNCACHED));
    let app = registry.repository("app");
    let [pulled, idle] = [1, 2].map(|seed| app.push_image(&format!("v{seed}"), seed));
    let keys = [&pulled, &idle].map(|image| rot_blob(&store, &image.layers[0]));
    run_cli(&registry, &["verify", "--hash"]).expect_exit(8);
    wait_for_finding(&registry, "blobs", &["app:v2"]);
    assert_pull_fails(&registry, &pulled.layers[0]);
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    run_cli(&registry, &["gc", "run", "--older-than=0s", "--yes"]).expect_exit(0);

    store.bucket().unreadable.clear();
    assert_pulls(&app, "v1", &pulled);
    eventually("the other mark clears", || {
        findings(&registry, "blobs").is_empty()
    });
    assert_pulls(&app, "v2", &idle);
    assert!(
        keys.iter()
            .all(|key| store.bucket().objects.contains_key(key))
    );
}

#[test]
fn pulls_neither_serve_wrong_bytes_nor_download_them_each_time() {
    let store = Mock::start();
    let registry = Registry::start(store.setup().with("storage", UNCACHED));
    let layer = registry
        .repository("app")
        .push_image("v1", 1)
        .layers
        .remove(0);
    let key = rot_blob(&store, &layer);
    store.bucket().objects.get_mut(&key).unwrap()[0] ^= 1;
    assert_pull_fails(&registry, &layer);
    store.bucket().unreadable.clear();
    let reads = || {
        store
            .bucket()
            .reads
            .iter()
            .filter(|read| **read == key)
            .count()
    };
    eventually("the object is read again", || {
        assert_pull_fails(&registry, &layer);
        reads() > 0
    });
    assert_pull_fails(&registry, &layer);
    let before = reads();
    assert_pull_fails(&registry, &layer);
    assert_eq!(reads(), before);
}

#[test]
fn a_rule_names_the_image_and_copies_the_others() {
    let (store, target) = (Mock::start(), Registry::start(Setup::default()));
    let url = format!("http://{}", target.address());
    let rules = json!([{ "name": "all", "direction": "push", "url": url, "repositories": ["**"], "manual": true }]);
    let source = Registry::start(
        store
            .setup()
            .variable("REGISTRY_REPLICATION_RULES", &rules.to_string()),
    );
    let [bad, good] = [1, 2].map(|seed| {
        source
            .repository("app")
            .push_image(&format!("v{seed}"), seed)
    });
    rot_blob(&store, &bad.layers[0]);
    let run = run_cli(&source, &["replication", "run"]).expect_exit(1);
    assert!(
        run.stdout.contains("fail app:v1") && run.stdout.contains("damaged"),
        "{run:?}"
    );
    assert_pulls(&target.repository("app"), "v2", &good);
}

#[test]
fn the_last_segment_does_not_stop_a_node_that_has_its_entries() {
    let store = Mock::start();
    let mut registry = Registry::start(store.setup());
    registry.repository("app").push_image("v1", 1);
    registry.stop();
    rot(&store, |key, _| key.contains("/archive/log/"));
    registry.run();
    registry.repository("app").push_image("v2", 2);
    wait_until_archived(&registry);
    run_cli(&registry, &["verify"]).expect_exit(0);
}

/// A node without a data directory must not start from an earlier state while `part` is unreadable.
fn check_is_not_absent(part: &str) {
    let store = Mock::start();
    let mut registry = Registry::start(store.stateless());
    let image = registry.repository("app").push_image("v1", 1);
    registry.stop();
    rot(&store, |key, _| key.contains(part));
    let before = store.bucket().objects.clone();
    registry
        .run_until_exit()
        .expect_failure(&["cannot read this one"]);
    restore(&registry, &[]).expect_failure(1, &["cannot read this one"]);
    assert!(store.bucket().objects == before);
    store.bucket().unreadable.clear();
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

#[test]
fn the_archive_does_not_end_before_an_unreadable_segment() {
    check_is_not_absent("/archive/log/");
}

#[test]
fn an_unreadable_head_is_not_absent() {
    check_is_not_absent(".head");
}

#[test]
fn a_store_with_an_unreadable_marker_is_not_unused() {
    check_is_not_absent("v1/cluster");
}

#[test]
fn an_operator_repairs_the_marker() {
    let store = Mock::start();
    let mut registry = Registry::start(store.setup());
    let image = registry.repository("app").push_image("v1", 1);
    registry.stop();
    rot(&store, |key, _| key.ends_with("v1/cluster"));
    run_in(
        registry.directory(),
        "cluster repair-marker --config config.yml",
    )
    .expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}
