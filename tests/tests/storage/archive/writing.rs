//! Lag, pruning, and what the archive holds back.

use std::fs;

use roadstead_tests::archive::{assert_pulls, churn, restore, wait_until_archived};
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, directory, fixture};

use super::fixture::{bases, directory, segments, synchronous, wipe};

/// Runs `scenario` while a file is in the place of the segment directory.
fn while_unwritable<T>(registry: &Registry, scenario: impl FnOnce() -> T) -> T {
    // The first heartbeat is the last write of startup.
    until("startup is archived", LONG, || {
        directory::files(&registry.data().join("roadstead/v1/heartbeats")).pop()
    });
    wait_until_archived(registry);
    let (log, aside) = (
        directory(registry).join("log"),
        registry.directory().join("aside"),
    );
    fs::rename(&log, &aside).expect("it exists");
    fs::write(&log, "").expect("the name is free");
    let result = scenario();
    // The node may create the directory again as soon as the file is gone.
    fs::remove_file(&log).expect("it exists");
    fs::create_dir_all(&log).expect("the name is free");
    for file in directory::files(&aside) {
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
    let mut registry = Registry::start(
        Setup::default()
            .with_debug()
            .with("gc", "readingdelay: 0s\ntrash: 0s"),
    );
    registry.repository("old").push_image("v1", 1);
    let image = while_unwritable(&registry, || {
        run_cli(&registry, &["repository", "delete", "old", "--yes"]).expect_exit(0);
        let run = run_cli(&registry, &["gc", "run"]);
        assert!(run.stderr.contains("metadata archive"), "{run:?}");
        assert_eq!(registry.objects().finished, 2);
        until("the lag grows", LONG, || {
            (lag(&registry) > 1.0).then_some(())
        });
        let status = &run_cli_json(&registry, &["cluster", "status"])["archive"];
        assert!(
            status["lag_ms"].as_u64() > Some(1000) && status["error"].is_string(),
            "{status}"
        );
        registry.repository("app").push_image("v1", 2)
    });
    registry.wait_for_objects(2);
    until("the lag is gone", LONG, || {
        (lag(&registry) == 0.0).then_some(())
    });
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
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
        run_cli(&registry, &["cluster", "snapshot"]).expect_exit(0);
        until("a new base is written", LONG, || {
            (bases(&registry).len() > 1).then_some(())
        });
    });
    wait_until_archived(&registry);
    assert_eq!(bases(&registry).len(), 2);
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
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
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "v1", &image);
}

#[test]
fn synchronous_node_reveals_no_unarchived_push() {
    let registry = Registry::start(synchronous());
    let (app, other) = (registry.repository("app"), registry.repository("other"));
    let (old, new) = (app.push_image("old", 1), app.push_content(2));
    other.push_image("v1", 3);
    let blob = fixture::digest(b"blob");
    let layer = fixture::digest(&old.layers[0]);
    let mounted = registry.repository("mounted");
    let reads = || {
        [
            app.head_manifest("new"),
            app.get_manifest(new.manifest.digest()),
            app.head_blob(&blob),
            app.get_blob(&blob),
            mounted.head_blob(&layer),
            app.tags(""),
            app.referrers(&old.manifest.digest(), ""),
            registry.client().get("/v2/_catalog"),
            registry.client().get("/api/v1/repositories"),
        ]
        .map(|response| response.status)
    };
    while_unwritable(&registry, || {
        app.put_manifest("new", &new.manifest).expect(503);
        let upload = app.request("POST", &format!("blobs/uploads/?digest={blob}"));
        upload.body(*b"blob").send().expect(503);
        let mount = format!("blobs/uploads/?mount={layer}&from=app");
        mounted.request("POST", &mount).send().expect(503);
        assert_eq!(reads(), [503; 9]);
        assert_pulls(&app, "old", &old);
        other.tags("").expect(200);
        other.get_manifest("absent").expect(404);
        assert!(registry.client().is_ready());
    });
    until("the writes are archived", LONG, || {
        (reads() == [200; 9]).then_some(())
    });
}

#[test]
fn synchronous_node_reveals_no_unarchived_delete() {
    let registry = Registry::start(synchronous());
    let [tags, manifests, blobs, whole] =
        ["tags", "manifests", "blobs", "whole"].map(|name| registry.repository(name));
    tags.push_image("v1", 1);
    let digest = manifests.push_image("v1", 2).manifest.digest();
    let blob = blobs.push_blob(b"blob");
    whole.push_image("v1", 3);
    let reads = || {
        [
            tags.head_manifest("v1"),
            manifests.head_manifest("v1"),
            manifests.head_manifest(&digest),
            blobs.head_blob(&blob),
            whole.tags(""),
        ]
        .map(|response| response.status)
    };
    while_unwritable(&registry, || {
        // The second round must not report that they are gone already.
        for _ in 0..2 {
            tags.delete_manifest("v1").expect(503);
            manifests.delete_manifest(&digest).expect(503);
            blobs.delete_blob(&blob).expect(503);
            let deleted = run_cli(&registry, &["repository", "delete", "whole", "--yes"]);
            assert!(deleted.stderr.contains("archive"), "{deleted:?}");
        }
        assert_eq!(reads(), [503; 5]);
    });
    until("the deletes are archived", LONG, || {
        (reads() == [404; 5]).then_some(())
    });
}

#[test]
fn synchronous_node_announces_no_unarchived_push() {
    let receiver = Receiver::start(200);
    let endpoints = format!("endpoints:\n  - name: hook\n    url: {}", receiver.url());
    let registry = Registry::start(synchronous().with("notifications", &endpoints));
    let app = registry.repository("app");
    let image = app.push_content(1);
    receiver.wait_for(2);
    while_unwritable(&registry, || {
        app.put_manifest("v1", &image.manifest).expect(503);
        registry.wait_for_log(&["background worker failed", "notifications"]);
        assert_eq!(receiver.events().len(), 2);
    });
    assert_eq!(receiver.wait_for(3)[2]["target"]["tag"], "v1");
}
