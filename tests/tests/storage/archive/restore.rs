//! Restoring the latest state or an earlier one.

use std::fs;
use std::os::unix::fs::FileExt;
use std::time::SystemTime;

use roadstead_tests::archive::{assert_pulls, restore, wait_until_archived};
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, directory, process, release};

use super::fixture::{bases, synchronous, wipe};

/// A value for `--at` that separates earlier requests from later ones.
fn now() -> String {
    let read = || humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    let time = read();
    until("the clock advances", LONG, || {
        (read() != time).then_some(())
    });
    time
}

#[test]
fn shutdown_flushes_and_the_store_alone_restores() {
    let mut registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let first = app.push_image("v1", 1);
    registry.restart();
    let second = app.push_image("v2", 2);
    registry.stop();
    assert_eq!(
        bases(&registry).len(),
        1,
        "a restart continues the timeline"
    );
    restore(&registry, &[]).expect_failure(1, &["already contains metadata"]);
    wipe(&mut registry);
    registry
        .run_until_exit()
        .expect_failure(&["cluster restore --from-store"]);
    assert!(!registry.metadata().exists());
    // The second restore follows one whose node never started.
    restore(&registry, &[]).expect_exit(0);
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "v1", &first);
    assert_pulls(&app, "v2", &second);
    run_cli(&registry, &["verify"]).expect_exit(0);
}

#[test]
fn data_of_the_first_release_is_archived_after_its_raise() {
    let mut registry = release::unpack();
    registry.run();
    wait_until_archived(&registry);
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    release::RELEASES[0].check(&registry);
    assert_eq!(release::levels(&registry)[0], release::FLOOR);
}

