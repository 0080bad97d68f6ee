//! Inspects a data directory from outside the registry: lists its objects and detects changes.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use roadstead_proto::{Algorithm, Digest};

use crate::wait::{LONG, until};

/// The directory that uploads write to, relative to the store's root.
const OBJECTS: &str = "roadstead/v1/objects";

/// The path of the marker that identifies the store's owner, relative to the store's root.
pub const MARKER: &str = "roadstead/v1/cluster";

/// The file extension of an unfinished write.
const PARTIAL: &str = "partial";

/// The number of objects in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Objects {
    /// The number of complete objects.
    pub finished: usize,
    /// The number of unfinished writes.
    pub partial: usize,
}

/// Makes the store at `root` look empty while `scenario` runs. Whatever a node writes to it meanwhile
/// is discarded, as if it were hidden below a mount.
pub fn while_emptied(root: &Path, scenario: impl FnOnce()) {
    let (store, away) = (root.join("roadstead/v1"), root.join("away"));
    fs::rename(&store, &away).expect("the store can be moved");
    scenario();
    until("the store is back", LONG, || {
        let _ = fs::remove_dir_all(&store);
        fs::rename(&away, &store).ok()
    });
}

/// Removes a directory that a running node may write to, in one step. A recursive removal fails
/// when the node adds a file to it, such as a heartbeat or a segment of the archive.
#[track_caller]
pub fn lose(directory: &Path) {
    let parent = directory.parent().expect("it is not the root");
    let grave = tempfile::tempdir_in(parent).expect("its parent is writable");
    fs::rename(directory, grave.path().join("lost")).expect("the directory exists");
}

/// Counts the objects in the store at `root`.
pub fn objects(root: &Path) -> Objects {
    let mut objects = Objects::default();
    for path in files(&root.join(OBJECTS)) {
        if path
            .extension()
            .is_some_and(|extension| extension == PARTIAL)
        {
            objects.partial += 1;
        } else {
            objects.finished += 1;
        }
    }
    objects
}

/// Reads every complete object in the store at `root`, and returns its path and digest.
pub fn digests(root: &Path) -> Vec<(PathBuf, Digest)> {
    let paths = files(&root.join(OBJECTS)).into_iter();
    let whole = paths.filter(|path| {
        path.extension()
            .is_none_or(|extension| extension != PARTIAL)
    });
    let hashed = whole.filter_map(|path| {
        let content = fs::read(&path).ok()?;
        Some((path, Algorithm::Sha256.digest(&content)))
    });
    hashed.collect()
}

/// Returns the digest of every file by path. Two snapshots are equal if nothing changed.
///
/// RocksDB's `LOG` files and lock files are excluded.
pub fn snapshot(root: &Path) -> BTreeMap<PathBuf, String> {
    let is_data = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        !(name.starts_with("LOG") || name.eq_ignore_ascii_case("lock"))
    };
    let describe = |path: PathBuf| {
        let content = fs::read(&path).unwrap_or_default();
        let digest = Algorithm::Sha256.digest(&content).to_string();
        (path, digest)
    };
    files(root)
        .into_iter()
        .filter(is_data)
        .map(describe)
        .collect()
}

/// Lists the files under a directory recursively. Files deleted during the scan may be omitted.
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![directory.to_path_buf()];
    while let Some(directory) = directories.pop() {
        let entries = match fs::read_dir(&directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => panic!("cannot list {}: {error}", directory.display()),
        };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.is_dir() {
                directories.push(path);
            } else {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Copies a directory recursively. `to` must not exist.
#[track_caller]
pub fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("there is cp").success());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_complete_objects_and_unfinished_writes() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join(OBJECTS).join("3f");
        fs::create_dir_all(&directory).unwrap();
        for name in ["3f01", "3f02", "3f03.partial"] {
            fs::write(directory.join(name), name).unwrap();
        }
        fs::write(root.path().join("other"), "").unwrap();
        let expected = Objects {
            finished: 2,
            partial: 1,
        };
        assert_eq!(objects(root.path()), expected);
        let found = digests(root.path()).into_iter().map(|(_, digest)| digest);
        let written = ["3f01", "3f02"].map(|name| Algorithm::Sha256.digest(name.as_bytes()));
        assert_eq!(found.collect::<Vec<_>>(), written);
    }

    #[test]
    fn snapshot_detects_changes_except_in_locks_and_logs() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("a");
        fs::write(&file, "one").unwrap();
        let before = snapshot(root.path());
        fs::write(root.path().join("LOG"), "x").unwrap();
        fs::write(root.path().join("lock"), "").unwrap();
        assert_eq!(snapshot(root.path()), before);
        fs::write(&file, "two").unwrap();
        assert_ne!(snapshot(root.path()), before);
    }
}
