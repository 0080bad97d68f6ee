//! Snapshots that are asked for, and a log that is made shorter by them. Raft takes others by
//! itself, by the number of entries.

use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::group::until;
use super::{Metadata, stopped};
use crate::error::Error;
use crate::limits::{LOG_BYTES_MAX, LOG_BYTES_SENDING_MAX};
use crate::metadata::Fault;

impl Metadata {
    /// Writes a snapshot of what is applied now, and waits for it. Answers its last entry.
    ///
    /// # Errors
    /// [`Error::Stopped`], and [`Error::TimedOut`] when it takes longer than `limit`.
    pub async fn take_snapshot(&self, limit: Duration) -> Result<u64, Error> {
        let applied = self.state.applied();
        let (applied, _) = applied.map_err(|error| Error::Fault(Fault::Read(error.into())))?;
        let wanted = applied.map_or(0, |last| last.index);
        let taken = async {
            self.shared.place.transfers.wait().await;
            // Raft hears of it a little later, and would take none before.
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
                // Raft passes over this while one is being made, which may end before `wanted`.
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

    /// Snapshots and purges a log that is large though its entries are few: by themselves they are
    /// purged by their number, and one may have megabytes. Where the disk `is_short` it does so in
    /// any case: log and last snapshot keep what was deleted since. To be called now and then.
    ///
    /// # Errors
    /// As [`Self::take_snapshot`].
    pub async fn shorten_log(&self, limit: Duration, is_short: bool) -> Result<(), Error> {
        let (transfers, bytes) = (&self.shared.place.transfers, self.log_files.bytes());
        transfers.set_room_short(is_short || bytes >= LOG_BYTES_SENDING_MAX);
        if transfers.are_awaited() || (bytes < LOG_BYTES_MAX && !is_short) {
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
