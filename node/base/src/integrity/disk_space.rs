//! Monitors the free space of the file systems that the node writes to.
//!
//! Pushes are refused before a disk is full, so that the remaining space is available to the
//! databases and to the deletes with which an operator frees space. The monitor does not count the
//! node's own writes, and other processes can still fill the disk. Invariant: a check costs one
//! atomic load, because a dedicated thread polls the file systems, so a hanging file system blocks
//! no request.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use roadstead_config::Reserve;
use rustix::fs::statvfs;
use tokio::sync::Notify;

use super::limits::SPACE_CHECK_INTERVAL;
pub(crate) use crate::error::FreeSpace;
use crate::error::RegistryError;
use crate::runtime::mutex::lock;

/// A directory whose file system is monitored.
pub struct Disk {
    /// The path of the directory.
    pub directory: PathBuf,
    /// Whether blobs are stored on it.
    pub has_blobs: bool,
    /// Returns the bytes that its writer may need temporarily, in addition to the reserve.
    pub needed: Box<dyn Fn() -> u64 + Send>,
}

/// The free space monitor of a node. Clones share its state, and polling stops when the last one is
/// dropped. A monitor without directories always reports enough space.
#[derive(Clone, Debug, Default)]
pub struct Space {
    usage: Arc<Usage>,
    // The polling thread exits when all clones of this sender are dropped.
    _poller: Option<mpsc::SyncSender<()>>,
}

#[derive(Debug, Default)]
struct Usage {
    // Whether any entry of `filesystems` is below its reserve.
    is_low: AtomicBool,
    filesystems: Mutex<Vec<FreeSpace>>,
    // Notified whenever `filesystems` is updated.
    updated: Notify,
    // Bytes of blobs that are being copied. It increases only while `filesystems` is locked.
    copying: AtomicU64,
}

/// A disk space reservation for copying blobs. Dropping it releases the space.
#[derive(Debug)]
#[must_use = "it lasts as long as the copy"]
pub struct CopyReservation {
    space: Space,
    bytes: u64,
}

impl CopyReservation {
    /// Runs the copy, and aborts it if other writes use up the free space meanwhile.
    ///
    /// # Errors
    /// Returns [`RegistryError::Short`], or the error of the copy.
    pub async fn copy<T>(
        &self,
        copying: impl Future<Output = Result<T, RegistryError>>,
    ) -> Result<T, RegistryError> {
        tokio::select! {
            copied = copying => copied,
            error = self.wait_until_exhausted(), if self.bytes > 0 => Err(error),
        }
    }

    async fn wait_until_exhausted(&self) -> RegistryError {
        loop {
            // Subscribe before checking, so that no update is missed.
            let updated = self.space.usage.updated.notified();
            if let Err(error) = check_blobs(&lock(&self.space.usage.filesystems), 0) {
                return error;
            }
            updated.await;
        }
    }
}

