//! The scanner: finds expired uploads, links and manifests, oldest first, and proposes their
//! removal in bounded steps.
//!
//! A scan may be cancelled or suspended between any two steps, or overlap with a scan on another
//! node. This is safe because `apply` checks each command again and deleted keys are never reused.

pub(super) mod policy;
pub(super) mod trash;
pub(super) mod untagged;

use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::View;
use roadstead_cluster::trash::has_expired_entries;
use roadstead_cluster::{Passed, garbage, milliseconds, unix_ms};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Condemn, ExpireManifests, ExpireUploads};

use self::policy::Policy;
use self::untagged::Selection;
use super::CollectionError;
use super::limits::{COLLECTED_PER_STEP, CONDEMNED_PER_STEP, EXPIRED_PER_STEP};
use super::progress::{Phase, Progress};
use super::worker::cursor::{Cursor, Turn};
use super::worker::{Run, Worker, expired};

/// Removes garbage from the metadata. It deletes no objects, so a slow delete does not delay it.
#[derive(Debug)]
pub(super) struct Scanner {
    worker: Arc<Worker>,
    cursors: Cursors,
}

/// Where each queue resumes, if its last turn did not reach the end. A failed turn is repeated from
/// its starting point.
#[derive(Debug, Default)]
struct Cursors {
    uploads: Option<Cursor>,
    links: Option<Cursor>,
    manifests: Option<Cursor>,
}

