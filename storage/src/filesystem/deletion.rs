//! Removing files of many keys with one fsync for each folder. Runs on the blocking pool.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use roadstead_crash::{Point, point};

use super::folders;
use super::layout::Paths;
use super::watchdog::Call;
use crate::error::{Error, Result};

/// Removes what is to go of a key.
pub(super) type Remove = fn(&Paths) -> Result<()>;

/// Removes both files of a key.
pub(super) fn delete(paths: &Paths) -> Result<()> {
    // Both are tried. First the unfinished write: a writer that is about to finish then either
    // finds it gone, or has made the object, which goes next.
    let partial = remove(&paths.partial);
    let object = remove(&paths.object);
    partial.and(object)
}

/// Removes the unfinished write of a key.
pub(super) fn discard_unfinished(paths: &Paths) -> Result<()> {
    remove(&paths.partial)
}

/// Removes files of each key, and then makes it durable that they are gone. One result for each, in
/// the same order.
pub(super) fn remove_each(
    keys: Vec<Result<Paths>>,
    remove: Remove,
    call: &Call,
) -> Vec<Result<()>> {
    let mut touched: BTreeMap<PathBuf, Vec<usize>> = BTreeMap::new();
    let mut results = Vec::with_capacity(keys.len());
    for (index, paths) in keys.into_iter().enumerate() {
        let removed = paths.and_then(|paths| {
            let folder = paths.folder();
            call.enter(folder);
            point(Point::ObjectDelete);
            let removed = remove(&paths);
            point(Point::ObjectDeleted);
            touched.entry(folder.to_path_buf()).or_default().push(index);
            removed
        });
        results.push(removed);
    }
    // Those too in which nothing was left: who removed it may not have come to the fsync.
    for (folder, indexes) in touched {
        call.enter(&folder);
        if !folder.is_dir() {
            continue;
        }
        for index in indexes {
            // Once for the folder if it succeeds; an error is made anew for each key.
            match folders::sync(&folder) {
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
            // A folder, or a name below a file, is no object: it is absent.
            io::ErrorKind::NotFound
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::IsADirectory => Ok(()),
            _ => Err(Error::from_io("delete", path, error)),
        },
    }
}
