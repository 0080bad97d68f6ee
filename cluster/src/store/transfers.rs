//! Defers new snapshots while one is being sent to another node.
//!
//! A new snapshot lets Raft purge the log. The receiver of the current snapshot needs the entries
//! that follow it; without them it would need the next snapshot, and so on. New snapshots therefore
//! wait for transfers, unless the log uses too much disk, because a receiver may stall for a long
//! time.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{RwLock, RwLockReadGuard};

/// This node's outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    // Each transfer holds a read lock.
    in_progress: RwLock<()>,
    is_space_low: AtomicBool,
}

impl Transfers {
    /// Registers a transfer, which lasts until the guard is dropped.
    pub(crate) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.in_progress.read().await
    }

    /// Sets whether disk space is so low that the log must be purged despite transfers.
    pub(crate) fn set_space_low(&self, is_space_low: bool) {
        self.is_space_low.store(is_space_low, Relaxed);
    }

    /// Returns whether a new snapshot must wait for a transfer.
    pub(crate) fn defer_snapshots(&self) -> bool {
        !self.is_space_low.load(Relaxed) && self.in_progress.try_write().is_err()
    }

    /// Waits until a snapshot may be taken.
    pub(crate) async fn wait(&self) {
        if self.defer_snapshots() {
            drop(self.in_progress.write().await);
        }
    }
}
