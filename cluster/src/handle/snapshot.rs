//! On-demand snapshots and log truncation. Raft also takes snapshots automatically, based on the
//! number of entries.

use crate::boxed;
use std::io;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::group::until;
use super::{Metadata, stopped};
use crate::error::Error;
use crate::limits::{LOG_BYTES_MAX, LOG_BYTES_SENDING_MAX};
use crate::metadata::Fault;

impl Metadata {
    /// Waits until all entries appended so far are on disk.
    pub(crate) async fn sync_log(&self) -> io::Result<()> {
        self.log_files.sync().await
    }

    /// Takes a snapshot that includes everything applied so far, and returns the index of its last
    /// entry.
    ///
    /// # Errors
    /// [`Error::Stopped`], or [`Error::TimedOut`] after `limit`.
    #[boxed]
    pub async fn take_snapshot(&self, limit: Duration) -> Result<u64, Error> {
        let applied = self.state.applied();
        let (applied, _) = applied.map_err(|error| Error::Fault(Fault::Read(error.into())))?;
        let wanted = applied.map_or(0, |last| last.index);
        let taken = async {
            self.shared.local.transfers.wait().await;
            // Raft learns of applied entries with a short delay, and would not take the snapshot
            // before then.
            let heard = until(self.raft.data_metrics(), |metrics| {
                let last = metrics.last_applied.as_ref();
                (last.map_or(0, |last| last.index) >= wanted).then_some(())
            });
            heard.await?;
            loop {
                let taken = self.status().snapshot_index;
                if taken >= wanted {
                    return Ok(taken);
                }
                // Raft ignores the trigger while it builds a snapshot, and that snapshot may end
                // before `wanted`.
                self.raft.trigger().snapshot().await.map_err(stopped)?;
                let newer = until(self.raft.data_metrics(), |metrics| {
                    metrics.snapshot.filter(|snapshot| snapshot.index > taken)
                });
                newer.await?;
            }
        };
        let taken = timeout(limit, taken).await;
        taken.map_err(|_elapsed| Error::TimedOut(limit))?
    }

    /// Takes a snapshot and purges the log if it uses too much disk. Raft purges only by the number
    /// of entries, and one entry can be megabytes. Call this periodically.
    ///
    /// If `is_short`, free disk space is low and the log is purged regardless of its size, because
    /// the log and the last snapshot still contain deleted data.
    ///
    /// # Errors
    /// As [`Self::take_snapshot`].
    #[boxed]
    pub async fn shorten_log(&self, limit: Duration, is_short: bool) -> Result<(), Error> {
        let (transfers, bytes) = (&self.shared.local.transfers, self.log_files.bytes());
        transfers.set_space_low(is_short || bytes >= LOG_BYTES_SENDING_MAX);
        if transfers.defer_snapshots() || (bytes < LOG_BYTES_MAX && !is_short) {
            return Ok(());
        }
        let taken = self.take_snapshot(limit).await?;
        // If this fails, the archive catches up with a new base.
        let _ = self.archived().await;
        let trigger = self.raft.trigger();
        trigger.purge_log(taken).await.map_err(stopped)?;
        let purged = until(self.raft.data_metrics(), |metrics| {
            metrics.purged.filter(|purged| purged.index >= taken)
        });
        let purged = timeout(limit, purged).await;
        purged.map_err(|_elapsed| Error::TimedOut(limit))??;
        let files = self.log_files.clone();
        let compacted = spawn_blocking(move || files.compact()).await;
        compacted.map_err(|error| Error::Stopped(error.into()))
    }
}
