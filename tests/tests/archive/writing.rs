//! Lag, pruning, and what the archive holds back.

use std::fs;

use roadstead_tests::archive::{assert_pulls, churn, restore, wait_until_archived};
use roadstead_tests::asked::{ask, ask_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, folder};

use super::fixture::{bases, directory, segments, synchronous, wipe};

/// Runs `scenario` while a file is in the place of the segment directory.
fn while_unwritable<T>(registry: &Registry, scenario: impl FnOnce() -> T) -> T {
    // The first heartbeat is the last write of startup.
    until("startup is archived", LONG, || {
        folder::files(&registry.data().join("roadstead/v1/heartbeats")).pop()
    });
    wait_until_archived(registry);
    let (log, aside) = (
        directory(registry).join("log"),
        registry.folder().join("aside"),
    );
    fs::rename(&log, &aside).expect("it exists");
    fs::write(&log, "").expect("the name is free");
    let result = scenario();
    // The node may create the directory again as soon as the file is gone.
    fs::remove_file(&log).expect("it exists");
    fs::create_dir_all(&log).expect("the name is free");
    for file in folder::files(&aside) {
        fs::rename(&file, log.join(file.file_name().expect("a name"))).expect("it exists");
    }
    result
}

fn lag(registry: &Registry) -> f64 {
    let metrics = registry.settled_metrics();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("roadstead_archive_lag_seconds "));
    value.expect("the metric exists").parse().expect("a number")
}

#[test]
fn failing_archive_shows_lag_and_holds_deletes_but_not_pushes() {
    let mut registry =
        Registry::start(Setup::default().with_debug().with("gc", "readingdelay: 0s"));
    registry.repository("old").push_image("v1", 1);
    let image = while_unwritable(&registry, || {
        ask(&registry, &["repository", "delete", "old", "--yes"]).ended(0);
        let run = ask(&registry, &["gc", "run"]);
        assert!(run.error.contains("metadata archive"), "{run:?}");
        assert_eq!(registry.objects().finished, 2);
        until("the lag grows", LONG, || {
            (lag(&registry) > 1.0).then_some(())
        });
        let status = &ask_json(&registry, &["cluster", "status"])["archive"];
        assert!(
            status["lag_ms"].as_u64() > Some(1000) && status["error"].is_string(),
            "{status}"
        );
        registry.repository("app").push_image("v1", 2)
    });
    registry.holds_objects(2);
    until("the lag is gone", LONG, || {
        (lag(&registry) == 0.0).then_some(())
    });
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).ended(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

#[test]
fn synchronous_node_acknowledges_nothing_unarchived() {
    let registry = Registry::start(synchronous());
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    while_unwritable(&registry, || {
        // A retry changes nothing, but must not succeed either.
        for _ in 0..2 {
            app.put_manifest("v2", &image.manifest).expect(503);
        }
        app.delete_manifest("v2").expect(503);
        assert_pulls(&app, "v1", &image);
    });
    app.put_manifest("v2", &image.manifest).expect(201);
}

#[test]
fn purged_log_is_bridged_by_a_new_base() {
    let mut registry = Registry::start(Setup::default().variable("ROADSTEAD_LOG_KEPT", "0"));
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    while_unwritable(&registry, || {
        for tag in 0..300 {
            app.put_manifest(tag, &image.manifest).expect(201);
        }
        ask(&registry, &["cluster", "snapshot"]).ended(0);
        until("a new base is written", LONG, || {
            (bases(&registry).len() > 1).then_some(())
        });
    });
    wait_until_archived(&registry);
    assert_eq!(bases(&registry).len(), 2);
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).ended(0);
    registry.run();
    assert_pulls(&app, "299", &image);
}

#[test]
fn expired_bases_and_segments_are_pruned() {
    let mut registry = Registry::start(synchronous());
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    let old = [bases(&registry), segments(&registry)].concat();
    churn(&mut registry);
    registry.restart();
    until("old objects are pruned", LONG, || {
        app.put_manifest("v2", &image.manifest).expect(201);
        old.iter().all(|file| !file.exists()).then_some(())
    });
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).ended(0);
    registry.run();
    assert_pulls(&app, "v1", &image);
}

#[test]
fn rolled_back_metadata_replaces_the_archive_only_after_verify() {
    for is_verified in [false, true] {
        let mut registry =
            Registry::start(Setup::default().variable("ROADSTEAD_HEARTBEAT_MS", "300"));
        let (app, copy) = (registry.repository("app"), registry.folder().join("copy"));
        registry.stop();
        folder::copy(&registry.metadata(), &copy);
        registry.run();
        app.push_image("newer", 1);
        wait_until_archived(&registry);
        registry.stop();
        wipe(&mut registry);
        fs::rename(copy, registry.metadata()).unwrap();
        registry.run();
        registry.says(&["does not replace the archive"]);
        if is_verified {
            ask(&registry, &["verify"]).ended(8);
            wait_until_archived(&registry);
        }
        wipe(&mut registry);
        let attempt = restore(&registry, &["--take-over"]);
        if !is_verified && attempt.code != Some(0) {
            // The rolled-back node has written a heartbeat that the archive lacks.
            let time = super::fixture::offered_time(attempt, "without archiving");
            restore(&registry, &["--take-over", "--at", &time]).ended(0);
        }
        registry.run();
        app.get_manifest("newer")
            .expect(if is_verified { 404 } else { 200 });
    }
}
