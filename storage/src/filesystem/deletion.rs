//! Removes the files of many keys with one fsync per directory. Runs on the blocking pool.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use roadstead_crash::{Point, point};

use super::directories;
use super::layout::Paths;
use super::watchdog::Call;
use crate::error::{Error, Result};

/// A function that removes some or all of the files of a key.
pub(super) type Remove = fn(&Paths) -> Result<()>;

/// Removes both files of a key.
pub(super) fn delete(paths: &Paths) -> Result<()> {
    // Try both files, the unfinished write first. A writer that is about to finish then either
    // finds its file gone, or has already renamed it to the object, which is removed next.
    let partial = remove(&paths.partial);
    let object = remove(&paths.object);
    partial.and(object)
}

/// Removes the unfinished write of a key.
pub(super) fn discard_unfinished(paths: &Paths) -> Result<()> {
    remove(&paths.partial)
}

/// Removes the files of each key, then makes the removals durable. Returns one result for each key,
/// in order.
pub(super) fn remove_each(
    keys: Vec<Result<Paths>>,
    remove: Remove,
    call: &Call,
) -> Vec<Result<()>> {
    let mut touched: BTreeMap<PathBuf, Vec<usize>> = BTreeMap::new();
    let mut results = Vec::with_capacity(keys.len());
    for (index, paths) in keys.into_iter().enumerate() {
        let removed = paths.and_then(|paths| {
            let directory = paths.directory();
            call.enter(directory);
            point(Point::ObjectDelete);
            let removed = remove(&paths);
            point(Point::ObjectDeleted);
            touched
                .entry(directory.to_path_buf())
                .or_default()
                .push(index);
            removed
        });
        results.push(removed);
    }
    // Also fsync directories in which the file was already gone: the call that removed it may not
    // have reached its fsync.
    for (directory, indexes) in touched {
        call.enter(&directory);
        if !directory.is_dir() {
            continue;
        }
        for index in indexes {
            // One successful fsync covers the directory. After a failure, repeat it so that each
            // key gets its own error value.
            match directories::sync(&directory) {
                Ok(()) => break,
                Err(error) => results[index] = Err(error),
            }
        }
    }
    results
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) => match error.kind() {
            // A directory, or a path below a file, is not an object, so the key is already absent.
            io::ErrorKind::NotFound
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::IsADirectory => Ok(()),
            _ => Err(Error::from_io("delete", path, error)),
        },
    }
}