impl Drop for CopyReservation {
    fn drop(&mut self) {
        let copying = &self.space.usage.copying;
        copying.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl FreeSpace {
    fn is_low(&self) -> bool {
        self.free < self.reserve
    }
}

impl Space {
    /// Measures the free space of `disks` once, then starts a thread that keeps polling it.
    /// A directory counts only while `is_in_use` accepts it.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn watch(
        disks: Vec<Disk>,
        reserve: Reserve,
        is_in_use: impl Fn(&Path) -> bool + Send + 'static,
    ) -> std::io::Result<Self> {
        if reserve == Reserve::Bytes(0) || disks.is_empty() {
            return Ok(Self::default());
        }
        let usage = Arc::new(Usage::default());
        let measure = move |previous: &[FreeSpace]| {
            let mut found = filesystems(&disks, reserve, previous);
            found.retain(|filesystem| is_in_use(&filesystem.directory));
            found
        };
        usage.set(measure(&[]));
        // Nothing is ever sent. Closing the channel stops the thread.
        let (poller, ended) = mpsc::sync_channel::<()>(0);
        let found = Arc::clone(&usage);
        thread::Builder::new()
            .name("space".to_owned())
            .spawn(move || {
                while ended.recv_timeout(SPACE_CHECK_INTERVAL)
                    == Err(mpsc::RecvTimeoutError::Timeout)
                {
                    let previous = lock(&found.filesystems).clone();
                    found.set(measure(&previous));
                }
            })?;
        Ok(Self {
            usage,
            _poller: Some(poller),
        })
    }

    /// Checks that there is enough free space to accept more data.
    ///
    /// # Errors
    /// Returns [`RegistryError::Short`] with the state of the file system that is low on space.
    pub fn check(&self) -> Result<(), RegistryError> {
        if !self.usage.is_low.load(Ordering::Relaxed) {
            return Ok(());
        }
        match lock(&self.usage.filesystems)
            .iter()
            .find(|filesystem| filesystem.is_low())
        {
            Some(filesystem) => Err(RegistryError::Short(filesystem.clone())),
            None => Ok(()),
        }
    }

    /// Reserves space to copy `bytes` bytes of blobs. Until the copy ends, the bytes it has already
    /// written count twice, which errs on the side of refusing other copies.
    ///
    /// # Errors
    /// See [`Self::check`].
    pub fn set_aside(&self, bytes: u64) -> Result<CopyReservation, RegistryError> {
        let (filesystems, copying) = (lock(&self.usage.filesystems), &self.usage.copying);
        if bytes > 0 {
            let others = copying.load(Ordering::Relaxed);
            check_blobs(&filesystems, others.saturating_add(bytes))?;
        }
        copying.fetch_add(bytes, Ordering::Relaxed);
        Ok(CopyReservation {
            space: self.clone(),
            bytes,
        })
    }

    /// Returns the disk of the blobs, if it is local and is not also the metadata disk.
    pub fn blob_disk(&self) -> Option<FreeSpace> {
        let filesystems = lock(&self.usage.filesystems);
        let is_separate = filesystems.iter().any(|it| !it.has_blobs);
        filesystems
            .iter()
            .find(|it| it.has_blobs && is_separate)
            .cloned()
    }

    /// Returns whether the disk of `folder` is below its reserve but still has at least `free_min`
    /// bytes free.
    pub fn is_low_with(&self, directory: &Path, free_min: u64) -> bool {
        let is_match = |filesystem: &FreeSpace| {
            filesystem.is_low() && filesystem.directory == directory && filesystem.free >= free_min
        };
        lock(&self.usage.filesystems).iter().any(is_match)
    }
}

impl Usage {
    /// Stores new measurements, and logs when a shortage begins or ends.
    fn set(&self, found: Vec<FreeSpace>) {
        let mut filesystems = lock(&self.filesystems);
        let low = found.iter().find(|filesystem| filesystem.is_low());
        let was_low = self.is_low.swap(low.is_some(), Ordering::Relaxed);
        match (low, was_low) {
            (Some(filesystem), false) => tracing::error!(
                folder = %filesystem.directory.display(),
                "{filesystem}; refusing pushes; lower `storage.reserve`, or {}", filesystem.advice()
            ),
            (None, true) => tracing::info!("disk space recovered; accepting pushes"),
            (Some(_), true) | (None, false) => {}
        }
        *filesystems = found;
        drop(filesystems);
        self.updated.notify_waiters();
    }
}

/// Checks that there is space for `bytes` more bytes of blobs.
fn check_blobs(filesystems: &[FreeSpace], bytes: u64) -> Result<(), RegistryError> {
    let is_too_small = |filesystem: &&FreeSpace| {
        filesystem.has_blobs && filesystem.free < filesystem.reserve.saturating_add(bytes)
    };
    match filesystems.iter().find(is_too_small) {
        Some(filesystem) => Err(RegistryError::Short(filesystem.clone())),
        None => Ok(()),
    }
}

fn filesystems(disks: &[Disk], reserve: Reserve, previous: &[FreeSpace]) -> Vec<FreeSpace> {
    let filesystem = |disk: &Disk| {
        let was_low =
            |filesystem: &FreeSpace| filesystem.directory == disk.directory && filesystem.is_low();
        measure(disk, reserve, previous.iter().any(was_low))
    };
    disks.iter().filter_map(filesystem).collect()
}

/// Measures one disk. Returns `None` if `statvfs` fails, which does not count as low space: a write
/// will surface the actual error. A disk that was low must exceed the reserve by a margin, so that
/// the state does not flap.
fn measure(disk: &Disk, reserve: Reserve, was_low: bool) -> Option<FreeSpace> {
    let found = statvfs(&disk.directory).ok()?;
    // Use the space available to this user, which excludes the blocks reserved for root.
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    let total = found.f_blocks.saturating_mul(found.f_frsize);
    let reserve = reserve.of(total);
    let reserve = reserve.saturating_add((disk.needed)());
    let reserve = if was_low {
        reserve.saturating_add(reserve / 16)
    } else {
        reserve
    };
    Some(FreeSpace {
        directory: disk.directory.clone(),
        has_blobs: disk.has_blobs,
        free,
        reserve,
        total,
    })
}

#[cfg(test)]
mod tests {
    use std::future;

