//! The scheduled jobs. Where a requested run would fail because the node may not collect, they are
//! skipped.

use std::sync::Arc;

use roadstead_base::integrity::ownership;
use roadstead_cluster::{milliseconds, read, unix_ms};

use super::Node;
use crate::gc::deleter::Deleter;
use crate::gc::scanner::Scanner;
use crate::gc::sweeper::Sweeper;
use crate::gc::{CollectionError, Counts, Progress, Run};

/// The result of a scheduled job. `Ok(None)` means that it was skipped or interrupted.
pub(super) type Outcome<T> = Result<Option<T>, CollectionError>;

impl Node {
    /// Runs a scheduled scan.
    pub(super) async fn scan(&self, scanner: &mut Scanner, run: Run) -> Outcome<Counts> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let mut result = match scanner.is_idle(run).await {
            Ok(false) => scanner.scan(run, &progress).await,
            checked => checked.map(drop),
        };
        // Listing only after a successful scan logs the uploads once per purge interval.
        if result.is_ok() && run.uploads && self.options.purging.is_dry_run {
            result = scanner.list_abandoned(self.options.purging.age).await;
        }
        Ok(unless_interrupted(result)?.map(|()| progress.counts()))
    }

    /// Runs a scheduled delete turn.
    pub(super) async fn delete(&self, deleter: &mut Deleter) -> Outcome<Counts> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let result = deleter.delete(Run::default(), &progress).await;
        Ok(unless_interrupted(result)?.map(|()| progress.counts()))
    }

    /// Runs a scheduled sweep.
    pub(super) async fn sweep(&self, sweeper: &mut Sweeper, run: Run) -> Outcome<()> {
        if self.may_not_collect() {
            return Ok(None);
        }
        match unless_interrupted(self.was_restored_recently().await)? {
            Some(true) => {
                tracing::info!("postponing the orphan sweep after a restore");
                // Report success, so that the next sweep is due after a full `gc.sweep`.
                return Ok(Some(()));
            }
            Some(false) => {}
            None => return Ok(None),
        }
        let report = sweeper.sweep(run, &self.progress).await;
        unless_interrupted(report.and_then(|report| report.check()))
    }

    /// Returns whether the last restore or rollback is less than one `gc.sweep` old. The operator
    /// has that long to decide about orphans. The lossless restore at each start of a node without
    /// a data directory does not count.
    async fn was_restored_recently(&self) -> Result<bool, CollectionError> {
        let settings = self.tools.metadata.settings().await?;
        if settings.verify_due {
            return Err(CollectionError::Unverified);
        }
        let (since_ms, now_ms) = match self.tools.guard.restored_unix_ms() {
            Some(restored_ms) if settings.outruns == 0 => (restored_ms, unix_ms()),
            _ => (
                settings.verified_ms,
                self.tools.metadata.cluster_time().await?,
            ),
        };
        Ok(since_ms > 0 && now_ms < since_ms.saturating_add(milliseconds(self.options.sweep)))
    }

    fn may_not_collect(&self) -> bool {
        let settings = self.tools.metadata.read_local(|view| read::settings(view));
        let is_rehearsal =
            matches!(settings, Ok(Some(it)) if ownership::is_rehearsal(it.incarnation));
        is_rehearsal || self.options.is_read_only || !self.tools.metadata.status().is_leader
    }
}

/// Maps an expected interruption, such as a pause or a lost leadership, to `None`.
fn unless_interrupted<T>(result: Result<T, CollectionError>) -> Outcome<T> {
    match result {
        Ok(output) => Ok(Some(output)),
        Err(error) if error.is_pause() => Ok(None),
        Err(error) => Err(error),
    }
}
