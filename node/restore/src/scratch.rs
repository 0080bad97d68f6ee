//! Temporary directories that do not accumulate when the process is killed.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

const PREFIX: &str = ".roadstead-scratch-";

/// A private directory, locked while in use and removed on drop.
#[derive(Debug)]
pub struct Scratch {
    /// A subdirectory of the locked directory, because a restore takes its own lock on this path.
    path: PathBuf,
    _directory: TempDir,
    _lock: File,
}

impl Scratch {
    /// Creates a scratch directory in `parent`, and removes those that killed processes left there.
    pub fn new(parent: &Path) -> io::Result<Self> {
        fs::create_dir_all(parent)?;
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                // It may belong to another user.
                let _ = remove_if_abandoned(&entry.path());
            }
        }
        let directory = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        let lock = File::open(directory.path())?;
        lock.lock()?;
        let path = directory.path().join("work");
        fs::create_dir(&path)?;
        Ok(Self {
            path,
            _directory: directory,
            _lock: lock,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    // The creator of an empty directory may be about to lock it.
    if fs::read_dir(path)?.next().is_some() && File::open(path)?.try_lock().is_ok() {
        fs::remove_dir_all(path)?;
    }
    Ok(())
}
