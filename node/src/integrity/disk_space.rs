//! Monitors the free space of the file systems that the node writes to.
//!
//! Pushes are refused before a disk is full, so that the remaining space is available to the
//! databases and to the deletes with which an operator frees space. The monitor does not count the
//! node's own writes, and other processes can still fill the disk. Invariant: a check costs one
//! atomic load, because a dedicated thread polls the file systems, so a hanging file system blocks
//! no request.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;

use rustix::fs::statvfs;
use tokio::sync::Notify;

use super::limits::SPACE_LOOK;
use crate::config::Reserve;
pub use crate::error::Room;
use crate::error::{FREE_SPACE_HINT, RegistryError};

/// A directory whose file system is monitored.
pub(crate) struct Disk {
    /// The path of the directory.
    pub(crate) folder: PathBuf,
    /// Whether blobs are stored on it.
    pub(crate) has_blobs: bool,
    /// Returns the bytes that its writer may need temporarily, in addition to the reserve.
    pub(crate) needed: Box<dyn Fn() -> u64 + Send>,
}

/// The free space monitor of a node. Clones share its state, and polling stops when the last one is
/// dropped. A monitor without directories always reports enough space.
#[derive(Clone, Debug, Default)]
pub struct Space {
    seen: Arc<Seen>,
    // The polling thread exits when all clones of this sender are dropped.
    _looking: Option<mpsc::SyncSender<()>>,
}

#[derive(Debug, Default)]
struct Seen {
    // Whether any entry of `rooms` is below its reserve.
    is_short: AtomicBool,
    rooms: Mutex<Vec<Room>>,
    // Notified whenever `rooms` is updated.
    looked: Notify,
    // Bytes of blobs that are being copied. It increases only while `rooms` is locked.
    copying: AtomicU64,
}

/// A disk space reservation for copying blobs. Dropping it releases the space.
#[derive(Debug)]
#[must_use = "it lasts as long as the copy"]
pub struct CopyRoom {
    space: Space,
    bytes: u64,
}

impl CopyRoom {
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
            error = self.is_taken(), if self.bytes > 0 => Err(error),
        }
    }

    async fn is_taken(&self) -> RegistryError {
        loop {
            // Subscribe before checking, so that no update is missed.
            let looked = self.space.seen.looked.notified();
            if let Err(error) = check_blobs(&self.space.seen.rooms(), 0) {
                return error;
            }
            looked.await;
        }
    }
}

impl Drop for CopyRoom {
    fn drop(&mut self) {
        let copying = &self.space.seen.copying;
        copying.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Room {
    fn is_short(&self) -> bool {
        self.free < self.reserve
    }
}

impl Space {
    /// Measures the free space of `disks` once, then starts a thread that keeps polling it.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(crate) fn watch(disks: Vec<Disk>, reserve: Reserve) -> std::io::Result<Self> {
        if reserve == Reserve::Bytes(0) || disks.is_empty() {
            return Ok(Self::default());
        }
        let seen = Arc::new(Seen::default());
        seen.set(rooms(&disks, reserve, &[]));
        // Nothing is ever sent. Closing the channel stops the thread.
        let (looking, ended) = mpsc::sync_channel::<()>(0);
        let found = Arc::clone(&seen);
        thread::Builder::new()
            .name("space".to_owned())
            .spawn(move || {
                while ended.recv_timeout(SPACE_LOOK) == Err(mpsc::RecvTimeoutError::Timeout) {
                    let former = found.rooms().clone();
                    found.set(rooms(&disks, reserve, &former));
                }
            })?;
        Ok(Self {
            seen,
            _looking: Some(looking),
        })
    }

    /// Checks that there is enough free space to accept more data.
    ///
    /// # Errors
    /// Returns [`RegistryError::Short`] with the state of the file system that is low on space.
    pub fn check(&self) -> Result<(), RegistryError> {
        if !self.seen.is_short.load(Ordering::Relaxed) {
            return Ok(());
        }
        match self.seen.rooms().iter().find(|room| room.is_short()) {
            Some(room) => Err(RegistryError::Short(room.clone())),
            None => Ok(()),
        }
    }

    /// Reserves space to copy `bytes` bytes of blobs. Until the copy ends, the bytes it has already
    /// written count twice, which errs on the side of refusing other copies.
    ///
    /// # Errors
    /// See [`Self::check`].
    pub fn set_aside(&self, bytes: u64) -> Result<CopyRoom, RegistryError> {
        let (rooms, copying) = (self.seen.rooms(), &self.seen.copying);
        if bytes > 0 {
            let others = copying.load(Ordering::Relaxed);
            check_blobs(&rooms, others.saturating_add(bytes))?;
        }
        copying.fetch_add(bytes, Ordering::Relaxed);
        Ok(CopyRoom {
            space: self.clone(),
            bytes,
        })
    }

    /// Returns whether the disk of `folder` is below its reserve but still has at least `free_min`
    /// bytes free.
    pub(crate) fn is_short_with(&self, folder: &Path, free_min: u64) -> bool {
        let is_meant =
            |room: &Room| room.is_short() && room.folder == folder && room.free >= free_min;
        self.seen.rooms().iter().any(is_meant)
    }
}

impl Seen {
    fn rooms(&self) -> MutexGuard<'_, Vec<Room>> {
        self.rooms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores new measurements, and logs when a shortage begins or ends.
    fn set(&self, found: Vec<Room>) {
        let mut rooms = self.rooms();
        let short = found.iter().find(|room| room.is_short());
        let was_short = self.is_short.swap(short.is_some(), Ordering::Relaxed);
        match (short, was_short) {
            (Some(room), false) => tracing::error!(
                folder = %room.folder.display(),
                "{room}; refusing pushes; {FREE_SPACE_HINT}, grow the filesystem or lower \
                 `storage.reserve`"
            ),
            (None, true) => tracing::info!("disk space recovered; accepting pushes"),
            (Some(_), true) | (None, false) => {}
        }
        *rooms = found;
        drop(rooms);
        self.looked.notify_waiters();
    }
}

/// Checks that there is space for `bytes` more bytes of blobs.
fn check_blobs(rooms: &[Room], bytes: u64) -> Result<(), RegistryError> {
    let is_too_small =
        |room: &&Room| room.has_blobs && room.free < room.reserve.saturating_add(bytes);
    match rooms.iter().find(is_too_small) {
        Some(room) => Err(RegistryError::Short(room.clone())),
        None => Ok(()),
    }
}

fn rooms(disks: &[Disk], reserve: Reserve, former: &[Room]) -> Vec<Room> {
    let room = |disk: &Disk| {
        let was_short = |room: &Room| room.folder == disk.folder && room.is_short();
        room_of(disk, reserve, former.iter().any(was_short))
    };
    disks.iter().filter_map(room).collect()
}

/// Measures one disk. Returns `None` if `statvfs` fails, which does not count as low space: a write
/// will surface the actual error. A disk that was low must exceed the reserve by a margin, so that
/// the state does not flap.
fn room_of(disk: &Disk, reserve: Reserve, was_short: bool) -> Option<Room> {
    let found = statvfs(&disk.folder).ok()?;
    // Use the space available to this user, which excludes the blocks reserved for root.
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    let reserve = reserve.of(found.f_blocks.saturating_mul(found.f_frsize));
    let reserve = reserve.saturating_add((disk.needed)());
    let reserve = if was_short {
        reserve.saturating_add(reserve / 16)
    } else {
        reserve
    };
    Some(Room {
        folder: disk.folder.clone(),
        has_blobs: disk.has_blobs,
        free,
        reserve,
    })
}

#[cfg(test)]
mod tests {
    use std::future;

