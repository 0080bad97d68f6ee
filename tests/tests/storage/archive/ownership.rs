//! Newer state is never discarded silently, and only the verified owner acts.

use std::fs;

use roadstead_storage::path::MARKER_KEY;
use roadstead_tests::archive::{assert_pulls, restore, wait_until_archived};
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::client::Image;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, directory, fixture, process};

use super::fixture::{directory, wipe};

const REFUSAL: [&str; 4] = [
    "the directory ends at entry",
    "the archive at entry",
    "cluster restore --from-store",
    "cluster backup old.backup",
];

/// A stopped node whose data directory has the tag `old`, but not the returned image `newer`.
fn rolled_back(setup: Setup) -> (Registry, Image) {
    let mut registry = Registry::start(setup);
    let (app, copy) = (
        registry.repository("app"),
        registry.directory().join("copy"),
    );
    app.push_image("old", 1);
    registry.stop();
    directory::copy(&registry.metadata(), &copy);
    registry.run();
    let image = app.push_image("newer", 2);
    registry.stop();
    wipe(&mut registry);
    fs::rename(copy, registry.metadata()).expect("a writable directory");
    (registry, image)
}

/// Runs a `cluster` command that takes the node's configuration.
fn offline(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.current_dir(registry.directory()).arg("cluster");
    command
        .args(arguments)
        .arg("--config")
        .arg(registry.config());
    command.output().expect("the binary starts").into()
}

#[test]
fn old_data_directory_is_refused_and_the_newer_state_recovered() {
    let (mut registry, image) = rolled_back(Setup::default());
    let store = directory::snapshot(&registry.data().join("roadstead/v1"));
    // Each attempt appends to the log, until it is longer than the archive.
    for _ in 0..15 {
        registry.run_until_exit().expect_failure(&REFUSAL);
    }
    assert_eq!(
        directory::snapshot(&registry.data().join("roadstead/v1")),
        store
    );
    wipe(&mut registry);
    restore(&registry, &[]).expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "newer", &image);
}

#[test]
fn old_data_directory_can_be_kept_on_purpose() {
    let (mut registry, _) = rolled_back(Setup::default());
    registry.run_until_exit().expect_failure(&REFUSAL);
    offline(&registry, &["backup", "old.backup"]).expect_exit(0);
    wipe(&mut registry);
    offline(&registry, &["restore", "old.backup", "--take-over"]).expect_exit(0);
    registry.run();
    registry.repository("app").get_manifest("old").expect(200);
    registry.repository("app").get_manifest("newer").expect(404);
}

#[test]
fn unreadable_archive_postpones_the_comparison_and_deletes() {
    let (mut registry, _) = rolled_back(Setup::default());
    let index = directory(&registry).join("index");
    let aside = registry.directory().join("aside");
    fs::rename(&index, &aside).unwrap();
    std::os::unix::fs::symlink(&index, &index).unwrap();
    registry.run();
    registry.wait_for_log(&["cannot compare the metadata with its archive"]);
    registry.repository("app").get_manifest("old").expect(200);
    assert_ne!(run_cli(&registry, &["gc", "run", "--sweep"]).code, Some(0));
    assert_eq!(registry.objects().finished, 4);
    // Replaces the link in one step, so that the archive never appears empty.
    let link = registry.directory().join("link");
    std::os::unix::fs::symlink(&aside, &link).unwrap();
    fs::rename(link, index).unwrap();
    assert_eq!(registry.wait_for_exit().code(), Some(1));
    assert!(
        registry.stderr().contains(REFUSAL[0]),
        "{}",
        registry.logs()
    );
}

