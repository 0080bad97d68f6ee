//! Access to the archive of a single node on the filesystem driver.

use std::fs;
use std::path::PathBuf;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::{Registry, Setup, directory};

/// Every push gets segments of its own.
pub(super) fn synchronous() -> Setup {
    Setup::default().with("archive", "synchronous: true")
}

pub(super) fn directory(registry: &Registry) -> PathBuf {
    registry.data().join("roadstead/v1/archive")
}

fn objects(registry: &Registry, pattern: &str) -> Vec<PathBuf> {
    let mut files = directory::files(&directory(registry));
    files.retain(|file| {
        let path = file.to_string_lossy();
        path.contains(pattern) && !path.ends_with(".partial")
    });
    files.sort();
    files
}

/// Oldest first.
pub(super) fn bases(registry: &Registry) -> Vec<PathBuf> {
    objects(registry, ".base.")
}

/// Oldest first.
pub(super) fn segments(registry: &Registry) -> Vec<PathBuf> {
    objects(registry, "/archive/log/")
}

/// Kills the node if it is running, and removes its data directory.
pub(super) fn wipe(registry: &mut Registry) {
    registry.kill();
    fs::remove_dir_all(registry.metadata()).expect("it exists");
}

/// The time that a refusal offers for `--at`.
#[track_caller]
pub(super) fn offered_time(refused: CliOutput, reason: &str) -> String {
    let time = refused.stderr.rsplit("--at ").next().expect("a message");
    let time = time.trim_end().trim_end_matches('`').to_owned();
    refused.expect_failure(1, &[reason, "last restorable point"]);
    time
}
