//! A single node without a data directory.

use std::fs;
use std::time::Instant;

use roadstead_tests::archive::{Workload, assert_pulls, churn, restore, wait_until_archived};
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{BucketRoot, Registry, Setup, process};
use rustix::process::Signal;

use super::stage::BucketRootExt;

const HEAD_INTERVAL: &str = "ROADSTEAD_ARCHIVE_HEAD_MS";

pub(super) fn setup(bucket_root: &BucketRoot) -> Setup {
    Setup::empty()
        .with_blobs_in(bucket_root.clone())
        .with(
            "storage",
            "delete:\n  enabled: true\nredirect:\n  disable: true",
        )
        .with("http", "addr: 127.0.0.1:{port}")
        .variable("TMPDIR", "{folder}/tmp")
        .variable(HEAD_INTERVAL, "300")
}

/// Runs `garbage-collect` with the node's configuration file, but without its environment.
fn collect(registry: &Registry, flags: &[&str]) -> CliOutput {
    fs::create_dir_all(registry.directory().join("tmp")).expect("a writable directory");
    let mut command = process::command();
    command
        .arg("garbage-collect")
        .args(flags)
        .arg(registry.config());
    command
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0")
        .env("TMPDIR", registry.directory().join("tmp"));
    command.output().expect("the binary starts").into()
}

#[test]
fn killed_node_restores_itself_and_resumes_collection() {
    let mut registry = Registry::prepare(setup(&BucketRoot::fresh()));
    churn(&mut registry);
    registry.run();
    let workload = Workload::default();
    workload.during(&[(); 3].map(|()| registry.client()), || {
        for _ in 0..3 {
            workload.advance(20);
            registry.kill();
            registry.run();
        }
    });
    registry.restart();
    registry.wait_for_log(&["metadata restored"]);
    assert!(!registry.logs().contains("no clean shutdown"));
    workload.check(&registry.client(), Instant::now());
    registry.wait_for_log(&["resuming garbage collection"]);
    registry.stop();
    assert_eq!(
        fs::read_dir(registry.directory().join("tmp"))
            .unwrap()
            .count(),
        0
    );
}

#[test]
fn interrupted_first_start_and_takeover_are_repeated() {
    let mut registry = Registry::prepare(setup(&BucketRoot::fresh()));
    let images = [1, 2].map(|seed| {
        registry.variable("ROADSTEAD_CRASH", "archive-confirm");
        assert_eq!(registry.run_until_exit().status.code(), None);
        registry.variable("ROADSTEAD_CRASH", "");
        registry.run();
        let image = registry
            .repository("app")
            .push_image(&seed.to_string(), seed);
        registry.kill();
        (seed.to_string(), image)
    });
    registry.run();
    for (tag, image) in &images {
        assert_pulls(&registry.repository("app"), tag, image);
    }
}

