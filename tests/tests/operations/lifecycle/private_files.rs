//! The files that hold password hashes are closed to other users.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roadstead_tests::archive::wait_until_archived;
use roadstead_tests::release::{back_up, restore};
use roadstead_tests::{Registry, Setup};

fn mode(path: &Path) -> u32 {
    fs::metadata(path)
        .expect("the path exists")
        .permissions()
        .mode()
        & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the path exists");
}

fn archive(registry: &Registry) -> PathBuf {
    registry.data().join("roadstead/v1/archive")
}

fn with_an_image() -> Registry {
    let registry = Registry::start(Setup::default());
    registry.repository("app").push_image("v1", 1);
    wait_until_archived(&registry);
    registry
}

#[test]
fn new_files_are_private_and_a_backup_stays_shared_only_with_a_group() {
    let mut registry = with_an_image();
    assert_eq!(mode(&registry.metadata()), 0o700);
    assert_eq!(mode(&archive(&registry)) & 0o007, 0);

    let backup = registry.directory().join("backup");
    back_up(&registry);
    assert_eq!(mode(&backup), 0o600);
    for (before, after) in [(0o644, 0o600), (0o640, 0o640)] {
        set_mode(&backup, before);
        back_up(&registry);
        assert_eq!(mode(&backup), after);
    }
    registry.stop();
    restore(&registry).expect_exit(0);
    assert_eq!(mode(&registry.metadata()), 0o700);
}

#[test]
fn a_start_closes_existing_directories_to_all_who_only_read() {
    let mut registry = with_an_image();
    for (before, after) in [(0o755, 0o700), (0o2775, 0o2770), (0o750, 0o750)] {
        registry.stop();
        let directories = [registry.metadata(), archive(&registry)];
        directories.iter().for_each(|path| set_mode(path, before));
        registry.run();
        assert_eq!(directories.map(|path| mode(&path)), [after; 2]);
    }
}

#[test]
fn a_directory_that_cannot_be_closed_does_not_stop_the_node() {
    let mut registry = with_an_image();
    registry.stop();
    let inner = ["log", "snapshots", "state"].map(|name| registry.metadata().join(name));
    inner.iter().for_each(|path| set_mode(path, 0o755));
    set_mode(&registry.metadata(), 0o777);
    set_mode(&archive(&registry), 0o777);
    registry.run();
    registry.repository("app").get_manifest("v1").expect(200);
    assert_eq!(inner.map(|path| mode(&path)), [0o700; 3]);
    assert_eq!(mode(&archive(&registry)), 0o777);
    registry.wait_for_log(&["other users can read password hashes"]);
}