    use super::*;

    fn disk(directory: &Path, needed: u64) -> Vec<Disk> {
        vec![Disk {
            directory: directory.to_owned(),
            has_blobs: true,
            needed: Box::new(move || needed),
        }]
    }

    #[test]
    fn reports_low_space_below_the_reserve() {
        let directory = tempfile::tempdir().unwrap();
        for (reserve, needed) in [(u64::MAX, 0), (1, u64::MAX)] {
            let reserve = Reserve::Bytes(reserve);
            let space = Space::watch(disk(directory.path(), needed), reserve, |_| true).unwrap();
            let error = space.check().unwrap_err().to_string();
            assert!(error.contains("low disk space"), "{error}");
            assert!(space.is_low_with(directory.path(), 1));
            assert!(!space.is_low_with(directory.path(), u64::MAX));
            assert!(!space.is_low_with(Path::new("/another"), 1));
            assert!(
                !error.contains(&directory.path().display().to_string()),
                "{error}"
            );
        }
        for reserve in [Reserve::Bytes(0), Reserve::Bytes(1), Reserve::Percent(0)] {
            let space = Space::watch(disk(directory.path(), 0), reserve, |_| true).unwrap();
            space.check().unwrap();
        }
        let space = Space::watch(disk(directory.path(), 0), Reserve::Bytes(1), |_| true).unwrap();
        drop(space.set_aside(1).unwrap());
        space.set_aside(u64::MAX).unwrap_err();
    }

    #[test]
    fn only_a_low_disk_needs_a_margin_to_recover() {
        let (metadata, blobs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut disks = disk(metadata.path(), 0);
        disks.extend(disk(blobs.path(), 0));
        let reserve = Reserve::Bytes(1600);
        let mut previous = filesystems(&disks, reserve, &[]);
        previous[0].free = 0;
        let reserves = |filesystems: &[FreeSpace]| {
            filesystems
                .iter()
                .map(|filesystem| filesystem.reserve)
                .collect::<Vec<_>>()
        };
        assert_eq!(reserves(&previous), [1600, 1600]);
        assert_eq!(
            reserves(&filesystems(&disks, reserve, &previous)),
            [1700, 1600]
        );
    }

    #[tokio::test]
    async fn copies_share_free_space_and_abort_when_it_runs_out() {
        let space = Space::default();
        let filesystem = |free| FreeSpace {
            directory: PathBuf::new(),
            has_blobs: true,
            free,
            reserve: 10,
            total: 100,
        };
        space.usage.set(vec![filesystem(100)]);
        let first = space.set_aside(60).unwrap();
        space.set_aside(60).unwrap_err();
        first.copy(future::ready(Ok(()))).await.unwrap();
        drop(first);
        let second = space.set_aside(60).unwrap();
        let copying = second.copy(future::pending::<Result<(), _>>());
        let filling = async { space.usage.set(vec![filesystem(9)]) };
        let (error, ()) = tokio::join!(copying, filling);
        assert!(matches!(error, Err(RegistryError::Short(_))), "{error:?}");
        let nothing = space.set_aside(0).unwrap();
        nothing.copy(future::ready(Ok(()))).await.unwrap();
    }

    #[test]
    fn inaccessible_directory_does_not_count_as_low() {
        let missing = disk(Path::new("/nowhere/at/all"), 0);
        let space = Space::watch(missing, Reserve::Bytes(u64::MAX), |_| true).unwrap();
        space.check().unwrap();
    }
}