#[test]
fn garbage_collect_on_a_stopped_node_waits_for_verification() {
    let mut registry = Registry::start(setup(&BucketRoot::fresh()));
    let image = registry.repository("app").push_image("v1", 1);
    registry.repository("app").push_blob(b"garbage");
    registry.stop();
    let collected = collect(&registry, &[]).expect_exit(0);
    assert!(collected.stdout.contains("1 object (7 B)"), "{collected:?}");
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

#[test]
fn push_rules_wait_only_after_an_explicit_restore() {
    let mirror = Registry::start(Setup::default());
    let rules = format!(
        "[{{name: mirror, direction: push, url: 'http://{}', repositories: ['**']}}]",
        mirror.address()
    );
    let setup = setup(&BucketRoot::fresh()).variable("REGISTRY_REPLICATION_RULES", &rules);
    let mut registry = Registry::start(setup);
    let replicates = |registry: &Registry, tag: &str| {
        registry.repository("app").push_image(tag, 1);
        until("the mirror has the tag", LONG, || {
            (mirror.repository("app").get_manifest(tag).status == 200).then_some(())
        });
    };
    registry.restart();
    replicates(&registry, "automatic");
    registry.stop();
    restore(&registry, &[]).expect_exit(0);
    registry.run();
    registry.restart();
    registry.wait_for_log(&["resuming garbage collection"]);
    run_cli(&registry, &["replication", "run"]).expect_failure(7, &["replication resume"]);
    run_cli(&registry, &["replication", "resume"]).expect_exit(0);
    replicates(&registry, "resumed");
}

#[test]
fn second_replica_is_refused() {
    let bucket_root = BucketRoot::fresh();
    let first = Registry::start(setup(&bucket_root));
    let mut second = Registry::prepare(setup(&bucket_root).variable(HEAD_INTERVAL, "20000"));
    second
        .run_until_exit()
        .expect_failure(&["another node is running", "form a cluster"]);
    first.repository("app").push_image("v1", 1);
}

#[test]
fn former_owner_that_wakes_up_acknowledges_nothing() {
    let bucket_root = BucketRoot::fresh();
    let mut former = Registry::start(setup(&bucket_root));
    let workload = Workload::default();
    let mut successor = workload.during(&[(); 3].map(|()| former.client()), || {
        workload.advance(6);
        former.signal(Signal::STOP);
        let successor = Registry::start(setup(&bucket_root));
        former.signal(Signal::CONT);
        assert_eq!(former.wait_for_exit().code(), Some(1));
        successor
    });
    assert!(former.stderr().contains("taken over"), "{}", former.logs());
    successor.restart();
    workload.check(&successor.client(), Instant::now());
}

#[test]
fn takeover_from_a_busy_owner_loses_nothing() {
    let bucket_root = BucketRoot::fresh();
    // It appears dead, but acknowledges pushes while its successor restores.
    let mut former = Registry::start(setup(&bucket_root).variable(HEAD_INTERVAL, "600000"));
    let workload = Workload::default();
    let successor = workload.during(&[(); 3].map(|()| former.client()), || {
        workload.advance(6);
        let successor = Registry::start(setup(&bucket_root));
        assert_eq!(former.wait_for_exit().code(), Some(1));
        successor
    });
    workload.check(&successor.client(), Instant::now());
}

#[test]
fn asynchronous_archive_is_adopted_only_on_request() {
    let bucket_root = BucketRoot::fresh();
    let mut original = Registry::start(bucket_root.setup());
    let image = original.repository("app").push_image("v1", 1);
    wait_until_archived(&original);
    original.kill();
    let mut registry = Registry::prepare(setup(&bucket_root));
    registry
        .run_until_exit()
        .expect_failure(&["cluster.datadir", "--from-store"]);
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
    until("collection resumes", LONG, || {
        (run_cli(&registry, &["gc", "run"]).code == Some(0)).then_some(())
    });
}

#[test]
fn corrupt_segment_stops_startup_until_the_loss_is_accepted() {
    let bucket_root = BucketRoot::fresh();
    let segments = || {
        bucket_root
            .bucket
            .objects(&format!("{}/roadstead/v1/archive/log/", bucket_root.root))
    };
    let mut registry = Registry::start(setup(&bucket_root));
    let app = registry.repository("app");
    let image = app.push_image("before", 1);
    let intact = segments().len();
    app.push_image("after", 2);
    registry.stop();
    bucket_root.bucket.put(&segments()[intact].key, b"garbage");
    let refused = registry.run_until_exit();
    refused.expect_failure(&["checksum mismatch", "last restorable point"]);
    let (_, offer) = refused.stderr.split_once("--at ").unwrap();
    restore(&registry, &["--at", offer.split_once('`').unwrap().0]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "before", &image);
    app.get_manifest("after").expect(404);
}

#[test]
fn garbage_collect_without_the_data_directory_changes_nothing() {
    for is_synchronous in ["false", "true"] {
        let bucket_root = BucketRoot::fresh();
        let content = || {
            let objects = bucket_root
                .bucket
                .objects(&format!("{}/", bucket_root.root));
            let read = |key: String| (bucket_root.bucket.get(&key), key);
            Vec::from_iter(objects.into_iter().map(|object| read(object.key)))
        };
        let mut registry = Registry::prepare(setup(&bucket_root));
        let datadir = registry.directory().join("metadata").display().to_string();
        registry.variable("REGISTRY_CLUSTER_DATADIR", &datadir);
        registry.variable("REGISTRY_ARCHIVE_SYNCHRONOUS", is_synchronous);
        registry.run();
        let image = registry.repository("app").push_image("v1", 1);
        registry.repository("app").push_blob(b"garbage");
        registry.stop();
        let before = content();
        let previewed = collect(&registry, &["--dry-run"]).expect_exit(0);
        assert!(previewed.stdout.contains("1 object (7 B)"), "{previewed:?}");
        collect(&registry, &[]).expect_failure(1, &["`cluster.datadir` is not set"]);
        assert!(content() == before);
        registry.run();
        assert_pulls(&registry.repository("app"), "v1", &image);
    }
}

#[test]
fn restart_does_not_postpone_the_sweep_but_a_restore_does() {
    let bucket_root = BucketRoot::fresh();
    let orphan = format!(
        "{}3f/3f000000-0000-4000-8000-000000000000",
        bucket_root.prefix()
    );
    let mut registry =
        Registry::start(setup(&bucket_root).variable("ROADSTEAD_FIRST_SWEEP_MS", "100"));
    registry.repository("app").push_image("v1", 1);
    registry.stop();
    bucket_root.bucket.put(&orphan, b"orphan");
    registry.run();
    registry.wait_for_objects(2);

    registry.stop();
    bucket_root.bucket.put(&orphan, b"orphan");
    restore(&registry, &[]).expect_exit(0);
    for _ in 0..2 {
        registry.run();
        registry.wait_for_log(&["postponing the orphan sweep after a restore"]);
        registry.stop();
    }
    assert_eq!(bucket_root.objects().len(), 3);
}
