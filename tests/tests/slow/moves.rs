//! Moves between real object stores, under load and with killed leaders.
//!
//! `make moves` runs this suite with MinIO as the outer store and Garage as the inner one.

use std::fs;

use roadstead_tests::archive::{assert_pulls, restore};
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::directory::lose;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::moving::{Load, configure, directory, run, wait_for, wait_for_phase};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Bucket, BucketRoot, Group, Mount, Proxy, Registry, Setup};

const STREAMED: &str = "\nredirect:\n  disable: true";

/// Returns the driver settings for a new root in a bucket.
fn fresh(bucket: &Bucket) -> String {
    bucket.storage(&BucketRoot::fresh().root)
}

/// Returns a new root in MinIO that is gone once the proxy is dropped.
fn removable_minio() -> (Proxy, String) {
    let proxy = Proxy::in_front_of(Bucket::outer().address());
    let storage = fresh(&Bucket::outer().via(&proxy.address()));
    (proxy, storage)
}

fn prepare(count: usize) -> Group {
    let mut group = Group::prepare(count);
    while group.nodes.len() < 3 {
        group.add();
    }
    for node in &mut group.nodes {
        // Requests must outlast an election on a busy machine.
        node.variable("REGISTRY_CLUSTER_PROPOSALTIMEOUT", "25s");
    }
    group
}

/// Kills or stops a node, and starts it with its current configuration file.
fn restart(group: &mut Group, load: &Load, node: usize, is_killed: bool) {
    load.toggle(node);
    if is_killed {
        group.nodes[node].kill();
    } else {
        assert!(group.nodes[node].stop().success());
    }
    group.nodes[node].run();
    load.toggle(node);
    load.advance(5);
}

fn kill_leader(group: &mut Group, load: &Load) {
    let leader = group.leader();
    restart(group, load, leader, true);
}

/// Copies a blob that needs several parts, with two leader kills on the way.
fn copy_and_finish(group: &mut Group, load: &Load, kill: impl Fn(&mut Group)) {
    let large = group.nodes[0]
        .repository("large")
        .push_blob(&random(1, 25 << 20));
    load.advance(20);
    run(&group.nodes[0], "start --bandwidth 1MiB").expect_exit(0);
    for _ in 0..2 {
        wait_for(&group.nodes[0], |it| {
            it["bytes_per_second"].as_u64() > Some(0)
        });
        kill(group);
    }
    run(&group.nodes[0], "start --wait --bandwidth 0").expect_exit(0);
    load.advance_all();
    run(&group.nodes[0], "finish --yes --cancel-uploads").expect_exit(0);
    load.advance(5);
    group.nodes[0]
        .repository("large")
        .head_blob(&large)
        .expect(200);
}

#[test]
fn one_node_moves_from_a_directory_to_minio_and_grows_to_three() {
    let mut group = prepare(1);
    let (old, minio) = (group.directory().join("old"), fresh(&Bucket::outer()));
    let clustered = fs::read_to_string(group.nodes[0].config()).unwrap();
    let is_alone = |line: &&str| {
        !["  listen:", "  members:"]
            .iter()
            .any(|it| line.starts_with(it))
    };
    let alone = Vec::from_iter(clustered.lines().filter(is_alone)).join("\n");
    group.nodes[0].write_config(&alone);
    configure(&group.nodes[0], &directory(&old), Some(&minio));
    group.nodes[0].run();
    let load = Load::new(&group.nodes);
    load.during(|| {
        copy_and_finish(&mut group, &load, |group| restart(group, &load, 0, true));
        lose(&old);
        group.nodes[0].write_config(&clustered);
        for node in &group.nodes {
            configure(node, &minio, None);
        }
        restart(&mut group, &load, 0, false);
        for node in [1, 2] {
            group.nodes[node].run();
            load.toggle(node);
        }
        until("three nodes vote", LONG, || {
            let status = run_cli_json(&group.nodes[0], &["cluster", "status"]);
            let members = status["members"].as_array()?.iter();
            (members.filter(|it| it["is_voter"] == true).count() == 3).then_some(())
        });
        kill_leader(&mut group, &load);
    });
    load.check(&group.client(2));
    run_cli(&group.nodes[1], &["verify", "--hash"]).expect_exit(0);
}

