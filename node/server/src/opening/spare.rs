//! A file that holds some space on the metadata disk, so that the node can start when the disk is full.
//!
//! RocksDB cannot open a database without writing, and Raft cannot start without saving a vote.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use roadstead_base::runtime::task::spawn_blocking;
use roadstead_crash::bound;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tokio::time::sleep;

use crate::limits::{PROBE_INTERVAL, SPARE_BYTES, SPARE_DISK_PARTS, SPARE_FREE_FACTOR};

const FILE: &str = "spare";

/// Returns the free bytes of the disk, and the size of the file on it.
fn measure(datadir: &Path) -> io::Result<(u64, u64)> {
    let disk = statvfs(datadir)?;
    let total = disk.f_blocks.saturating_mul(disk.f_frsize);
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let size = bound("ROADSTEAD_SPARE_BYTES", SPARE_BYTES);
    Ok((free, size.min(total / SPARE_DISK_PARTS)))
}

/// Deletes the file if the node may need its space to start.
pub(crate) fn release_if_needed(datadir: &Path) {
    let is_needed = measure(datadir).is_ok_and(|(free, size)| free < size);
    if is_needed && fs::remove_file(datadir.join(FILE)).is_ok() {
        tracing::warn!("metadata disk is full; deleted the spare file to start");
    }
}

/// Creates the file as soon as the disk has space for it.
pub(crate) async fn create_when_possible(datadir: PathBuf) {
    loop {
        let datadir = datadir.clone();
        match spawn_blocking(move || create(&datadir)).await {
            Ok(Ok(false)) => sleep(PROBE_INTERVAL).await,
            // Some file systems cannot allocate space in advance.
            Ok(Err(error)) => return tracing::debug!(%error, "cannot create the spare file"),
            Ok(Ok(true)) | Err(_) => return,
        }
    }
}

/// Returns whether the file exists now. It appears empty, so that copies of the directory stay small.
fn create(datadir: &Path) -> io::Result<bool> {
    let (free, size) = measure(datadir)?;
    if free < size * SPARE_FREE_FACTOR {
        return Ok(false);
    }
    let path = datadir.join(FILE);
    let file = File::options().append(true).create(true).open(&path)?;
    if let Err(error) = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, size) {
        fs::remove_file(path)?;
        return Err(error.into());
    }
    Ok(true)
}
