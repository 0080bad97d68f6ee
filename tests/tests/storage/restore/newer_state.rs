//! Newer state is never discarded silently.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::archive::{assert_pulls, wait_until_archived};
use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json, run_on_terminal};
use roadstead_tests::release::back_up;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, directory, fixture, tree};
use serde_json::json;

use super::scenario::{lose_metadata, now, offline, offline_json};

/// A stopped registry whose file `backup` has only `latest`. The archive has moved that tag to the
/// image of seed 2 and added `new`.
fn with_outdated_backup(setup: Setup) -> Registry {
    let mut registry = Registry::start(setup);
    let app = registry.repository("app");
    app.push_image("latest", 1);
    back_up(&registry);
    app.push_image("latest", 2);
    app.push_image("new", 3);
    lose_metadata(&mut registry);
    registry
}

#[test]
fn older_backup_warns_and_the_newer_state_survives_a_sweep() {
    let mut registry = with_outdated_backup(Setup::default());
    let restored = offline(&registry, &["restore", "backup", "--output", "json"]).expect_exit(0);
    let report: serde_json::Value = serde_json::from_str(&restored.stdout).unwrap();
    let newer = &report["newer_archive"];
    for index in [&report["index"], &newer["index"]] {
        assert!(
            restored.stderr.contains(&format!("index {index} ")),
            "{restored:?}"
        );
    }
    assert!(restored.stderr.contains("the archive is newer"));
    assert_eq!(report["lost_tags"], json!(["app:new"]));
    assert_eq!(report["rewound_tags"], json!(["app:latest"]));

    registry.run();
    let app = registry.repository("app");
    assert_pulls(&app, "latest", &tree::image(1));
    assert!(
        !run_cli(&registry, &["verify"])
            .expect_exit(0)
            .stdout
            .contains("sweep")
    );
    let orphan = "roadstead/v1/objects/3f/3fa9c1d2-0000-4000-8000-000000009b1e";
    tree::write(registry.data().join(orphan), "no restore point needs this");
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    assert!(!registry.data().join(orphan).exists());

    lose_metadata(&mut registry);
    let at = newer["at"].as_str().unwrap();
    offline(&registry, &["restore", "--from-store", "--at", at]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "latest", &tree::image(2));
    assert_pulls(&app, "new", &tree::image(3));
}

#[test]
fn sweep_deletes_the_newer_blobs_once_their_restore_points_expire() {
    let mut registry = with_outdated_backup(Setup::default().with("gc", "readingdelay: 1s"));
    offline(&registry, &["restore", "backup"]).expect_exit(0);
    registry.run();
    run_cli(&registry, &["verify"]).expect_exit(0);
    until("only the restored image is left", LONG, || {
        run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
        (registry.objects().finished == 2).then_some(())
    });
    assert_pulls(&registry.repository("app"), "latest", &tree::image(1));
}

/// Restores `backup` on a pseudo-terminal and types `response`.
fn restore_on_terminal(registry: &Registry, response: &str) -> CliOutput {
    let line = "cluster restore backup --take-over --config config.yml";
    run_on_terminal(registry, line, response)
}

#[test]
fn terminal_is_asked_before_an_older_backup_is_restored() {
    let registry = with_outdated_backup(Setup::default());
    let store = directory::snapshot(&registry.data());
    let declined = restore_on_terminal(&registry, "").expect_exit(1).stdout;
    for words in [
        "archive is newer",
        "lost tag: app:new",
        "nothing was restored",
    ] {
        assert!(declined.contains(words), "{declined}");
    }
    assert_eq!(directory::snapshot(&registry.data()), store);
    let accepted = restore_on_terminal(&registry, "y").expect_exit(0).stdout;
    assert_eq!(accepted.matches("archive is newer").count(), 1);
    assert!(registry.metadata().exists());
}

#[test]
fn backup_is_restored_although_the_archive_is_corrupt() {
    let mut registry = with_outdated_backup(Setup::default());
    for file in directory::files(&registry.data().join("roadstead/v1/archive")) {
        fs::write(file, "corrupt").unwrap();
    }
    let restored = offline(&registry, &["restore", "backup"])
        .expect_exit(0)
        .stdout;
    assert!(restored.contains("cannot read the latest archived state"));
    registry.run();
    assert_pulls(&registry.repository("app"), "latest", &tree::image(1));
}

#[test]
fn backup_is_not_restored_while_the_archive_is_denied() {
    let mut registry = Registry::start_unprivileged(Setup::default());
    registry.repository("app").push_image("latest", 1);
    back_up(&registry);
    lose_metadata(&mut registry);
    let set_mode = |path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
    let (backup, archive) = (
        registry.directory().join("backup"),
        registry.data().join("roadstead/v1/archive"),
    );
    set_mode(&backup, 0o644).unwrap();
    let restore = || {
        let mut command = registry.bare_command();
        command.args(["cluster", "restore"]).arg(&backup);
        command.arg("--config").arg(registry.config());
        command.env("ROADSTEAD_HEARTBEAT_MS", "100");
        CliOutput::from(command.output().unwrap())
    };

    set_mode(&archive, 0).unwrap();
    let error = restore().expect_exit(1).stderr;
    for words in ["revocations", "permission denied", "restore again"] {
        assert!(error.contains(words), "{error}");
    }
    assert!(!registry.metadata().exists());

    set_mode(&archive, 0o700).unwrap();
    restore().expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "latest", &tree::image(1));
}

