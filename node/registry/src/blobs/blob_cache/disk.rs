//! The cache's directory: file names, free space, and blocking operations with a timeout.
//!
//! Files with other names than those of this module are never touched.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_config::blob_cache::BlobCache as Settings;
use roadstead_proto::{Algorithm, Digest};
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, Mode, OFlags, fallocate, fchmod, fcntl_setfl, linkat, statvfs,
};
use rustix::io::Errno;
use tempfile::NamedTempFile;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::limits::{DISK_TASKS_MAX, DISK_TIMEOUT, HEADROOM_BYTES_MAX};

/// The start of the name of a file that is being filled.
const PARTIAL_PREFIX: &str = "roadstead-partial-";

/// The hexadecimal digits of the object key's hash in a file name.
const KEY_DIGITS: usize = 16;

/// Returns the file name for an object: `ALGORITHM-HEX-KEYHASH`. Keys may contain slashes, so they
/// are hashed.
pub(super) fn name_of(digest: &Digest, object_key: &str) -> String {
    let key = Algorithm::Sha256.digest(object_key.as_bytes());
    let (algorithm, hex) = (digest.algorithm().name(), digest.hex());
    format!("{algorithm}-{hex}-{}", &key.hex()[..KEY_DIGITS])
}

/// Returns the digest in a file name, or `None` if the file is not a cached blob.
pub(super) fn digest_in(name: &str) -> Option<Digest> {
    let (digest, key) = name.rsplit_once('-')?;
    let digest = digest.replacen('-', ":", 1).parse().ok();
    digest.filter(|_| key.len() == KEY_DIGITS)
}

/// Removes the files of a cache that is no longer in use, which could otherwise outlive a purge.
pub fn remove_copies(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with(PARTIAL_PREFIX) || digest_in(&name).is_some() {
            fs::remove_file(directory.join(name))?;
        }
    }
    Ok(())
}

/// The attributes that change when a file is replaced, truncated or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    pub(super) size: u64,
    modified: (i64, i64),
}

impl Stamp {
    pub(super) fn of(found: &fs::Metadata) -> Self {
        Self {
            inode: found.ino(),
            size: found.len(),
            modified: (found.mtime(), found.mtime_nsec()),
        }
    }
}

/// Where the cache is stored, and how much of that volume it may use.
pub struct Volume {
    pub directory: PathBuf,
    pub settings: Settings,
    /// The node's data directory.
    pub metadata: PathBuf,
    /// Returns the free bytes that the metadata needs on a volume of the given size.
    pub metadata_needs: Mutex<Box<dyn Fn(u64) -> u64 + Send>>,
}

pub(super) struct Disk {
    volume: Volume,
    tasks: Arc<Semaphore>,
    allocation: Mutex<()>,
}

impl Disk {
    pub(super) fn new(volume: Volume) -> Self {
        Self {
            volume,
            tasks: Arc::new(Semaphore::new(DISK_TASKS_MAX)),
            allocation: Mutex::default(),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.volume.directory
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory().join(name)
    }

    /// Runs blocking work. After a timeout, the work continues and keeps its thread's permit.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let done = timeout(DISK_TIMEOUT, async {
            let permit = Arc::clone(&self.tasks).acquire_owned().await;
            spawn_blocking(move || {
                let _permit = permit;
                work()
            })
            .await
        });
        done.await??
    }

    pub(super) async fn open(&self, name: &str) -> io::Result<(Arc<File>, Stamp)> {
        let path = self.path(name);
        self.run(move || {
            let file = File::open(path)?;
            // Otherwise the kernel updates the access time for each page that is sent.
            let _ = fcntl_setfl(&file, OFlags::NOATIME);
            let stamp = Stamp::of(&file.metadata()?);
            Ok((Arc::new(file), stamp))
        })
        .await
    }

    /// Excludes other measurements and allocations, so that no free space is counted twice.
    pub(super) fn lock_allocation(&self) -> MutexGuard<'_, ()> {
        lock(&self.allocation)
    }

    /// Creates the directory, removes unfinished files, and returns the name and size of each
    /// cached blob, oldest first.
    pub(super) fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(self.directory())?;
        let mut files = Vec::new();
        for entry in fs::read_dir(self.directory())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with(PARTIAL_PREFIX) {
                self.remove(&name)?;
            } else if digest_in(&name).is_some() {
                files.push((name, Stamp::of(&entry.metadata()?)));
            }
        }
        files.sort_by_key(|(_, stamp)| stamp.modified);
        Ok(files
            .into_iter()
            .map(|(name, stamp)| (name, stamp.size))
            .collect())
    }

    /// Returns the bytes that the cache may use, given that it has allocated `used` bytes.
    pub(super) fn capacity(&self, used: u64) -> io::Result<u64> {
        let directory = self.directory();
        if !directory.exists() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)?;
        }
        let found = statvfs(directory)?;
        let total = found.f_blocks.saturating_mul(found.f_frsize);
        let free = found.f_bavail.saturating_mul(found.f_frsize);
        let mut kept_free = (total / 20).min(HEADROOM_BYTES_MAX);
        if fs::metadata(directory)?.dev() == fs::metadata(&self.volume.metadata)?.dev() {
            kept_free = kept_free.saturating_add(lock(&self.volume.metadata_needs)(total));
        }
        let available = used.saturating_add(free).saturating_sub(kept_free);
        Ok(available.min(self.volume.settings.size_on(total)))
    }

    /// Creates a file for a fill. Its space is allocated, so that free space accounts for it.
    pub(super) fn create(&self, size: u64) -> io::Result<NamedTempFile> {
        let file = NamedTempFile::with_prefix_in(PARTIAL_PREFIX, self.directory())?;
        match fallocate(file.as_file(), FallocateFlags::empty(), 0, size) {
            // The file is empty, or the file system allocates only on write.
            Ok(()) | Err(Errno::INVAL | Errno::OPNOTSUPP) => {
                file.as_file().set_len(size).map(|()| file)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Names a file that was created with `O_TMPFILE`. Fails if it is on another volume.
    pub(super) fn link(&self, file: &File, name: &str) -> io::Result<Stamp> {
        fchmod(file, Mode::RUSR | Mode::WUSR)?;
        let source = format!("/proc/self/fd/{}", file.as_raw_fd());
        linkat(CWD, source, CWD, self.path(name), AtFlags::SYMLINK_FOLLOW)?;
        Ok(Stamp::of(&file.metadata()?))
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
