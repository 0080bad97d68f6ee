//! Crash-safe operations on directories and files.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use roadstead_crash::{Point, point};

/// Creates a directory and its ancestors, and syncs the parent of each so that they survive a
/// crash.
///
/// # Errors
/// As [`fs::create_dir`], or if the parent of a new directory cannot be synced.
pub fn create(directory: &Path) -> io::Result<()> {
    create_with_mode(directory, 0o777)
}

/// Like [`create`], but only the owner can enter the new directory. Its ancestors may be shared.
pub(crate) fn create_private(directory: &Path) -> io::Result<()> {
    create_with_mode(directory, 0o700)
}

fn create_with_mode(directory: &Path, mode: u32) -> io::Result<()> {
    if directory.is_dir() {
        // The process that created it may have crashed before the sync. If the parent cannot be
        // read or synced, the directory was created earlier by another user or program.
        return match sync_parent(directory) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied
                        | io::ErrorKind::ReadOnlyFilesystem
                        | io::ErrorKind::InvalidInput
                ) =>
            {
                Ok(())
            }
            synced => synced,
        };
    }
    if let Some(parent) = directory
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        create(parent)?;
    }
    match DirBuilder::new().mode(mode).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => sync_parent(directory),
    }
}

/// Replaces a small file atomically. After a crash it has either the old or the new content.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(content)?;
    file.sync_all()?;
    point(Point::FileRename);
    fs::rename(&fresh, path)?;
    point(Point::FileRenamed);
    sync_parent(path)
}

/// Syncs a directory, which makes its entries durable.
pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Syncs the directory that contains `path`, which makes its entry durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync(parent),
        _ => sync(Path::new(".")),
    }
}

/// Syncs every file in a directory, and the directory itself.
pub(crate) fn sync_files(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        File::open(entry?.path())?.sync_all()?;
    }
    sync(directory)
}

/// Copies a closed RocksDB database. SST files are immutable, so they are hard-linked if the file
/// system supports it.
pub(crate) fn copy_database(source: &Path, target: &Path) -> io::Result<()> {
    create(target)?;
    for entry in fs::read_dir(source)? {
        let from = entry?.path();
        let Some(name) = from.file_name() else {
            continue;
        };
        let to = target.join(name);
        let is_table = from.extension().is_some_and(|extension| extension == "sst");
        if !is_table || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
        }
    }
    sync_files(target)
}

/// Removes a directory recursively, if it exists.
pub(crate) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
