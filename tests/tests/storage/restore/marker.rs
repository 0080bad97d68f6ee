//! `cluster repair-marker`.

use std::fs;
use std::path::PathBuf;

use roadstead_tests::archive::{assert_pulls, wait_until_archived};
use roadstead_tests::cli::run_cli;
use roadstead_tests::release::back_up;
use roadstead_tests::{Registry, Setup, directory, fixture};

use super::scenario::{lose_metadata, offline, offline_json};

const REPAIR: &str = "roadstead cluster repair-marker";

fn marker(registry: &Registry) -> PathBuf {
    registry.data().join("roadstead/v1/cluster")
}

#[test]
fn lost_or_corrupt_marker_is_repaired_for_a_start() {
    let mut registry = Registry::start(Setup::default());
    let image = registry.repository("app").push_image("v1", 1);
    lose_metadata(&mut registry);
    // Until the node starts, only its data directory knows the new incarnation.
    offline(&registry, &["restore", "--from-store"]).expect_exit(0);
    let original = fs::read(marker(&registry)).unwrap();
    assert_eq!(
        offline_json(&registry, &["repair-marker"], 0)["repaired"],
        false
    );
    for content in [None, Some("corrupt")] {
        match content {
            None => fs::remove_file(marker(&registry)).unwrap(),
            Some(content) => fs::write(marker(&registry), content).unwrap(),
        }
        registry.run_until_exit().expect_failure(&[REPAIR]);
        assert_eq!(
            offline_json(&registry, &["repair-marker"], 0)["repaired"],
            true
        );
        assert_eq!(fs::read(marker(&registry)).unwrap(), original);
    }
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);

    wait_until_archived(&registry);
    fs::remove_file(marker(&registry)).unwrap();
    registry.wait_for_log(&[REPAIR]);
    offline(&registry, &["repair-marker"]).expect_exit(0);
    registry.wait_for_log(&["store marker restored"]);
    registry.repository("app").push_image("v2", 2);
}

#[test]
fn lost_marker_is_repaired_for_a_restore() {
    let mut registry = Registry::start(Setup::default());
    // Without blobs, only the archive shows that the store is in use.
    let app = registry.repository("app");
    app.put_manifest("v1", &fixture::index(&[])).expect(201);
    back_up(&registry);
    lose_metadata(&mut registry);
    fs::remove_file(marker(&registry)).unwrap();
    registry.run_until_exit().expect_failure(&[REPAIR]);
    for source in ["backup", "--from-store"] {
        offline(&registry, &["restore", source]).expect_failure(1, &[REPAIR]);
    }
    offline(&registry, &["repair-marker"]).expect_exit(0);
    offline(&registry, &["restore", "--from-store"]).expect_exit(0);
    registry.run();
    app.get_manifest("v1").expect(200);
}

#[test]
fn an_empty_store_replaces_a_lost_one_only_on_request() {
    let mut registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    registry.stop();
    fs::remove_dir_all(registry.data().join("roadstead/v1")).unwrap();
    offline(&registry, &["repair-marker"]).expect_failure(1, &["--store-lost"]);

    let repair = ["repair-marker", "--store-lost"];
    let shard = registry.data().join("roadstead/v1/objects/3f");
    fs::create_dir_all(&shard).unwrap();
    fs::write(
        shard.join("3fa9c1d2-0000-4000-8000-000000009b1e"),
        "foreign",
    )
    .unwrap();
    offline(&registry, &repair).expect_failure(1, &["needs an empty store"]);
    fs::remove_dir_all(shard).unwrap();
    offline(&registry, &repair).expect_exit(0);

    registry.run();
    run_cli(&registry, &["verify"]).expect_exit(8);
    app.push_image("again", 1);
    assert_pulls(&app, "v1", &image);
}

#[test]
fn only_a_store_with_the_registrys_own_content_is_marked() {
    let [mut own, mut other] = [1, 2].map(|seed| {
        let registry = Registry::start(Setup::default());
        registry.repository("app").push_image("v1", seed);
        back_up(&registry);
        registry
    });
    let backup = own.directory().join("backup").display().to_string();
    let with_backup = ["repair-marker", "--backup", &backup];
    let empty = Registry::prepare(Setup::default());
    offline(&empty, &with_backup).expect_failure(1, &["wrong store"]);

    lose_metadata(&mut other);
    fs::write(marker(&other), "roadstead-marker 2\n").unwrap();
    offline(&other, &["repair-marker"]).expect_failure(1, &["unsupported marker version"]);
    fs::remove_file(marker(&other)).unwrap();
    let store = directory::snapshot(&other.data());
    offline(&other, &with_backup).expect_failure(1, &["was used by cluster"]);
    assert_eq!(directory::snapshot(&other.data()), store);

    // A copy of nothing but the blobs is recognized by the backup's object keys.
    lose_metadata(&mut own);
    fs::remove_file(marker(&own)).unwrap();
    for directory in ["archive", "heartbeats"] {
        fs::remove_dir_all(own.data().join("roadstead/v1").join(directory)).unwrap();
    }
    offline(&own, &["repair-marker"]).expect_failure(1, &["--backup"]);
    offline(&own, &with_backup).expect_exit(0);
    offline(&own, &["restore", "backup"]).expect_exit(0);
}