#[test]
fn rolled_back_cluster_is_refused() {
    let mut group = Group::start(3);
    group.client(0).repository("app").push_image("old", 1);
    for node in &mut group.nodes {
        node.kill();
        directory::copy(
            &node.directory().join("metadata"),
            &node.directory().join("copy"),
        );
    }
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    group.client(0).repository("app").push_image("newer", 2);
    wait_until_archived(&group.nodes[group.leader()]);
    group.nodes.iter_mut().for_each(Registry::kill);
    for node in &mut group.nodes {
        fs::remove_dir_all(node.directory().join("metadata")).unwrap();
        fs::rename(
            node.directory().join("copy"),
            node.directory().join("metadata"),
        )
        .unwrap();
        node.spawn();
    }
    // The last node may be left without a quorum.
    until("a majority refuses to start", LONG, || {
        let nodes = group.nodes.iter();
        let refused = nodes.filter(|node| node.stderr().contains(REFUSAL[0]));
        (refused.count() >= 2).then_some(())
    });
    assert!((0..3).all(|node| !group.client(node).is_ready()));
}

#[test]
fn superseded_node_serves_nothing_but_a_missing_marker_allows_pulls() {
    let mut group = Group::prepare(1);
    group.nodes[0].variable("REGISTRY_STORAGE_DELETE_ENABLED", "true");
    group.nodes[0].run();
    let successor = group.add_without_join();
    let (old, client) = (&group.nodes[0], group.client(0));
    let app = client.repository("app");
    let image = app.push_image("v1", 1);
    wait_until_archived(old);

    let mut files = directory::files(&group.blobs()).into_iter();
    let marker = files.find(|file| file.ends_with(MARKER_KEY)).unwrap();
    let content = fs::read(&marker).unwrap();
    fs::write(&marker, "garbage").unwrap();
    old.wait_for_log(&["cannot read the store marker"]);
    assert_pulls(&app, "v1", &image);
    fs::remove_file(&marker).unwrap();
    old.wait_for_log(&["is missing from the object store"]);
    assert_pulls(&app, "v1", &image);
    assert!(client.is_ready());
    fs::write(&marker, content).unwrap();

    let file = group.directory().join("backup").display().to_string();
    run_cli(old, &["cluster", "backup", &file]).expect_exit(0);
    offline(&group.nodes[successor], &["restore", &file, "--take-over"]).expect_exit(0);
    old.wait_for_log(&["restored elsewhere"]);
    assert!(!client.is_ready());
    let layer = fixture::digest(&image.layers[0]);
    for response in [
        client.get("/v2/"),
        client.get("/v2/_catalog"),
        client.get("/api/v1/repositories"),
        app.get_manifest("v1"),
        app.get_manifest(image.manifest.digest()),
        app.get_blob(&layer),
        app.tags(""),
        app.delete_manifest("v1"),
        app.delete_blob(&layer),
        app.put_manifest("v2", &image.manifest),
    ] {
        response.expect(503);
    }
    client.get("/livez").expect(200);
    let deleted = run_cli(old, &["repository", "delete", "app", "--yes"]);
    assert!(deleted.stderr.contains("restored elsewhere"), "{deleted:?}");
    // Its last writes can still be rescued.
    run_cli(old, &["cluster", "backup", &format!("{file}.last")]).expect_exit(0);
}

#[test]
fn superseded_node_without_a_quorum_stops_its_local_reads() {
    let mut group = Group::prepare_with(3, |_| {
        "reads:\n  local_after: 100ms\n  stale_tags: during-outage".to_owned()
    });
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let app = group.client(2).repository("app");
    app.push_image("v1", 1);
    let file = group.directory().join("backup").display().to_string();
    run_cli(&group.nodes[2], &["cluster", "backup", &file]).expect_exit(0);
    group.nodes[..2].iter_mut().for_each(Registry::kill);
    app.get_manifest("v1").expect(200);
    fs::remove_dir_all(group.nodes[0].directory().join("metadata")).unwrap();
    offline(&group.nodes[0], &["restore", &file, "--take-over"]).expect_exit(0);
    group.nodes[2].wait_for_log(&["restored elsewhere"]);
    app.get_manifest("v1").expect(503);
}
