//! Copes with a root on a network mount, which can vanish, and can hide what another node wrote.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::error::{Error, Result};
use crate::mutex::lock;
use crate::path::MARKER_KEY;

/// Notices that the root has become another directory, such as the one below a mount point.
#[derive(Debug)]
pub(super) struct Mount {
    root: PathBuf,
    marked: Mutex<Option<Marked>>,
}

/// The root when it last had a marker.
#[derive(Debug, Clone, Copy)]
struct Marked {
    /// Its device and inode.
    identity: (u64, u64),
    /// The marker's change time, which survives a new mount, and which no copy can preserve.
    changed: (i64, i64),
}

impl Mount {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            marked: Mutex::default(),
        }
    }

    fn identity(&self) -> Option<(u64, u64)> {
        let root = fs::metadata(&self.root).ok()?;
        Some((root.dev(), root.ino()))
    }

    /// Fails if the root has been replaced by a directory without a marker, or by a copy on another
    /// device. Mounting a share again changes its device too, so the same marker file is accepted.
    pub(super) fn check(&self) -> Result<()> {
        let marked = *lock(&self.marked);
        let identity = self.identity();
        let marker = look_up(&self.root, &self.root.join(MARKER_KEY), fs::metadata);
        let identity = identity.filter(|it| Some(*it) == self.identity());
        let current = identity.zip(marker.ok()).map(|(identity, marker)| Marked {
            identity,
            changed: (marker.ctime(), marker.ctime_nsec()),
        });
        let change = match (marked, current) {
            (Some(old), None) if Some(old.identity) != identity => "has no marker",
            (Some(old), Some(new))
                if old.identity.0 != new.identity.0 && old.changed != new.changed =>
            {
                "has another marker file; restart the node if it is the right one"
            }
            (_, None) => return Ok(()),
            (_, Some(_)) => {
                *lock(&self.marked) = current;
                return Ok(());
            }
        };
        Err(Error::unavailable(
            format!("use {}", self.root.display()),
            format!("the directory was unmounted or replaced, and {change}"),
        ))
    }
}

/// Opens or stats a path below `root`. A mount may have cached that a name is missing before another
/// node created it, so a miss is repeated without that cache.
pub(super) fn look_up<'p, T>(
    root: &Path,
    path: &'p Path,
    access: impl Fn(&'p Path) -> io::Result<T>,
) -> io::Result<T> {
    match access(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && reveal(root, path) => access(path),
        result => result,
    }
}

/// Returns the size of a file. A cached size below `expected` may predate another node's writes.
pub(super) fn size(file: &File, expected: u64) -> io::Result<u64> {
    let cached = file.metadata()?.len();
    #[cfg(target_os = "linux")]
    if cached < expected {
        use rustix::fs::{AtFlags, StatxFlags, statx};
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC;
        match statx(file, "", flags, StatxFlags::SIZE) {
            Err(rustix::io::Errno::NOSYS) => {}
            current => return Ok(current?.stx_size),
        }
    }
    Ok(cached)
}

/// Makes the kernel ask the server for each missing name of a path. Returns whether it exists.
fn reveal(root: &Path, path: &Path) -> bool {
    let exists = || fs::symlink_metadata(path).is_ok();
    if exists() {
        return true;
    }
    let Some(parent) = path
        .parent()
        .filter(|parent| parent.starts_with(root) && reveal(root, parent))
    else {
        return false;
    };
    // NFS revalidates the names in a directory that is opened, and FUSE a name that is about to be
    // created. A link to a directory always fails, so this creates nothing.
    let _ = File::open(parent);
    let _ = fs::hard_link(parent.join("."), path);
    exists()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use uuid::Uuid;

    use super::*;
    use crate::{BlobStore, Filesystem, Marker, ObjectKey};

    #[cfg(target_os = "linux")]
    #[test]
    fn a_copy_on_another_device_is_refused() {
        let local =
            tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let share = tempfile::tempdir_in("/dev/shm").unwrap();
        let mark = |directory: &Path| {
            let marker = directory.join(MARKER_KEY);
            fs::create_dir_all(marker.parent().unwrap()).unwrap();
            fs::write(&marker, "the same").unwrap();
            fs::metadata(marker).unwrap().ctime_nsec()
        };
        let first = mark(local.path());
        // File times advance in ticks.
        while mark(share.path()) == first {}
        let root = local.path().join("root");
        let mount = Mount::new(&root);
        for (directory, is_accepted) in [(&share, true), (&local, false), (&share, true)] {
            std::os::unix::fs::symlink(directory, &root).unwrap();
            assert_eq!(mount.check().is_ok(), is_accepted);
            fs::remove_file(&root).unwrap();
        }
    }

    #[tokio::test]
    async fn nothing_is_written_while_another_directory_is_at_the_root() {
        let parent = tempfile::tempdir().unwrap();
        let [root, share] = ["root", "share"].map(|name| parent.path().join(name));
        let store = Filesystem::open(&root).await.unwrap();
        let marker = Marker {
            cluster_id: Uuid::new_v4(),
            incarnation: 1,
        };
        store.write_marker(&marker).await.unwrap();
        let restarted = Filesystem::open(&root).await.unwrap();
        restarted.read_marker().await.unwrap();
        let key = ObjectKey::for_upload(Uuid::new_v4());

        fs::rename(&root, &share).unwrap();
        fs::create_dir(&root).unwrap();
        for store in [&store, &restarted] {
            assert_eq!(store.read_marker().await.unwrap(), None);
            assert!(
                store
                    .create(&key)
                    .await
                    .is_err_and(|error| error.is_transient())
            );
            assert!(store.put(&key, Bytes::new()).await.is_err());
        }
        assert_eq!(fs::read_dir(&root).unwrap().count(), 0);

        fs::rename(share.join("roadstead"), root.join("roadstead")).unwrap();
        store.create(&key).await.unwrap().finish().await.unwrap();
    }
}
