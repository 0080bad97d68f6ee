//! Defers new snapshots while one is being sent to another node.
//!
//! A new snapshot lets Raft purge the log. The receiver of the current snapshot needs the entries
//! that follow it; without them it would need the next snapshot, and so on. New snapshots therefore
//! wait for transfers, unless the log uses too much disk, because a receiver may stall for a long
//! time.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::{RwLock, RwLockReadGuard};

/// This node's outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    // Each transfer holds a read lock.
    under_way: RwLock<()>,
    is_room_short: AtomicBool,
}

impl Transfers {
    /// Registers a transfer, which lasts until the guard is dropped.
    pub(crate) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.under_way.read().await
    }

    /// Sets whether disk space is so low that the log must be purged despite transfers.
    pub(crate) fn set_room_short(&self, is_room_short: bool) {
        self.is_room_short.store(is_room_short, Relaxed);
    }

    /// Returns whether a new snapshot must wait for a transfer.
    pub(crate) fn are_awaited(&self) -> bool {
        !self.is_room_short.load(Relaxed) && self.under_way.try_write().is_err()
    }

    /// Waits until a snapshot may be taken.
    pub(crate) async fn wait(&self) {
        if self.are_awaited() {
            drop(self.under_way.write().await);
        }
    }
}