#[test]
fn a_cluster_moves_from_minio_to_garage_which_alone_restores_it() {
    let mut group = prepare(3);
    let ((proxy, minio), garage) = (removable_minio(), fresh(&Bucket::from_env()));
    for node in &mut group.nodes {
        configure(node, &minio, Some(&garage));
        node.spawn();
    }
    group.wait_until_ready();
    let load = Load::new(&group.nodes);
    load.during(|| {
        copy_and_finish(&mut group, &load, |group| kill_leader(group, &load));
        load.advance(10);
        drop(proxy);
        kill_leader(&mut group, &load);
        for node in 0..3 {
            configure(&group.nodes[node], &garage, None);
            restart(&mut group, &load, node, false);
        }
    });
    load.check(&group.client(1));
    roadstead_tests::archive::wait_until_archived(&group.nodes[group.leader()]);
    for node in &mut group.nodes {
        node.kill();
        fs::remove_dir_all(node.directory().join("metadata")).unwrap();
    }
    restore(&group.nodes[0], &["--take-over"]).expect_exit(0);
    group.nodes[0].run();
    load.check(&group.client(0));
    run_cli(&group.nodes[0], &["verify", "--hash"]).expect_exit(0);
}

fn single(setup: Setup, main: &str, next: &str) -> Registry {
    let mut node = Registry::prepare(setup.with("http", "addr: 127.0.0.1:{port}"));
    configure(&node, main, Some(next));
    node.run();
    node
}

#[test]
fn a_node_without_a_data_directory_is_killed_in_every_phase() {
    let ((proxy, minio), garage) = (removable_minio(), fresh(&Bucket::from_env()));
    let setup = Setup::empty().variable("ROADSTEAD_ARCHIVE_HEAD_MS", "500");
    let mut node = single(setup, &format!("{minio}{STREAMED}"), &garage);
    let (mut images, mut proxy) = (Vec::new(), Some(proxy));
    for command in [
        "status",
        "start --bandwidth 1",
        "start --wait --bandwidth 0",
        "finish --yes",
    ] {
        until("the node has verified its store", LONG, || {
            (run(&node, command).code == Some(0)).then_some(())
        });
        proxy.take_if(|_| command.starts_with("finish"));
        let tag = images.len().to_string();
        images.push(node.repository("app").push_image(&tag, images.len() as u64));
        node.kill();
        node.run();
        for (tag, image) in images.iter().enumerate() {
            assert_pulls(&node.repository("app"), &tag.to_string(), image);
        }
    }
    wait_for_phase(&node, "finished");
}

#[test]
fn a_node_that_still_names_only_the_stopped_bucket_says_what_to_change() {
    let ((proxy, minio), garage) = (removable_minio(), fresh(&Bucket::from_env()));
    let setup = Setup::empty().with("cluster", "datadir: {folder}/metadata");
    let mut node = single(setup, &minio, &garage);
    run(&node, "start --wait").expect_exit(0);
    run(&node, "finish --yes").expect_exit(0);
    assert!(node.stop().success());
    drop(proxy);
    configure(&node, &minio, None);
    let exited = node.run_until_exit();
    exited.expect_failure(&["outdated settings", Bucket::from_env().address()]);
}

#[test]
fn an_unreachable_destination_stops_no_pull_and_no_abort() {
    let (proxy, minio) = removable_minio();
    let setup = Setup::empty().with("cluster", "datadir: {folder}/metadata");
    let old = tempfile::tempdir().unwrap();
    let node = single(setup, &directory(old.path()), &minio);
    let app = node.repository("app");
    let image = app.push_image("v1", 1);
    run(&node, "start --wait").expect_exit(0);
    app.get_blob(&digest(&image.config)).expect(307);
    drop(proxy);
    wait_for(&node, |status| status["error"] != "");
    assert_pulls(&app, "v1", &image);
    app.start_upload()
        .put(digest(b"x").as_str(), b"x")
        .expect(503);
    run(&node, "finish --yes").expect_failure(7, &["destination"]);
    run(&node, "abort --wait").expect_exit(0);
    assert_pulls(&app, "v2", &app.push_image("v2", 2));
}

#[test]
fn a_full_destination_gives_an_error_and_abort_accepts_pushes_again() {
    let (old, disk) = (tempfile::tempdir().unwrap(), Mount::memory(8 << 20));
    let setup = Setup::empty().with("cluster", "datadir: {folder}/metadata");
    for reserve in ["0", "4MiB"] {
        let [old, new] = [old.path().to_owned(), disk.path()].map(|it| it.join(reserve));
        let setup = setup.clone().variable("REGISTRY_STORAGE_RESERVE", reserve);
        let node = single(setup, &directory(&old), &directory(&new));
        let (app, large) = (node.repository("app"), random(1, 12 << 20));
        app.push_blob(&large);
        run(&node, "start").expect_exit(0);
        let status = wait_for(&node, |status| status["error"] != "");
        let error = status["error"].as_str().unwrap();
        assert!(error.contains("full") || error.contains("free"), "{error}");
        run(&node, "finish --yes").expect_exit(7);
        run(&node, "abort --wait").expect_exit(0);
        app.push_image("v1", 1);
        assert!(app.get_blob(&digest(&large)).expect(200).body == large);
    }
}
