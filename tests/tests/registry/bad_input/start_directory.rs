//! Starting with an unusable data directory fails without modifying it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::directory::{files, snapshot};
use roadstead_tests::{Registry, Setup};

/// Returns a stopped registry that contains one image.
fn stopped(setup: Setup) -> Registry {
    let mut registry = Registry::start(setup);
    registry.repository("start/image").push_image("latest", 1);
    registry.stop();
    registry
}

/// Checks that startup fails with these words and leaves the data directory unchanged.
#[track_caller]
fn check_refused(registry: &mut Registry, words: &[&str]) {
    let data = registry.data();
    check_refused_at(registry, words, &[&data]);
}

/// Checks that startup fails with these words and leaves these directories unchanged.
#[track_caller]
fn check_refused_at(registry: &mut Registry, words: &[&str], directories: &[&Path]) {
    let snapshots = || {
        directories
            .iter()
            .map(|directory| snapshot(directory))
            .collect::<Vec<_>>()
    };
    let before = snapshots();
    let ended = registry.run_until_exit();
    ended.expect_failure(words);
    assert_eq!(ended.status.code(), Some(4), "{}", ended.stderr);
    for (before, after) in before.iter().zip(snapshots()) {
        for (path, content) in before {
            let found = after.get(path);
            assert_eq!(found, Some(content), "{} was changed", path.display());
        }
        let is_new = |path: &&std::path::PathBuf| !before.contains_key(*path);
        let added: Vec<_> = after.keys().filter(is_new).collect();
        assert!(added.is_empty(), "{added:?} were made");
    }
}

/// Checks that the registry starts again with no data lost.
#[track_caller]
fn check_recovered(registry: &mut Registry) {
    registry.run();
    let repository = registry.repository("start/image");
    repository.get_manifest("latest").expect(200);
    registry.assert_serving();
}

/// Grants or revokes write permission on a directory tree.
fn set_writable(directory: &Path, is_writable: bool) {
    let bits = |is_directory: bool| match (is_directory, is_writable) {
        (true, true) => 0o755,
        (true, false) => 0o555,
        (false, true) => 0o644,
        (false, false) => 0o444,
    };
    let set = |path: &Path, bits| {
        let set = fs::set_permissions(path, fs::Permissions::from_mode(bits));
        set.expect("the owner can change rights");
    };
    for file in files(directory) {
        set(&file, bits(false));
        let mut parent = file.parent();
        while let Some(path) = parent.filter(|path| path.starts_with(directory)) {
            set(path, bits(true));
            parent = path.parent();
        }
    }
    set(directory, bits(true));
}

#[test]
fn data_directory_read_only() {
    // Run as a user who does not own the directory, because root bypasses permission checks.
    let mut registry = Registry::prepare(Setup::default().unprivileged());
    fs::create_dir(registry.data()).expect("it can be made");
    set_writable(&registry.data(), false);
    let directory = registry.data().display().to_string();
    check_refused(&mut registry, &[&directory, "denied"]);
}

#[test]
fn data_directory_with_content_read_only() {
    let mut registry = Registry::start_unprivileged(Setup::default());
    registry.repository("start/image").push_image("latest", 1);
    registry.stop();
    // Simulate a file system that was remounted read-only after an error.
    let is_root = rustix::process::geteuid().is_root();
    if is_root {
        for path in files(&registry.data()) {
            std::os::unix::fs::chown(&path, Some(0), Some(0)).expect("root can");
        }
        let mut directories: Vec<_> = files(&registry.data());
        directories.retain_mut(std::path::PathBuf::pop);
        for path in directories.iter().flat_map(|path| path.ancestors()) {
            if path.starts_with(registry.data()) {
                std::os::unix::fs::chown(path, Some(0), Some(0)).expect("root can");
            }
        }
    }
    set_writable(&registry.data(), false);
    let directory = registry.data().display().to_string();
    check_refused(&mut registry, &[&directory, "denied"]);
    set_writable(&registry.data(), true);
}

