//! Periodic maintenance that every node runs for itself.

use std::path::PathBuf;

use roadstead_admin::limits::SNAPSHOT_TIME;
use roadstead_base::conditions::Job;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::limits::STORE_CHECK_INTERVAL;
use roadstead_base::integrity::marker::{GuardError, StoreGuard};
use roadstead_cluster::Metadata;
use tokio::time::MissedTickBehavior;

use crate::limits::{LOG_CHECK_INTERVAL, SNAPSHOT_BYTES};

/// Checks the marker periodically, because a cluster whose store was taken over by a restore must
/// stop accepting pushes.
pub(crate) async fn watch_store(guard: StoreGuard) {
    let mut ticks = tokio::time::interval(STORE_CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        match guard.recheck().await {
            Err(GuardError::Metadata(
                roadstead_cluster::Error::Stopped(_) | roadstead_cluster::Error::Removed(_),
            )) => return,
            // Losing the quorum is the usual reason for a restore.
            Err(GuardError::Metadata(_)) => guard.recheck_without_quorum().await,
            _ => {}
        }
    }
}

/// Compacts the Raft log when it has few but large entries, or when the metadata disk is low on
/// space.
pub(crate) async fn shorten_log(metadata: Metadata, space: Space, directory: PathBuf) {
    let mut ticks = tokio::time::interval(LOG_CHECK_INTERVAL);
    // Two checks in quick succession would make a busy node appear idle.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut applied = 0;
    loop {
        ticks.tick().await;
        // Snapshot for space only while idle, not while content is being deleted. Deletions trigger
        // compactions, and a snapshot keeps their input files, so free space would drop for a
        // while.
        let previous = std::mem::replace(&mut applied, metadata.status().last_applied_index);
        let is_short = previous == applied && space.is_low_with(&directory, SNAPSHOT_BYTES);
        let result = metadata.shorten_log(SNAPSHOT_TIME, is_short).await;
        Job::of_node(metadata.board(), "log compaction").record(&result);
        match result {
            Ok(()) => {}
            Err(roadstead_cluster::Error::Stopped(_)) => return,
            Err(error) => tracing::warn!(%error, "Raft log compaction failed"),
        }
    }
}