#[test]
fn pause_survives_a_restore_and_keeps_later_points() {
    for is_file in [false, true] {
        let setup = Setup::default().with("gc", "readingdelay: 0s");
        let mut registry = Registry::start(setup);
        wait_until_archived(&registry);
        back_up(&registry);
        let before = now();
        let app = registry.repository("app");
        let image = app.push_image("later", 1);
        let after = now();
        run_cli(&registry, &["gc", "pause"]).expect_exit(0);
        registry.kill();
        fs::remove_dir_all(registry.metadata()).unwrap();
        let arguments = if is_file {
            vec!["restore", "backup"]
        } else {
            vec!["restore", "--from-store", "--at", &before]
        };
        let restored = offline(&registry, &arguments).expect_exit(0).stdout;
        assert!(restored.contains("stays paused"), "{restored}");

        registry.variable("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", "100");
        registry.variable("ROADSTEAD_ARCHIVE_BASE_BYTES", "1");
        registry.run();
        run_cli(&registry, &["verify"]).expect_exit(0);
        assert_eq!(
            run_cli_json(&registry, &["gc", "status"])["is_paused"],
            true
        );
        // Maintenance prunes before it writes a base.
        let index = registry.data().join("roadstead/v1/archive/index");
        let count = directory::files(&index).len();
        let mut seeds = 0..;
        until("maintenance has run", LONG, || {
            // A new base is due once the log outweighs the last one.
            let other = registry.repository("other");
            let padding = json!({ "padding": format!("{:?}", fixture::random(seeds.next().unwrap(), 20_000)) });
            let manifest = other.push_content(2).manifest.with("annotations", padding);
            other.put_manifest("v1", &manifest).expect(201);
            (directory::files(&index).len() > count + 1).then_some(())
        });
        lose_metadata(&mut registry);
        offline(&registry, &["restore", "--from-store", "--at", &after]).expect_exit(0);
        registry.run();
        assert_pulls(&app, "later", &image);
    }
}

#[test]
fn collected_garbage_does_not_block_a_point_in_time() {
    let mut registry = Registry::start(Setup::default());
    wait_until_archived(&registry);
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    app.push_blob(b"no manifest references this");
    let before = now();
    run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    registry.wait_for_objects(2);
    lose_metadata(&mut registry);
    let report = offline_json(&registry, &["restore", "--from-store", "--at", &before], 0);
    assert_eq!(
        (&report["missing"], &report["unneeded"]),
        (&json!(1), &json!(1))
    );
    registry.run();
    assert_pulls(&app, "v1", &image);
}

#[test]
fn list_and_dry_run_name_points_and_tags_and_write_nothing() {
    let mut registry = Registry::start(Setup::default());
    wait_until_archived(&registry);
    let (app, gone) = (registry.repository("app"), registry.repository("gone"));
    app.push_image("latest", 1);
    let child = gone.push_image("child", 2).manifest.descriptor();
    let index = roadstead_tests::fixture::index(&[child]);
    gone.put_manifest("multi", &index).expect(201);
    back_up(&registry);
    let before = now();
    app.push_image("latest", 3);
    app.push_image("new", 4);
    run_cli(&registry, &["repository", "delete", "gone", "--yes"]).expect_exit(0);
    run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    offline(&registry, &["restore", "--from-store", "--dry-run"]).expect_exit(0);
    assert!(registry.stop().success());

    let files = directory::snapshot(registry.directory());
    let points = offline_json(&registry, &["restore", "--list"], 0)["restore_points"].take();
    assert_eq!(points.as_array().unwrap().len(), 1, "{points}");
    let [from, to] = ["from", "to"].map(|end| points[0][end]["at"].as_str().unwrap());
    assert!(from <= before.as_str() && before.as_str() < to, "{points}");
    assert!(
        offline(&registry, &["restore", "--list"])
            .expect_exit(0)
            .stdout
            .contains(to)
    );
    let dry_run = |source: &[&str], code| {
        offline_json(
            &registry,
            &[&["restore", "--dry-run"], source].concat(),
            code,
        )
    };
    for source in [&["backup"][..], &["--from-store", "--at", &before]] {
        let report = dry_run(source, 8);
        assert_eq!(report["lost_tags"], json!(["app:new"]));
        assert_eq!(report["rewound_tags"], json!(["app:latest"]));
        assert_eq!(
            report["incomplete_tags"],
            json!(["gone:child", "gone:multi"])
        );
    }
    assert_eq!(
        dry_run(&["--from-store", "--at", to], 0)["lost_tags"],
        json!([])
    );
    assert_eq!(directory::snapshot(registry.directory()), files);
}
