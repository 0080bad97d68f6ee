//! The worker's temporary files.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tempfile::{Builder, TempDir};

const PREFIX: &str = "roadstead-scanner-";
const LOCK_FILE: &str = "lock";
pub(crate) const UNUSABLE: &str = "the worker cannot use its temporary directory";

/// A private directory that is locked while its worker runs.
pub(crate) struct Workspace {
    root: TempDir,
    _lock: File,
}

impl Workspace {
    /// Also removes the directories of workers that were killed, which can hold whole images.
    pub(crate) fn create() -> io::Result<Self> {
        let parent = std::env::temp_dir();
        for entry in fs::read_dir(&parent)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX)
                && entry.file_type().is_ok_and(|it| it.is_dir())
                && File::open(entry.path().join(LOCK_FILE)).is_ok_and(|it| it.try_lock().is_ok())
            {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let mut builder = Builder::new();
        builder
            .prefix(PREFIX)
            .permissions(PermissionsExt::from_mode(0o700));
        let root = builder.tempdir_in(std::path::absolute(parent)?)?;
        // The file gets its name once it is locked, so that no other worker finds it unlocked.
        let lock = tempfile::NamedTempFile::new_in(root.path())?;
        lock.as_file().lock()?;
        let _lock = lock.persist(root.path().join(LOCK_FILE))?;
        Ok(Self { root, _lock })
    }

    pub(crate) fn path(&self) -> &Path {
        self.root.path()
    }

    /// Creates a directory that is removed when it is dropped.
    pub(crate) fn directory(&self) -> Result<TempDir, String> {
        let created = Builder::new().prefix("job-").tempdir_in(self.path());
        created.map_err(failed)
    }
}

/// Describes a failure to use a temporary file.
pub(crate) fn failed(error: io::Error) -> String {
    format!("{UNUSABLE}: {error}")
}
