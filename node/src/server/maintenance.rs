//! Periodic maintenance that every node runs for itself.

use std::path::PathBuf;

use roadstead_cluster::Metadata;
use tokio::time::MissedTickBehavior;

use super::limits::{LOG_LOOK, SNAPSHOT_BYTES};
use crate::admin::limits::SNAPSHOT_TIME;
use crate::integrity::disk_space::Space;
use crate::integrity::limits::STORE_LOOK;
use crate::integrity::marker::{GuardError, StoreGuard};

/// Checks the marker periodically, because a cluster whose store was taken over by a restore must
/// stop accepting pushes.
pub(super) async fn watch_store(guard: StoreGuard) {
    let mut look = tokio::time::interval(STORE_LOOK);
    loop {
        look.tick().await;
        match guard.look().await {
            Err(GuardError::Metadata(
                roadstead_cluster::Error::Stopped(_) | roadstead_cluster::Error::Removed(_),
            )) => return,
            // Losing the quorum is the usual reason for a restore.
            Err(GuardError::Metadata(_)) => guard.look_without_quorum().await,
            _ => {}
        }
    }
}

/// Compacts the Raft log when it has few but large entries, or when the metadata disk is low on
/// space.
pub(super) async fn shorten_log(metadata: Metadata, space: Space, folder: PathBuf) {
    let mut look = tokio::time::interval(LOG_LOOK);
    // Two checks in quick succession would make a busy node appear idle.
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut applied = 0;
    loop {
        look.tick().await;
        // Snapshot for space only while idle, not while content is being deleted. Deletions trigger
        // compactions, and a snapshot keeps their input files, so free space would drop for a
        // while.
        let former = std::mem::replace(&mut applied, metadata.status().last_applied_index);
        let is_short = former == applied && space.is_short_with(&folder, SNAPSHOT_BYTES);
        match metadata.shorten_log(SNAPSHOT_TIME, is_short).await {
            Ok(()) => {}
            Err(roadstead_cluster::Error::Stopped(_)) => return,
            Err(error) => tracing::warn!(%error, "Raft log compaction failed"),
        }
    }
}