#[test]
fn clock_jumps_do_not_move_a_restore_point() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    // The node reads the file all the time, so it must never be empty.
    let set_clock = |offset: &str| clock.as_file().write_all_at(offset.as_bytes(), 0).unwrap();
    set_clock("+0h");
    let mut registry = Registry::start(synchronous().with_clock(clock.path()));
    wait_until_archived(&registry);
    let app = registry.repository("app");
    set_clock("+2h");
    app.push_image("ahead", 1);
    set_clock("+0h");
    let image = app.push_image("corrected", 2);
    let time = now();
    app.delete_manifest(image.manifest.digest()).expect(202);
    set_clock("-2h");
    app.push_image("behind", 3);
    set_clock("+0h");
    registry.stop();
    wipe(&mut registry);

    let restored = restore(&registry, &["--at", &time, "--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "corrected", &image);
    app.get_manifest("behind").expect(404);

    assert!(restored.stdout.contains("clock was set back"));
    let offered = restored.stdout.rsplit("--at ").next().unwrap();
    wipe(&mut registry);
    restore(&registry, &["--at", &offered[..time.len()], "--take-over"]).expect_exit(0);
    registry.run();
    app.get_manifest("behind").expect(200);
}

#[test]
fn snapshots_from_a_wrong_clock_do_not_move_a_restore_point() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    let set_clock = |offset: &str| clock.as_file().write_all_at(offset.as_bytes(), 0).unwrap();
    set_clock("+2h");
    let setup = synchronous().variable("ROADSTEAD_ARCHIVE_BASE_BYTES", "1");
    let mut registry = Registry::start(setup.with_clock(clock.path()));
    wait_until_archived(&registry);
    let app = registry.repository("app");
    set_clock("+0h");
    let image = app.push_image("corrected", 1);
    let time = now();
    app.delete_manifest(image.manifest.digest()).expect(202);
    set_clock("-2h");
    let earlier = bases(&registry).pop();
    until("another base is written", LONG, || {
        app.push_image("behind", 2);
        (bases(&registry).pop() != earlier).then_some(())
    });
    set_clock("+0h");
    app.push_image("last", 3);
    registry.stop();
    wipe(&mut registry);

    restore(&registry, &["--at", &time, "--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "corrected", &image);
    app.get_manifest("behind").expect(404);
}

#[test]
fn a_clock_that_is_ahead_expires_no_restore_point() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    let set_clock = |offset: &str| clock.as_file().write_all_at(offset.as_bytes(), 0).unwrap();
    set_clock("+0d");
    let setup = synchronous()
        .variable("ROADSTEAD_ARCHIVE_BASE_BYTES", "1")
        .variable("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", "100");
    let mut registry = Registry::start(setup.with_clock(clock.path()));
    wait_until_archived(&registry);
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    let time = now();
    app.delete_manifest(image.manifest.digest()).expect(202);
    // Maintenance prunes before it writes a base.
    for offset in ["+0d", "+0d", "+9d", "+9d"] {
        set_clock(offset);
        let earlier = bases(&registry).pop();
        until("another base is written", LONG, || {
            app.push_image("other", 2);
            (bases(&registry).pop() != earlier).then_some(())
        });
    }
    set_clock("+0d");
    app.push_image("last", 3);
    registry.stop();
    wipe(&mut registry);

    restore(&registry, &["--at", &time, "--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "v1", &image);
}

#[test]
fn mistaken_delete_is_undone_and_so_is_the_restore() {
    let mut registry = Registry::start(Setup::default());
    wait_until_archived(&registry);
    let (app, other) = (registry.repository("app"), registry.repository("other"));
    let deleted = app.push_image("v1", 1);
    let before = now();
    app.delete_manifest(deleted.manifest.digest()).expect(202);
    let later = other.push_image("v1", 2);
    let after = now();
    for (time, present, image, absent) in [
        (before, &app, deleted, &other),
        (after, &other, later, &app),
    ] {
        registry.stop();
        wipe(&mut registry);
        restore(&registry, &["--at", &time]).expect_exit(0);
        registry.run();
        assert_pulls(present, "v1", &image);
        absent.get_manifest("v1").expect(404);
    }
}

#[test]
fn point_whose_blobs_are_gone_needs_consent() {
    let mut registry = Registry::start(synchronous().with("gc", "readingdelay: 0s\ntrash: 0s"));
    registry.repository("app").push_image("v1", 1);
    let before = now();
    run_cli(&registry, &["repository", "delete", "app", "--yes"]).expect_exit(0);
    registry.wait_for_objects(0);
    registry.stop();
    wipe(&mut registry);
    let store = directory::snapshot(&registry.data());
    for (arguments, code, message) in [
        (vec!["--at", &before], 1, "2 blobs"),
        (vec!["--at", "2001-01-01"], 1, "earliest restorable point"),
        (vec!["--at", "2999-01-01"], 2, "in the future"),
        (vec!["--at", "noon"], 2, "expected a time"),
        (vec!["--allow-missing"], 2, "--at"),
        (vec!["file.backup"], 2, "cannot be used with"),
    ] {
        restore(&registry, &arguments).expect_failure(code, &[message]);
    }
    let mut command = process::command();
    command.args(["cluster", "restore", "--at", &before, "--config"]);
    let output = command.arg(registry.config()).output().unwrap();
    CliOutput::from(output).expect_failure(2, &["not provided", "--from-store"]);
    assert_eq!(directory::snapshot(&registry.data()), store);
    let restored = restore(&registry, &["--at", &before, "--allow-missing"]).expect_exit(8);
    assert_eq!(restored.stdout.matches("missing: sha256:").count(), 2);
}

#[test]
fn running_registry_is_not_taken_over() {
    for setup in [Setup::default(), synchronous()] {
        let setup = setup.variable("ROADSTEAD_HEARTBEAT_MS", "200");
        let registry =
            Registry::start(setup.variable("REGISTRY_CLUSTER_DATADIR", "{folder}/running"));
        wait_until_archived(&registry);
        restore(&registry, &[]).expect_failure(1, &["Watching the store", "still running"]);
        assert!(!registry.metadata().exists());
        registry.repository("app").push_image("v1", 1);
    }
}

#[test]
fn members_that_started_without_metadata_can_still_be_restored() {
    let mut group = Group::start(2);
    let image = group.client(0).repository("app").push_image("v1", 1);
    wait_until_archived(&group.nodes[1 - group.leader()]);
    for node in &mut group.nodes {
        node.kill();
        fs::remove_dir_all(node.directory().join("metadata")).unwrap();
    }
    // The member with the lower address tries to bootstrap, and the other waits for it.
    let waiting = usize::from(group.address(0) < group.address(1));
    group.nodes[waiting].spawn();
    let refused = &mut group.nodes[1 - waiting];
    refused
        .run_until_exit()
        .expect_failure(&["cluster restore --from-store"]);
    assert!(!refused.directory().join("metadata").exists());
    group.nodes[waiting].kill();
    restore(&group.nodes[waiting], &["--take-over"]).expect_exit(0);
    for node in [waiting, 1 - waiting] {
        group.nodes[node].run();
        assert_pulls(&group.client(node).repository("app"), "v1", &image);
    }
}
