//! Whether there is room for more: the free space of the file systems that the node writes to.
//!
//! Pushes end before a disk is full, so that what is left serves the databases, and deletes, by
//! which an operator makes room. It counts no bytes of its own, and it does not make the disk
//! larger: what others write to it can still fill it. Invariant: asking costs one load, since a
//! thread of its own looks, and a file system that hangs holds up nobody.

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

/// A folder on a disk that can be full.
pub(crate) struct Disk {
    /// The folder.
    pub(crate) folder: PathBuf,
    /// Whether blobs lie on it.
    pub(crate) has_blobs: bool,
    /// Bytes that whoever writes there may need for a while, beside the reserve.
    pub(crate) needed: Box<dyn Fn() -> u64 + Send>,
}

/// The free space of the folders of a node. Clones share it; the looking ends with the last one.
/// Where nothing is watched, there is room.
#[derive(Clone, Debug, Default)]
pub struct Space {
    seen: Arc<Seen>,
    // The thread ends when nobody holds the other end.
    _looking: Option<mpsc::SyncSender<()>>,
}

#[derive(Debug, Default)]
struct Seen {
    // Whether any of `rooms` is.
    is_short: AtomicBool,
    rooms: Mutex<Vec<Room>>,
    // Told when `rooms` are.
    looked: Notify,
    // Bytes of blobs that are being copied. Changes while `rooms` is locked, or gets less.
    copying: AtomicU64,
}

/// Room for a copy of blobs, until it is dropped.
#[derive(Debug)]
#[must_use = "it lasts as long as the copy"]
pub struct CopyRoom {
    space: Space,
    bytes: u64,
}

impl CopyRoom {
    /// Copies, unless others have written so much meanwhile that no room is left.
    ///
    /// # Errors
    /// [`RegistryError::Short`], or that of the copy.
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
            // Before it is checked, so that no look is missed.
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
    /// Looks once, then goes on looking at the folders' file systems.
    ///
    /// # Errors
    /// When the system gives no thread.
    pub(crate) fn watch(disks: Vec<Disk>, reserve: Reserve) -> std::io::Result<Self> {
        if reserve == Reserve::Bytes(0) || disks.is_empty() {
            return Ok(Self::default());
        }
        let seen = Arc::new(Seen::default());
        seen.set(rooms(&disks, reserve, &[]));
        // Nothing is ever sent: that the channel closes is the message.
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

    /// Whether more may be taken in.
    ///
    /// # Errors
    /// [`RegistryError::Short`], with what is short.
    pub fn check(&self) -> Result<(), RegistryError> {
        if !self.seen.is_short.load(Ordering::Relaxed) {
            return Ok(());
        }
        match self.seen.rooms().iter().find(|room| room.is_short()) {
            Some(room) => Err(RegistryError::Short(room.clone())),
            None => Ok(()),
        }
    }

    /// Sets room aside for a copy of so many bytes of blobs. What a copy has written already is
    /// missing twice until it ends: others are rather refused for a while.
    ///
    /// # Errors
    /// As [`Self::check`].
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

    /// Whether the disk of this folder is short, and still has so many bytes free.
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

    /// Remembers what is short, and says so when it begins and when it ends.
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

/// Whether there is room for so many more bytes of blobs.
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

/// A file system that does not answer is not short: whoever writes to it will see what is wrong.
/// One that was short must have a little more than the reserve, so that pushes do not come and go.
fn room_of(disk: &Disk, reserve: Reserve, was_short: bool) -> Option<Room> {
    let found = statvfs(&disk.folder).ok()?;
    // What this user may take, which is less than what is free where root has a share of its own.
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
