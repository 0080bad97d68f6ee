//! Durable directory creation and atomic file replacement.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use roadstead_crash::{Point, point};
use uuid::Uuid;

use super::mount::Mount;
use super::privacy::make_private_or_warn;
use crate::error::{Error, Result};
use crate::limits::KNOWN_DIRECTORIES_MAX;
use crate::mutex::lock;
use crate::path::ARCHIVE_PREFIX;

/// The directories under the root that are known to be durable.
#[derive(Debug)]
pub(super) struct Directories {
    root: PathBuf,
    pub(super) mount: Mount,
    durable: Mutex<HashSet<PathBuf>>,
}

impl Directories {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_path_buf(),
            mount: Mount::new(root),
            durable: Mutex::default(),
        }
    }

    /// Ensures that the directory exists and will survive a power failure.
    pub(super) fn ensure(&self, directory: &Path) -> Result<()> {
        if directory == self.root || lock(&self.durable).contains(directory) {
            return Ok(());
        }
        let Some(parent) = directory.parent() else {
            return Ok(());
        };
        self.ensure(parent)?;
        match fs::create_dir(directory) {
            Ok(()) if directory.ends_with(ARCHIVE_PREFIX) => make_private_or_warn(directory),
            Ok(()) => {}
            // The creator may not have reached its fsync yet, so fsync here too, once per directory
            // and process.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(unavailable_if_missing("create directory", directory, error)),
        }
        sync(parent)?;
        let mut durable = lock(&self.durable);
        if durable.len() >= KNOWN_DIRECTORIES_MAX {
            durable.clear();
        }
        durable.insert(directory.to_path_buf());
        Ok(())
    }

    /// Creates a file that must not exist yet, and its parent directories.
    pub(super) fn create_file(&self, path: &Path) -> Result<File> {
        let directory = path.parent().unwrap_or(&self.root);
        let create = || {
            self.ensure(directory)?;
            create_new(path).map_err(|error| unavailable_if_missing("create", path, error))
        };
        match create() {
            // A directory cached as durable may have been removed externally.
            Err(Error::Unavailable { .. }) if !directory.is_dir() => {
                lock(&self.durable).clear();
                create()
            }
            result => result,
        }
    }

    /// Replaces the file atomically and durably: a reader sees either the old or the new content.
    pub(super) fn replace(&self, path: &Path, text: &[u8]) -> Result<()> {
        let mut temporary = path.as_os_str().to_os_string();
        // The name is random because several nodes may write concurrently, each to its own file.
        temporary.push(format!(".{}.partial", Uuid::new_v4().simple()));
        let temporary = PathBuf::from(temporary);
        let mut file = self.create_file(&temporary)?;
        let written = file
            .write_all(text)
            .and_then(|()| file.sync_all())
            .and_then(|()| {
                point(Point::MarkerRename);
                fs::rename(&temporary, path)
            });
        if let Err(error) = written {
            // Best effort: a leftover file shows up in listings.
            let _ = fs::remove_file(&temporary);
            return Err(unavailable_if_missing("write", path, error));
        }
        point(Point::MarkerRenamed);
        sync(path.parent().unwrap_or(&self.root))
    }
}

fn create_new(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .open(path)
}

/// Fsyncs a directory, which makes its entries durable.
pub(super) fn sync(directory: &Path) -> Result<()> {
    File::open(directory)
        .and_then(|opened| opened.sync_all())
        .map_err(|error| unavailable_if_missing("fsync directory", directory, error))
}

/// Converts the error of an operation that needs only the root to exist. A missing root means that
/// the store was unmounted and its contents are unknown, so `NotFound` becomes `Unavailable`.
fn unavailable_if_missing(action: &str, path: &Path, error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::NotFound {
        let subject = format!("{action} {}", path.display());
        return Error::Unavailable {
            subject,
            source: error.into(),
        };
    }
    Error::from_io(action, path, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_directory_is_recreated() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path());
        let path = root.path().join("a/b/c");
        drop(directories.create_file(&path).unwrap());
        for path in [path, root.path().join("a/another/c")] {
            fs::remove_dir_all(root.path().join("a")).unwrap();
            assert!(directories.create_file(&path).is_ok(), "{}", path.display());
        }
    }

    #[test]
    fn missing_root_is_unavailable() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(&root.path().join("gone"));
        let error = directories
            .create_file(&root.path().join("gone/a"))
            .unwrap_err();
        assert_eq!(error.kind(), "unavailable");
    }

    #[test]
    fn directory_cache_is_bounded() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path());
        for name in 0..KNOWN_DIRECTORIES_MAX {
            lock(&directories.durable).insert(root.path().join(name.to_string()));
        }
        directories.ensure(&root.path().join("a")).unwrap();
        assert_eq!(lock(&directories.durable).len(), 1);
    }
}