impl Scanner {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            worker,
            cursors: Cursors::default(),
        }
    }

    /// Scans until it has reached the end of every queue. No other scan runs meanwhile, so each
    /// iteration covers all queues, including those already finished. A dry run takes one iteration
    /// and needs its own scanner.
    pub(super) async fn run(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        self.cursors = Cursors::default();
        let (mut links_ended, mut expired) = (false, false);
        loop {
            self.scan(run, progress).await?;
            links_ended |= self.cursors.links.is_none();
            expired |= self.cursors.uploads.is_none() && self.cursors.manifests.is_none();
            if links_ended && expired {
                return Ok(());
            }
        }
    }

    /// Gives one turn to the queue of expired links, and to the uploads and untagged manifests if
    /// `run` selects them or an earlier scan left them unfinished. `progress` counts the completed
    /// work even if the scan fails.
    pub(super) async fn scan(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let result = self.scan_queues(run, progress).await;
        progress.enter(Phase::Idle);
        result
    }

    /// Logs the uploads that would be expired, for `uploadpurging.dryrun`.
    pub(super) async fn list_abandoned(&self, age: Duration) -> Result<(), CollectionError> {
        let Some(until_ms) = self.worker.now_ms().await?.checked_sub(milliseconds(age)) else {
            return Ok(());
        };
        let mut from = Vec::new();
        loop {
            let query =
                |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, COLLECTED_PER_STEP);
            let found = self.worker.tools.metadata.read(query).await?;
            for name in found.items {
                tracing::info!(upload = %name.upload, "dry run: would purge abandoned upload");
            }
            match found.next {
                Some(next) => from = next,
                None => return Ok(()),
            }
        }
    }

    /// Returns whether a scan would find nothing to do. That is usual, so it takes one read barrier.
    pub(super) async fn is_idle(&self, run: Run) -> Result<bool, CollectionError> {
        let Cursors {
            uploads,
            links,
            manifests,
        } = &self.cursors;
        if run.uploads
            || run.manifests
            || uploads.is_some()
            || links.is_some()
            || manifests.is_some()
        {
            return Ok(false);
        }
        let search = async {
            self.worker.check(run).await?;
            let now_ms = self.worker.now_ms().await?;
            let is_idle = |view: &dyn View| {
                Ok(!has_expired_entries(view, now_ms, None)?
                    && garbage::due_links(view, &[], now_ms, 1)?.items.is_empty())
            };
            Ok(self.worker.tools.metadata.read(is_idle).await?)
        };
        Passed::record(search).await.0
    }

    async fn scan_queues(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        if run.uploads || self.cursors.uploads.is_some() {
            progress.enter(Phase::ExpireUploads);
            let cursor = self.cursors.uploads.clone();
            self.cursors.uploads = self.expire_uploads(run, cursor, progress).await?;
        }
        progress.enter(Phase::Condemn);
        self.worker.expire_trash(run, None, progress).await?;
        let cursor = self.cursors.links.clone();
        self.cursors.links = self.condemn(run, cursor, progress).await?;
        if run.manifests || self.cursors.manifests.is_some() {
            progress.enter(Phase::ExpireManifests);
            let cursor = self.cursors.manifests.clone();
            self.cursors.manifests = self.expire_manifests(run, cursor, progress).await?;
        }
        Ok(())
    }

    /// Expires abandoned uploads for one turn. Returns the cursor at which the next turn resumes.
    async fn expire_uploads(
        &mut self,
        run: Run,
        mut cursor: Option<Cursor>,
        progress: &Progress,
    ) -> Result<Option<Cursor>, CollectionError> {
        let turn = Turn::begin(run);
        loop {
            let age_ms = self
                .worker
                .check(run)
                .await?
                .upload_age_ms
                .unwrap_or_default();
            let until_ms = self.worker.now_ms().await?.checked_sub(age_ms);
            let Some(until_ms) = until_ms.filter(|_| age_ms > 0) else {
                return Ok(None);
            };
            let Cursor { from, until_ms } = Cursor::next(cursor, until_ms);
            let limit = self.worker.throttle.batch(EXPIRED_PER_STEP);
            let query = |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, limit);
            let found = self.worker.tools.metadata.read(query).await?;
            let mut count = found.items.len() as u64;
            if count > 0 && !run.is_dry {
                let _step = self.worker.step(run, found.items.len()).await?;
                let uploads = found.items;
                let expire = ExpireUploads { uploads };
                count = expired(self.worker.propose(Action::ExpireUploads(expire)).await?);
            }
            progress.count(|counts| counts.uploads += count);
            cursor = found.next.map(|from| Cursor { from, until_ms });
            if cursor.is_none() || turn.is_over() {
                return Ok(cursor);
            }
        }
    }

    /// Deletes manifests that have been unreferenced for the policy's age, for one turn. Returns
    /// the cursor at which the next turn resumes.
    async fn expire_manifests(
        &mut self,
        run: Run,
        mut cursor: Option<Cursor>,
        progress: &Progress,
    ) -> Result<Option<Cursor>, CollectionError> {
        let turn = Turn::begin(run);
        loop {
            // Read the policy for each step, because it may have changed to spare more manifests.
            let settings = self.worker.check(run).await?;
            let Some(policy) = Policy::of(&settings)? else {
                return Ok(None);
            };
            let Some(until_ms) = self.worker.now_ms().await?.checked_sub(policy.age_ms) else {
                return Ok(None);
            };
            let Cursor { from, until_ms } = Cursor::next(cursor, until_ms);
            let limit = self.worker.throttle.batch(EXPIRED_PER_STEP);
            let select = |view: &dyn View| {
                let awaited = Awaited::read(view, unix_ms())?;
                let applies_to = |name: &str| policy.applies_to(name) && !awaited.covers(name);
                let page = garbage::unheld(view, &from, until_ms, limit, applies_to)?;
                Ok((Selection::cautious(view, page.items, until_ms)?, page.next))
            };
            let (selection, next) = self.worker.tools.metadata.read(select).await?;
            let mut count = selection.expired.len() as u64;
            if !run.is_dry {
                self.worker.renew_kept(run, &selection).await?;
            }
            if count > 0 && !run.is_dry {
                let expire = ExpireManifests {
                    manifests: selection.expired.clone(),
                };
                let step = self.worker.step(run, selection.expired.len()).await?;
                count = expired(self.worker.propose(Action::ExpireManifests(expire)).await?);
                drop(step);
                self.worker.finish_expiry(run, selection).await?;
            }
            progress.count(|counts| counts.manifests += count);
            cursor = next.map(|from| Cursor { from, until_ms });
            if cursor.is_none() || turn.is_over() {
                return Ok(cursor);
            }
        }
    }

    /// Removes links whose hold has expired, for one turn. Returns the cursor at which the next
    /// turn resumes.
    async fn condemn(
        &mut self,
        run: Run,
        mut cursor: Option<Cursor>,
        progress: &Progress,
    ) -> Result<Option<Cursor>, CollectionError> {
        let turn = Turn::begin(run);
        let now_ms = self.worker.now_ms().await?;
        loop {
            let Cursor { from, until_ms } = Cursor::next(cursor, now_ms);
            self.worker.check(run).await?;
            let limit = self.worker.throttle.batch(CONDEMNED_PER_STEP);
            let query = |view: &dyn View| garbage::due_links(view, &from, until_ms, limit);
            let found = self.worker.tools.metadata.read(query).await?;
            let mut links = found.items.len() as u64;
            if links > 0 && !run.is_dry {
                let _step = self.worker.step(run, found.items.len()).await?;
                let condemn = Condemn {
                    links: found.items.into_iter().map(|link| link.name).collect(),
                };
                links = match self.worker.propose(Action::Condemn(condemn)).await? {
                    Outcome::Condemned(condemned) => condemned.links,
                    _ => 0,
                };
            }
            progress.count(|counts| counts.links += links);
            cursor = found.next.map(|from| Cursor { from, until_ms });
            if cursor.is_none() || turn.is_over() {
                return Ok(cursor);
            }
        }
    }
}
