//! Checks that a directory can be used as a store, at startup and in health checks.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use uuid::Uuid;

use super::directories;
use crate::error::{Error, Result};
use crate::path::MARKER_KEY;

/// Creates the root if it is missing, and tests every file operation that the driver needs.
pub(super) fn prepare(root: PathBuf) -> Result<PathBuf> {
    // A later change of the working directory must not move the store.
    let root = std::path::absolute(&root)
        .map_err(|error| Error::from_io("resolve storage directory", &root, error))?;
    create(&root)?;
    match probe_writes(&root) {
        // Existing objects can still be read, and deleted to free space.
        Err(error @ Error::NoSpace { .. }) => {
            tracing::warn!(%error, "storage is full; pushes will fail");
        }
        Err(error) if File::open(root.join(MARKER_KEY)).is_ok() => {
            tracing::warn!(%error, "storage rejects writes; pushes will fail");
        }
        tried => tried?,
    }
    Ok(root)
}

fn create(directory: &Path) -> Result<()> {
    match fs::metadata(directory) {
        Ok(found) if found.is_dir() => return sync_parent(directory),
        Ok(_) => {
            return Err(unsuitable(
                directory,
                "the storage root is a file, not a directory",
                None,
            ));
        }
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            let reason = "a parent of the storage directory is a file";
            return Err(unsuitable(directory, reason, Some(error)));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(Error::from_io("stat storage directory", directory, error)),
    }
    let Some(parent) = directory.parent() else {
        return Err(unsuitable(directory, "no such directory", None));
    };
    create(parent)?;
    match fs::create_dir(directory) {
        Ok(()) => directories::sync(parent),
        // Another node created the directory first.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {
            sync_parent(directory)
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let reason = "the storage directory is a dangling symbolic link";
            Err(unsuitable(directory, reason, Some(error)))
        }
        Err(error) => Err(Error::from_io("create storage directory", directory, error)),
    }
}

/// Fsyncs the parent of an existing directory, whose creator may not have reached that fsync. A
/// parent that cannot be read or synced is not an error: it means that another program created the
/// directory long ago.
fn sync_parent(directory: &Path) -> Result<()> {
    let Some(parent) = directory.parent() else {
        return Ok(());
    };
    match File::open(parent).and_then(|parent| parent.sync_all()) {
        Err(error)
            if !matches!(
                error.kind(),
                io::ErrorKind::PermissionDenied
                    | io::ErrorKind::ReadOnlyFilesystem
                    | io::ErrorKind::StorageFull
                    | io::ErrorKind::InvalidInput
            ) =>
        {
            Err(Error::from_io("fsync directory", parent, error))
        }
        _ => Ok(()),
    }
}

/// Returns whether the disk accepts writes or is merely full. If so, a file that cannot be read is
/// lost rather than temporarily unavailable.
pub(super) fn is_operational(root: &Path) -> bool {
    matches!(probe_writes(root), Ok(()) | Err(Error::NoSpace { .. }))
}

fn probe_writes(root: &Path) -> Result<()> {
    let name = format!(".roadstead-probe-{}", Uuid::new_v4().simple());
    let (first, second) = (root.join(format!("{name}.partial")), root.join(name));
    let tried = try_file(root, &first, &second);
    if tried.is_err() {
        // Best effort: the original error is the one to report.
        let _ = fs::remove_file(&first);
        let _ = fs::remove_file(&second);
    }
    tried
}

fn try_file(root: &Path, first: &Path, second: &Path) -> Result<()> {
    let failed = |action: &'static str| move |error: io::Error| Error::from_io(action, root, error);
    let mut file = File::create_new(first).map_err(failed("create a file in"))?;
    file.write_all(b"probe")
        .map_err(failed("write a file in"))?;
    file.sync_all().map_err(failed("fsync a file in"))?;
    fs::rename(first, second).map_err(failed("rename a file in"))?;
    directories::sync(root)?;
    fs::remove_file(second).map_err(failed("delete a file in"))
}

/// Checks that the root exists and is readable. Modifies nothing.
///
/// Write access is not checked: pulls must continue if the kernel remounts the file system
/// read-only after a disk error, and each push reports its own error.
pub(super) fn check(root: &Path) -> Result<()> {
    let action = "check storage directory";
    let found = fs::metadata(root).map_err(|error| Error::Unavailable {
        subject: format!("{action} {}", root.display()),
        source: error.into(),
    })?;
    if !found.is_dir() {
        return Err(unsuitable(
            root,
            "the storage root is a file, not a directory",
            None,
        ));
    }
    rustix::fs::access(root, Access::READ_OK | Access::EXEC_OK)
        .map_err(|error| Error::from_io(action, root, error.into()))
}

fn unsuitable(directory: &Path, reason: &str, error: Option<io::Error>) -> Error {
    Error::Unsuitable {
        subject: directory.display().to_string(),
        reason: reason.to_owned(),
        source: error.map(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn creates_missing_directories_and_leaves_no_probe_file() {
        let scratch = tempfile::tempdir().unwrap();
        let root = prepare(scratch.path().join("a/b")).unwrap();
        assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
        check(&root).unwrap();
        prepare(root).unwrap();
    }

    #[test]
    fn error_names_a_root_that_is_not_a_directory() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join("file");
        fs::write(&file, "x").unwrap();
        let dangling = scratch.path().join("link");
        symlink(scratch.path().join("nowhere"), &dangling).unwrap();
        let table = [
            (file.clone(), "is a file"),
            (file.join("below"), "a parent of"),
            (dangling, "dangling"),
        ];
        for (root, reason) in table {
            let error = prepare(root.clone()).unwrap_err();
            assert_eq!(error.kind(), "unsuitable", "{error}");
            assert!(error.to_string().contains(reason), "{error}");
            assert!(
                error.to_string().contains(&root.display().to_string()),
                "{error}"
            );
        }
    }

    #[test]
    fn error_names_an_unwritable_directory() {
        // sysfs rejects new directories even for root, so the test needs no unprivileged user.
        let root = Path::new("/sys/kernel/roadstead");
        let error = prepare(root.to_path_buf()).unwrap_err();
        assert_eq!(error.kind(), "permission_denied", "{error:?}");
        assert!(
            error.to_string().contains("/sys/kernel/roadstead"),
            "{error}"
        );
    }

    #[test]
    fn missing_root_is_unhealthy() {
        let scratch = tempfile::tempdir().unwrap();
        let error = check(&scratch.path().join("gone")).unwrap_err();
        assert_eq!(error.kind(), "unavailable");
    }
}
