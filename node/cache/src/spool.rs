//! Temporary files from which clients read a blob while it is fetched.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_remote::download_spool::read_chunk;
use rustix::fs::fstatvfs;

#[derive(Clone)]
pub(crate) struct Spools {
    directory: PathBuf,
    bytes_max: u64,
    reserved: Arc<AtomicU64>,
}

/// A file without a name, so that a crash leaves nothing behind. The blob cache may adopt it once
/// its blob is stored.
pub(crate) struct Spool {
    pub(crate) file: Arc<File>,
    pub(crate) size: u64,
    reserved: Arc<AtomicU64>,
}

impl Spools {
    pub(crate) fn new(directory: PathBuf, bytes_max: u64) -> Self {
        Self {
            directory,
            bytes_max,
            reserved: Arc::default(),
        }
    }

    /// Returns `None` if the blob does not fit.
    pub(crate) async fn create(&self, size: u64) -> Result<Option<Arc<Spool>>, RegistryError> {
        let Self {
            directory,
            bytes_max,
            reserved,
        } = self.clone();
        blocking(move || {
            let file = tempfile::tempfile_in(directory)?;
            let disk = fstatvfs(&file)?;
            // The metadata, and perhaps the stored blob, need space on the same disk.
            let limit = bytes_max.min(disk.f_bavail.saturating_mul(disk.f_frsize) / 3);
            let reserve = |bytes: u64| bytes.checked_add(size).filter(|total| *total <= limit);
            let fits = reserved
                .try_update(Ordering::Relaxed, Ordering::Relaxed, reserve)
                .is_ok();
            Ok(fits.then(|| {
                Arc::new(Spool {
                    file: Arc::new(file),
                    size,
                    reserved,
                })
            }))
        })
        .await
    }
}

impl Spool {
    pub(crate) async fn write(
        self: Arc<Self>,
        offset: u64,
        data: Bytes,
    ) -> Result<(), RegistryError> {
        blocking(move || self.file.write_all_at(&data, offset)).await
    }

    /// Reads one chunk from the start of `range`.
    pub(crate) async fn read(self: Arc<Self>, range: Range<u64>) -> Result<Bytes, RegistryError> {
        blocking(move || read_chunk(&self.file, range)).await
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.reserved.fetch_sub(self.size, Ordering::Relaxed);
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, RegistryError> {
    let result = spawn_blocking(work)
        .await
        .map_err(|_| RegistryError::Draining)?;
    result.map_err(|error| RegistryError::Unavailable {
        what: "the spool file",
        source: error.into(),
    })
}