    use super::*;

    fn disk(folder: &Path, needed: u64) -> Vec<Disk> {
        vec![Disk {
            folder: folder.to_owned(),
            has_blobs: true,
            needed: Box::new(move || needed),
        }]
    }

    #[test]
    fn a_folder_with_less_than_the_reserve_is_short() {
        let folder = tempfile::tempdir().unwrap();
        for (reserve, needed) in [(u64::MAX, 0), (1, u64::MAX)] {
            let reserve = Reserve::Bytes(reserve);
            let space = Space::watch(disk(folder.path(), needed), reserve).unwrap();
            let error = space.check().unwrap_err().to_string();
            assert!(error.contains("low disk space"), "{error}");
            assert!(space.is_short_with(folder.path(), 1));
            assert!(!space.is_short_with(folder.path(), u64::MAX));
            assert!(!space.is_short_with(Path::new("/another"), 1));
            assert!(
                !error.contains(&folder.path().display().to_string()),
                "{error}"
            );
        }
        for reserve in [Reserve::Bytes(0), Reserve::Bytes(1), Reserve::Percent(0)] {
            let space = Space::watch(disk(folder.path(), 0), reserve).unwrap();
            space.check().unwrap();
        }
        let space = Space::watch(disk(folder.path(), 0), Reserve::Bytes(1)).unwrap();
        drop(space.set_aside(1).unwrap());
        space.set_aside(u64::MAX).unwrap_err();
    }

    #[test]
    fn only_what_was_short_needs_more_than_the_reserve() {
        let (metadata, blobs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut disks = disk(metadata.path(), 0);
        disks.extend(disk(blobs.path(), 0));
        let reserve = Reserve::Bytes(1600);
        let mut former = rooms(&disks, reserve, &[]);
        former[0].free = 0;
        let reserves = |rooms: &[Room]| rooms.iter().map(|room| room.reserve).collect::<Vec<_>>();
        assert_eq!(reserves(&former), [1600, 1600]);
        assert_eq!(reserves(&rooms(&disks, reserve, &former)), [1700, 1600]);
    }

    #[tokio::test]
    async fn copies_share_what_is_free_and_end_where_others_take_it() {
        let space = Space::default();
        let room = |free| Room {
            folder: PathBuf::new(),
            has_blobs: true,
            free,
            reserve: 10,
        };
        space.seen.set(vec![room(100)]);
        let first = space.set_aside(60).unwrap();
        space.set_aside(60).unwrap_err();
        first.copy(future::ready(Ok(()))).await.unwrap();
        drop(first);
        let second = space.set_aside(60).unwrap();
        let copying = second.copy(future::pending::<Result<(), _>>());
        let filling = async { space.seen.set(vec![room(9)]) };
        let (error, ()) = tokio::join!(copying, filling);
        assert!(matches!(error, Err(RegistryError::Short(_))), "{error:?}");
        let nothing = space.set_aside(0).unwrap();
        nothing.copy(future::ready(Ok(()))).await.unwrap();
    }

    #[test]
    fn what_cannot_be_looked_at_is_not_short() {
        let missing = disk(Path::new("/nowhere/at/all"), 0);
        let space = Space::watch(missing, Reserve::Bytes(u64::MAX)).unwrap();
        space.check().unwrap();
    }
}
