//! A single node without a data directory.

use std::fs;
use std::time::Instant;

use roadstead_tests::archive::{Workload, assert_pulls, churn, restore, wait_until_archived};
use roadstead_tests::asked::{Asked, ask};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Place, Registry, Setup, process};
use rustix::process::Signal;

use super::stage::Stage;

const HEAD_INTERVAL: &str = "ROADSTEAD_ARCHIVE_HEAD_MS";

fn setup(place: &Place) -> Setup {
    Setup::empty()
        .with_blobs_in(place.clone())
        .with(
            "storage",
            "delete:\n  enabled: true\nredirect:\n  disable: true",
        )
        .with("http", "addr: 127.0.0.1:{port}")
        .variable("TMPDIR", "{folder}/tmp")
        .variable(HEAD_INTERVAL, "300")
}

/// Runs `garbage-collect` with the node's configuration file, but without its environment.
fn collect(registry: &Registry, flags: &[&str]) -> Asked {
    fs::create_dir_all(registry.folder().join("tmp")).expect("a writable directory");
    let mut command = process::command();
    command
        .arg("garbage-collect")
        .args(flags)
        .arg(registry.config());
    command
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0")
        .env("TMPDIR", registry.folder().join("tmp"));
    command.output().expect("the binary starts").into()
}

#[test]
fn killed_node_restores_itself_and_resumes_collection() {
    let mut registry = Registry::prepare(setup(&Place::fresh()));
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
    registry.says(&["metadata restored"]);
    assert!(!registry.logs().contains("no clean shutdown"));
    workload.check(&registry.client(), Instant::now());
    registry.says(&["resuming garbage collection"]);
    registry.stop();
    assert_eq!(
        fs::read_dir(registry.folder().join("tmp")).unwrap().count(),
        0
    );
}

