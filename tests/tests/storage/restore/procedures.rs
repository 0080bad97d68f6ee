//! The procedures in the manual, on a registry with imported and pushed images.

use std::fs;
use std::path::Path;

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::release::{back_up, levels};
use roadstead_tests::tree::{self, Tree};
use roadstead_tests::{Registry, Setup, directory};

use super::scenario::{lose_metadata, offline};

const MANUAL: &str = include_str!("../../../../docs/guides/backup.md");

/// The prefixes in the table of the section about blobs.
fn documented_prefixes() -> Vec<&'static str> {
    let (_, section) = MANUAL
        .split_once("## Back up the blobs")
        .expect("a section");
    let rows = section.lines().take_while(|line| !line.starts_with("## "));
    let prefixes = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    prefixes.collect()
}

/// Copies the documented prefixes of a store that may be in use.
fn copy_store(from: &Path, to: &Path) {
    for prefix in documented_prefixes() {
        for file in directory::files(&from.join(prefix)) {
            if let Ok(content) = fs::read(&file) {
                tree::write(to.join(file.strip_prefix(from).expect("below it")), content);
            }
        }
    }
}

fn migrated(setup: Setup) -> Registry {
    let mut registry = Registry::prepare(setup.with("import", "mode: in-place"));
    Tree::under(&registry.data()).image("app", "imported", 1);
    registry.run();
    run_cli(&registry, &["import"]).expect_exit(0);
    registry.repository("app").push_image("pushed", 2);
    registry
}

#[track_caller]
fn serves_both(registry: &Registry) {
    for (tag, seed) in [("imported", 1), ("pushed", 2)] {
        assert_pulls(&registry.repository("app"), tag, &tree::image(seed));
    }
}

#[test]
fn backup_and_copied_store_restore_imported_and_pushed_images() {
    let production = migrated(Setup::default());
    back_up(&production);
    let mut copy = Registry::prepare(Setup::default());
    copy_store(&production.data(), &copy.data());
    let backup = production.directory().join("backup").display().to_string();
    offline(&copy, &["restore", &backup, "--rehearsal"]).expect_exit(0);
    copy.run();
    run_cli(&copy, &["verify", "--hash"]).expect_exit(0);
    serves_both(&copy);
    production.repository("app").push_image("unaffected", 3);
}

#[test]
fn backup_of_a_stopped_survivor_restores() {
    let mut registry = migrated(Setup::default());
    registry.kill();
    offline(&registry, &["backup", "last.backup"]).expect_exit(0);
    fs::rename(registry.metadata(), registry.directory().join("old")).unwrap();
    let restored = offline(&registry, &["restore", "last.backup"]).expect_exit(0);
    assert!(
        !restored.stderr.contains("warning"),
        "the archive is not newer"
    );
    registry.run();
    run_cli(&registry, &["verify"]).expect_exit(0);
    serves_both(&registry);
}

#[test]
fn raised_feature_level_is_rolled_back_by_an_earlier_backup() {
    let mut registry = migrated(Setup::default().variable("ROADSTEAD_FEATURE_LEVEL", "7"));
    back_up(&registry);
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "8");
    registry.restart();
    run_cli(&registry, &["cluster", "raise-feature-level", "8"]).expect_exit(0);
    registry.repository("app").push_image("later", 3);
    lose_metadata(&mut registry);
    let restored = offline(&registry, &["restore", "backup"])
        .expect_exit(0)
        .stdout;
    assert!(restored.contains("lost tag: app:later"), "{restored}");
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "7");
    registry.run();
    assert_eq!(levels(&registry), [7, 7]);
    run_cli(&registry, &["verify"]).expect_exit(0);
    serves_both(&registry);
    assert!(run_cli_json(&registry, &["gc", "status"])["alarm"].is_null());
}

#[test]
fn migration_is_rolled_back_by_an_export_and_can_be_repeated() {
    let mut registry = migrated(Setup::default());
    run_cli(&registry, &["export", &registry.data().to_string_lossy()]).expect_exit(0);
    assert!(registry.stop().success());
    fs::remove_dir_all(registry.data().join("roadstead")).unwrap();
    registry.run();
    run_cli(&registry, &["import"]).expect_exit(0);
    serves_both(&registry);
}
