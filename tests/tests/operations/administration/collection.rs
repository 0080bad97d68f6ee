//! `roadstead gc`, including on a registry whose garbage becomes due almost immediately.

use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};

/// Returns a setup in which unreferenced content expires after two seconds and is deleted without
/// delay.
fn fast_gc() -> Setup {
    Setup::default().with("gc", "grace: 1s\nreadingdelay: 0s")
}

#[test]
fn status_is_printed_as_a_table_or_json() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("seen/here");
    repository.push_blob(b"nobody needs this");
    let status = run_cli_json(&registry, &["gc", "status"]);
    assert_eq!(status["is_leader"], true);
    assert_eq!(status["is_paused"], false);
    assert_eq!(status["rate"], 500);
    assert_eq!(status["backlog"]["links"], 1);
    assert_eq!(status["backlog"]["objects"], 0);
    assert_eq!(status["grace_ms"], 86_400_000);
    assert!(status["last_sweep"].is_null() && status["alarm"].is_null());
    let table = run_cli(&registry, &["gc", "status"]).expect_exit(0).stdout;
    for words in [
        "collection",
        "1, all still held",
        "up to 500 items/s",
        "1day",
    ] {
        assert!(table.contains(words), "{words}: {table}");
    }
}

#[test]
fn run_collects_expired_content_and_dry_run_only_counts() {
    let registry = Registry::start(fast_gc());
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    let repository = registry.repository("run/here");
    let unreferenced = repository.push_blob(&fixture::random(1, 5_000));
    let image = repository.push_image("latest", 2);
    until("the hold is over", LONG, || {
        let status = run_cli_json(&registry, &["gc", "status"]);
        let overdue = status["backlog"]["oldest_link_overdue_ms"].as_u64();
        overdue.filter(|overdue_ms| *overdue_ms > 0)
    });
    let events = run_cli_events(&registry, &["gc", "run", "--dry-run"]);
    let last = events.last().expect("an event");
    assert_eq!(last["is_finished"], true, "{events:?}");
    assert_eq!(last["collected"]["links"], 1, "{events:?}");
    let output = run_cli(&registry, &["gc", "run", "--dry-run"]).expect_exit(0);
    assert!(output.stdout.contains("nothing was changed"), "{output:?}");
    repository.get_blob(&unreferenced).expect(200);
    run_cli(&registry, &["gc", "run"]).expect_exit(7);
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);
    let events = run_cli_events(&registry, &["gc", "run", "--sweep"]);
    let last = events.last().expect("an event");
    assert_eq!(last["is_finished"], true, "{events:?}");
    assert_eq!(last["sweep"]["orphans"], 0, "{events:?}");
    until("it is collected", LONG, || {
        let status = run_cli_json(&registry, &["gc", "status"]);
        let collected = &status["collected"];
        (collected["objects"] == 1 && collected["bytes"] == 5_000).then_some(())
    });
    repository.get_blob(&unreferenced).expect(404);
    let status = run_cli_json(&registry, &["gc", "status"]);
    assert_eq!(status["collected"]["links"], 1);
    assert!(
        status["last_sweep"]["objects"].as_u64() >= Some(2),
        "{status}"
    );
    let gone = unreferenced.as_str();
    run_cli(&registry, &["gc", "explain", gone]).expect_failure(5, &["not found", gone]);
    repository
        .get_blob(&fixture::digest(&image.layers[0]))
        .expect(200);
}

#[test]
fn pause_survives_a_restart() {
    let mut registry = Registry::start(Setup::default());
    let paused = run_cli_json(&registry, &["gc", "pause"]);
    assert_eq!(paused["is_paused"], true);
    let words = &["paused", "gc resume"];
    run_cli(&registry, &["gc", "run"]).expect_failure(7, words);
    registry.restart();
    assert_eq!(
        run_cli_json(&registry, &["gc", "status"])["is_paused"],
        true
    );
    run_cli(&registry, &["gc", "run"]).expect_failure(7, words);
    let table = run_cli(&registry, &["gc", "status"]).expect_exit(0).stdout;
    assert!(table.contains("paused"), "{table}");
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);
    assert_eq!(
        run_cli_json(&registry, &["gc", "status"])["is_paused"],
        false
    );
    run_cli(&registry, &["gc", "run"]).expect_exit(0);
}

#[test]
fn each_digest_is_explained() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("told/here");
    let image = repository.push_image("latest", 1);
    let unreferenced = repository.push_blob(b"loose");
    let layer = fixture::digest(&image.layers[0]);
    let manifest = image.manifest.digest();

    let of_layer = run_cli_json(&registry, &["gc", "explain", layer.as_str()]);
    assert_eq!(of_layer["is_manifest"], false);
    assert_eq!(of_layer["blob"]["size"], image.layers[0].len());
    assert_eq!(of_layer["kept"][0]["repository"], "told/here");
    assert_eq!(of_layer["kept"][0]["referenced_by"][0], manifest.as_str());
    assert!(of_layer["kept"][0]["hold_remaining_ms"].is_null());

    let of_manifest = run_cli_json(&registry, &["gc", "explain", manifest.as_str()]);
    assert_eq!(of_manifest["is_manifest"], true);
    assert_eq!(of_manifest["kept"][0]["tags"][0], "latest");
    assert!(of_manifest["blob"].is_null());

    let of_loose = run_cli_json(&registry, &["gc", "explain", unreferenced.as_str()]);
    let held_ms = of_loose["kept"][0]["hold_remaining_ms"].as_u64();
    let held_ms = held_ms.expect("a hold");
    assert!((1..=2 * 86_400_000).contains(&held_ms), "{held_ms}");
    let output = run_cli(&registry, &["gc", "explain", unreferenced.as_str()]).expect_exit(0);
    assert!(output.stdout.contains("held for another"), "{output:?}");

    let unknown = fixture::unknown(7);
    run_cli(&registry, &["gc", "explain", unknown.as_str()]).expect_failure(5, &["not found"]);
    run_cli(&registry, &["gc", "explain", "latest"]).expect_failure(2, &["digest"]);
}

/// Tests the limit `EXPLANATION_ITEMS_MAX`.
#[test]
fn explain_lists_at_most_twenty_tags() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("told/often");
    let manifest = repository.push_image("t0", 1).manifest;
    for number in 1..21 {
        let tag = format!("t{number}");
        repository.put_manifest(tag, &manifest).expect(201);
    }
    let digest = manifest.digest();
    let explained = run_cli_json(&registry, &["gc", "explain", digest.as_str()]);
    let tags = explained["kept"][0]["tags"].as_array().expect("tags");
    assert_eq!(tags.len(), 20, "{explained}");
    assert_eq!(explained["has_more"], true, "{explained}");
}