#[test]
fn unreadable_metadata_is_not_taken_for_missing() {
    let mut registry = Registry::start_unprivileged(Setup::default());
    registry.repository("start/image").push_image("latest", 1);
    registry.stop();
    let (metadata, config) = (registry.metadata(), registry.config());
    let set_mode = |mode| fs::set_permissions(&metadata, fs::Permissions::from_mode(mode)).unwrap();
    // A restore as root leaves a directory that the node's user cannot enter.
    set_mode(0);
    let words = [metadata.to_str().unwrap(), "denied"];
    registry.run_until_exit().expect_failure(&words);
    for arguments in [
        "garbage-collect --dry-run",
        "cluster backup file --config",
        "cluster restore --from-store --config",
    ] {
        let mut command = registry.bare_command();
        command.current_dir(registry.directory());
        command.env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
        let output = command.args(arguments.split(' ')).arg(&config).output();
        let output = CliOutput::from(output.unwrap());
        let is_explained = words.iter().all(|word| output.stderr.contains(word));
        assert!(is_explained && output.code != Some(0), "{output:?}");
    }
    set_mode(0o700);
    check_recovered(&mut registry);
}

#[test]
fn data_directory_that_is_a_file() {
    let mut registry = Registry::prepare(Setup::default());
    fs::write(registry.data(), "a file").expect("it can be written");
    let ended = registry.run_until_exit();
    ended.expect_failure(&[&registry.data().display().to_string(), "file"]);
    assert_eq!(fs::read(registry.data()).expect("it is there"), b"a file");
}

#[test]
fn data_directory_locked_by_another_process() {
    let registry = Registry::start(Setup::default());
    let text = fs::read_to_string(registry.config()).expect("it is there");
    let mut second = Registry::prepare(Setup::default());
    // Use the first registry's directory with the second one's port.
    let own = second.address();
    second.write_config(&text.replace(&registry.address(), &own));
    let ended = second.run_until_exit();
    let directory = registry.metadata().display().to_string();
    ended.expect_failure(&[&directory, "in use by another process", "cluster.datadir"]);
    assert_eq!(ended.status.code(), Some(4), "{}", ended.stderr);
    registry.assert_serving();
}

#[test]
fn data_directory_of_a_newer_format() {
    let mut registry = stopped(Setup::default());
    let identity = registry.metadata().join("identity");
    let text = fs::read_to_string(&identity).expect("it is there");
    let newer = text.replace("format 3", "format 4");
    assert_ne!(newer, text, "the file has changed its form");
    fs::write(&identity, newer).expect("it can be written");
    let directory = registry.metadata().display().to_string();
    check_refused(&mut registry, &[&directory, "format 4", "that wrote it"]);
    fs::write(&identity, text).expect("it can be written");
    check_recovered(&mut registry);
}

/// Overwrites the database files whose names match, and returns their original content.
fn damage(directory: &Path, is_match: impl Fn(&str) -> bool) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let mut saved = Vec::new();
    for path in files(directory) {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if is_match(&name) {
            let content = fs::read(&path).expect("it can be read");
            fs::write(&path, vec![0x5a; content.len().max(64)]).expect("it can be written");
            saved.push((path, content));
        }
    }
    assert!(
        !saved.is_empty(),
        "nothing to damage in {}",
        directory.display()
    );
    saved
}

fn restore(saved: Vec<(std::path::PathBuf, Vec<u8>)>) {
    for (path, content) in saved {
        fs::write(path, content).expect("it can be written");
    }
}

/// The damaged database and the blobs are left unchanged. The other database may complete pending
/// work, which is harmless if both open correctly once the damage is undone.
#[test]
fn data_directory_with_a_corrupt_database() {
    let mut registry = stopped(Setup::default());
    let directory = registry.metadata();
    let store = registry.data().join("roadstead").join("v1");
    for part in ["log", "state"] {
        let part = directory.join(part);
        for pattern in ["MANIFEST-", "CURRENT"] {
            let saved = damage(&part, |file| file.starts_with(pattern));
            let name = directory.display().to_string();
            let words = [name.as_str(), "damaged", "backup"];
            check_refused_at(&mut registry, &words, &[&part, &store]);
            restore(saved);
        }
    }
    check_recovered(&mut registry);
}

#[test]
fn data_directory_with_a_damaged_or_missing_identity() {
    let mut registry = stopped(Setup::default());
    let identity = registry.metadata().join("identity");
    let text = fs::read_to_string(&identity).expect("it is there");
    let directory = registry.metadata().display().to_string();
    let malformed = text.replace("instance ", "instance x");
    for damaged in [b"", &b"\xff\xff"[..], malformed.as_bytes()] {
        fs::write(&identity, damaged).expect("it can be written");
        check_refused(&mut registry, &[&directory, "identity"]);
    }
    fs::remove_file(&identity).expect("it can be removed");
    check_refused(&mut registry, &[&directory, "identity"]);
    fs::write(&identity, text).expect("it can be written");
    check_recovered(&mut registry);
}
