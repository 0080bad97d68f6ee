//! A restore finds content by its digest, whatever key the restored state names.

use std::fs;

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::fixture::digest;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{back_up, now, restore};
use crate::operations::upkeep::scenario::{corrupt, lose, wait_for_blob};
use crate::policy::policies::scenario::cli;

#[test]
fn a_repair_outlasts_a_restore_to_before_it() {
    for (has_archive, is_deleted, uses_file) in [
        (true, false, true),
        (true, false, false),
        (false, false, true),
        (true, true, true),
    ] {
        let setup = Setup::default().with("archive", &format!("enabled: {has_archive}"));
        let mut registry = Registry::start(setup);
        let image = registry.repository("app").push_image("v1", 1);
        back_up(&registry);
        let (point, layer) = (format!("--from-store --at {}", now()), &image.layers[0]);
        lose(&registry, layer);
        registry.repository("app").push_blob(layer);
        if is_deleted {
            cli(&registry, "repository delete app --purge --yes").expect_exit(0);
        }

        registry.variable("REGISTRY_GC_READINGDELAY", "0s");
        let report = restore(&mut registry, if uses_file { "backup" } else { &point }, 0);
        assert_eq!(
            report["carried"],
            json!([format!("the repair of blob {}", digest(layer))])
        );
        if is_deleted {
            super::scenario::accept(&registry);
        }
        cli(&registry, "verify --hash").expect_exit(0);
        cli(&registry, "gc run --sweep").expect_exit(0);
        registry.wait_for_objects(image.layers.len() + 1);
        assert_pulls(&registry.repository("app"), "v1", &image);
    }
}

#[test]
fn damage_that_was_found_later_is_not_served_again() {
    let mut registry = Registry::start(Setup::default());
    let image = registry.repository("app").push_image("v1", 1);
    back_up(&registry);
    lose(&registry, &image.layers[0]);
    assert_eq!(
        restore(&mut registry, "backup", 8)["incomplete_tags"],
        json!(["app:v1"])
    );
    registry
        .repository("app")
        .head_blob(&digest(&image.layers[0]))
        .expect(404);
}

#[test]
fn an_orphan_that_is_the_only_intact_copy_repairs_its_blob() {
    for (command, code) in [("gc run --sweep", 0), ("verify", 8)] {
        let registry = Registry::start(Setup::default());
        let app = registry.repository("app");
        let layer = &app.push_image("v1", 1).layers[0];
        corrupt(&registry, layer);
        let shard = registry.data().join("roadstead/v1/objects/00");
        fs::create_dir_all(&shard).unwrap();
        fs::write(shard.join("00000000-0000-4000-8000-000000000001"), layer).unwrap();
        cli(&registry, command).expect_exit(code);
        wait_for_blob(&app, layer);
    }
}

#[test]
fn uploading_a_blob_again_replaces_a_corrupt_file() {
    let registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    corrupt(&registry, &image.layers[0]);
    app.push_blob(&image.layers[0]);
    assert_pulls(&app, "v1", &image);
}