#[test]
fn interrupted_first_start_and_takeover_are_repeated() {
    let mut registry = Registry::prepare(setup(&Place::fresh()));
    let images = [1, 2].map(|seed| {
        registry.variable("ROADSTEAD_CRASH", "archive-confirm");
        assert_eq!(registry.run_to_end().status.code(), None);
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
    let mut registry = Registry::start(setup(&Place::fresh()));
    let image = registry.repository("app").push_image("v1", 1);
    registry.repository("app").push_blob(b"garbage");
    registry.stop();
    let collected = collect(&registry, &[]).ended(0);
    assert!(collected.out.contains("1 object (7 B)"), "{collected:?}");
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
    let setup = setup(&Place::fresh()).variable("REGISTRY_REPLICATION_RULES", &rules);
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
    restore(&registry, &[]).ended(0);
    registry.run();
    registry.restart();
    registry.says(&["resuming garbage collection"]);
    ask(&registry, &["replication", "run"]).failed(7, &["replication resume"]);
    ask(&registry, &["replication", "resume"]).ended(0);
    replicates(&registry, "resumed");
}

#[test]
fn second_replica_is_refused() {
    let place = Place::fresh();
    let first = Registry::start(setup(&place));
    let mut second = Registry::prepare(setup(&place).variable(HEAD_INTERVAL, "20000"));
    second
        .run_to_end()
        .failed_saying(&["another node is running", "form a cluster"]);
    first.repository("app").push_image("v1", 1);
}

#[test]
fn former_owner_that_wakes_up_acknowledges_nothing() {
    let place = Place::fresh();
    let mut former = Registry::start(setup(&place));
    let workload = Workload::default();
    let mut successor = workload.during(&[(); 3].map(|()| former.client()), || {
        workload.advance(6);
        former.signal(Signal::STOP);
        let successor = Registry::start(setup(&place));
        former.signal(Signal::CONT);
        assert_eq!(former.ended().code(), Some(1));
        successor
    });
    assert!(former.stderr().contains("taken over"), "{}", former.logs());
    successor.restart();
    workload.check(&successor.client(), Instant::now());
}

#[test]
fn takeover_from_a_busy_owner_loses_nothing() {
    let place = Place::fresh();
    // It appears dead, but acknowledges pushes while its successor restores.
    let mut former = Registry::start(setup(&place).variable(HEAD_INTERVAL, "600000"));
    let workload = Workload::default();
    let successor = workload.during(&[(); 3].map(|()| former.client()), || {
        workload.advance(6);
        let successor = Registry::start(setup(&place));
        assert_eq!(former.ended().code(), Some(1));
        successor
    });
    workload.check(&successor.client(), Instant::now());
}

#[test]
fn asynchronous_archive_is_adopted_only_on_request() {
    let place = Place::fresh();
    let mut original = Registry::start(place.setup());
    let image = original.repository("app").push_image("v1", 1);
    wait_until_archived(&original);
    original.kill();
    let mut registry = Registry::prepare(setup(&place));
    registry
        .run_to_end()
        .failed_saying(&["cluster.datadir", "--from-store"]);
    restore(&registry, &["--take-over"]).ended(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
    until("collection resumes", LONG, || {
        (ask(&registry, &["gc", "run"]).code == Some(0)).then_some(())
    });
}

#[test]
fn corrupt_segment_stops_startup_until_the_loss_is_accepted() {
    let place = Place::fresh();
    let segments = || {
        place
            .bucket
            .objects(&format!("{}/roadstead/v1/archive/log/", place.root))
    };
    let mut registry = Registry::start(setup(&place));
    let app = registry.repository("app");
    let image = app.push_image("before", 1);
    let intact = segments().len();
    app.push_image("after", 2);
    registry.stop();
    place.bucket.put(&segments()[intact].key, b"garbage");
    let refused = registry.run_to_end();
    refused.failed_saying(&["checksum mismatch", "last restorable point"]);
    let (_, offer) = refused.stderr.split_once("--at ").unwrap();
    restore(&registry, &["--at", offer.split_once('`').unwrap().0]).ended(0);
    registry.run();
    assert_pulls(&app, "before", &image);
    app.get_manifest("after").expect(404);
}

#[test]
fn garbage_collect_without_the_data_directory_changes_nothing() {
    for is_synchronous in ["false", "true"] {
        let place = Place::fresh();
        let content = || {
            let objects = place.bucket.objects(&format!("{}/", place.root));
            let read = |key: String| (place.bucket.get(&key), key);
            Vec::from_iter(objects.into_iter().map(|object| read(object.key)))
        };
        let mut registry = Registry::prepare(setup(&place));
        let datadir = registry.folder().join("metadata").display().to_string();
        registry.variable("REGISTRY_CLUSTER_DATADIR", &datadir);
        registry.variable("REGISTRY_ARCHIVE_SYNCHRONOUS", is_synchronous);
        registry.run();
        let image = registry.repository("app").push_image("v1", 1);
        registry.repository("app").push_blob(b"garbage");
        registry.stop();
        let before = content();
        let previewed = collect(&registry, &["--dry-run"]).ended(0);
        assert!(previewed.out.contains("1 object (7 B)"), "{previewed:?}");
        collect(&registry, &[]).failed(1, &["`cluster.datadir` is not set"]);
        assert!(content() == before);
        registry.run();
        assert_pulls(&registry.repository("app"), "v1", &image);
    }
}

#[test]
fn restart_does_not_postpone_the_sweep_but_a_restore_does() {
    let place = Place::fresh();
    let orphan = format!("{}3f/3f000000-0000-4000-8000-000000000000", place.prefix());
    let mut registry = Registry::start(setup(&place).variable("ROADSTEAD_FIRST_SWEEP_MS", "100"));
    registry.repository("app").push_image("v1", 1);
    registry.stop();
    place.bucket.put(&orphan, b"orphan");
    registry.run();
    registry.holds_objects(2);

    registry.stop();
    place.bucket.put(&orphan, b"orphan");
    restore(&registry, &[]).ended(0);
    for _ in 0..2 {
        registry.run();
        registry.says(&["postponing the orphan sweep after a restore"]);
        registry.stop();
    }
    assert_eq!(place.objects().len(), 3);
}
