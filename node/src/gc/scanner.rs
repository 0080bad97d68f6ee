//! The scanner: finds expired uploads, links and manifests, oldest first, and proposes their
//! removal in bounded steps.
//!
//! A scan may be cancelled or suspended between any two steps, or overlap with a scan on another
//! node. This is safe because `apply` checks each command again and deleted keys are never reused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{View, keys};
use roadstead_cluster::{Metadata, garbage, milliseconds};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    Condemn, ContinueDeletion, ExpireManifests, ExpireUploads, ManifestName,
};
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::BlobStore;
use tokio::time::Instant;

use super::deleter::Position;
use super::limits::{COLLECTED_PER_STEP, COLLECTION_TURN, CONDEMNED_PER_STEP, EXPIRED_PER_STEP};
use super::policy::Policy;
use super::progress::{Phase, Progress, SweepReport};
use super::throttle::{Step, Throttle};
use super::untagged::Selection;
use super::{CollectionError, sweeper};
use crate::error::outcome;
use crate::integrity::marker::StoreGuard;
use crate::integrity::ownership;

/// The dependencies of garbage collection.
#[derive(Debug, Clone)]
pub struct Tools {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// The object store.
    pub store: Arc<dyn BlobStore>,
    /// Checks that the store still belongs to this cluster.
    pub guard: StoreGuard,
}

/// The options of a collection run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Run {
    /// Whether to count garbage without removing it. The count may include manifests that an
    /// existing subject still holds.
    pub is_dry: bool,
    /// Whether to expire abandoned uploads.
    pub uploads: bool,
    /// Whether to expire untagged manifests.
    pub manifests: bool,
    /// Whether to delete orphans, which takes a separate call to [`Pass::sweep`].
    pub sweep: bool,
    /// Whether an operator requested the run. The same throttle applies either way.
    pub is_awaited: bool,
}

/// A collection worker. A node has three: one scans, one deletes and one sweeps. Scans therefore
/// never wait for the store.
#[derive(Debug)]
pub struct Pass {
    pub(super) tools: Tools,
    pub(super) throttle: Throttle,
    pub(super) position: Position,
    pub(super) orphans: sweeper::Orphans,
    cursors: Cursors,
    is_stopping: Arc<AtomicBool>,
}

/// Where each queue resumes, if its last turn did not reach the end. A failed turn is repeated from
/// its starting point.
#[derive(Debug, Default)]
struct Cursors {
    uploads: Option<Cursor>,
    links: Option<Cursor>,
    manifests: Option<Cursor>,
}

/// A position in a time-ordered queue. The upper bound is fixed by the first turn. Otherwise a
/// queue that grows faster than it is processed would never end, and its start would never be
/// revisited.
#[derive(Debug, Clone)]
pub(super) struct Cursor {
    pub(super) from: Vec<u8>,
    pub(super) until_ms: u64,
}

impl Cursor {
    /// Returns the cursor for the next step: the saved one, or the start of the queue. The upper
    /// bound is lowered to `until_ms`, which spares items that an increased delay now protects.
    pub(super) fn next(cursor: Option<Self>, until_ms: u64) -> Self {
        let from = Vec::new();
        cursor.map_or(Self { from, until_ms }, |cursor| Self {
            until_ms: cursor.until_ms.min(until_ms),
            ..cursor
        })
    }
}

/// The time slice that a worker spends on one queue. A dry run has no time limit.
#[derive(Debug)]
pub(super) struct Turn {
    deadline: Option<Instant>,
}

impl Turn {
    pub(super) fn begin(run: Run) -> Self {
        let deadline = (!run.is_dry).then(|| Instant::now() + COLLECTION_TURN);
        Self { deadline }
    }

    pub(super) fn is_over(&self) -> bool {
        self.deadline
            .is_some_and(|deadline| Instant::now() >= deadline)
    }
}

impl Pass {
    /// Creates a worker that starts at the beginning of every queue.
    pub fn new(tools: Tools, throttle: Throttle) -> Self {
        Self {
            tools,
            throttle,
            position: Position::default(),
            orphans: sweeper::Orphans::default(),
            cursors: Cursors::default(),
            is_stopping: Arc::default(),
        }
    }

    /// Returns a new worker that shares this one's rate limit and stop flag.
    pub fn sibling(&self) -> Self {
        Self {
            is_stopping: Arc::clone(&self.is_stopping),
            ..Self::new(self.tools.clone(), self.throttle.clone())
        }
    }

    /// Returns the stop flag. Once it is set, no further step starts.
    pub fn stopping(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_stopping)
    }

    /// Scans until it has reached the end of every queue. No other scan runs meanwhile, so each
    /// iteration covers all queues, including those already finished. A dry run takes one iteration
    /// and needs its own worker.
    ///
    /// # Errors
    /// [`CollectionError`]. The next scan resumes the unfinished work.
    pub async fn run(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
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
    ///
    /// # Errors
    /// [`CollectionError`]. The next scan resumes the unfinished work.
    pub async fn scan(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        let result = self.scan_queues(run, progress).await;
        progress.enter(Phase::Idle);
        result
    }

    /// Lists the whole store and deletes the orphans. This takes as long as the listing, so no
    /// other work waits for it.
    ///
    /// # Errors
    /// [`CollectionError`]. The next sweep starts from the beginning.
    pub async fn sweep(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<SweepReport, CollectionError> {
        // Do not list the store if nothing may be deleted.
        self.check(run).await?;
        progress.set_concurrent(Phase::Sweep, true);
        let result = sweeper::sweep(self, run, progress).await;
        progress.set_concurrent(Phase::Sweep, false);
        result
    }

    async fn scan_queues(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        if run.uploads || self.cursors.uploads.is_some() {
            progress.enter(Phase::ExpireUploads);
            let cursor = self.cursors.uploads.clone();
            self.cursors.uploads = self.expire_uploads(run, cursor, progress).await?;
        }
        progress.enter(Phase::Condemn);
        let cursor = self.cursors.links.clone();
        self.cursors.links = self.condemn(run, cursor, progress).await?;
        if run.manifests || self.cursors.manifests.is_some() {
            progress.enter(Phase::ExpireManifests);
            let cursor = self.cursors.manifests.clone();
            self.cursors.manifests = self.expire_manifests(run, cursor, progress).await?;
        }
        Ok(())
    }

    /// Returns the cluster time. Fails on a follower: only the leader has the time, and only the
    /// leader collects.
    pub(super) async fn now_ms(&self) -> Result<u64, CollectionError> {
        if !self.tools.metadata.status().is_leader {
            return Err(CollectionError::NotLeader);
        }
        Ok(self.tools.metadata.cluster_time().await?)
    }

    /// Checks that collection may take another step, and returns the current settings. Leadership,
    /// settings and store ownership can all change between steps.
    pub(super) async fn check(&self, run: Run) -> Result<Settings, CollectionError> {
        let settings = self.tools.metadata.settings().await?;
        if run.is_dry {
            return Ok(settings);
        }
        if self.is_stopping.load(Ordering::Relaxed) {
            return Err(CollectionError::Stopping);
        }
        if !self.tools.metadata.status().is_leader {
            return Err(CollectionError::NotLeader);
        }
        if settings.collection_paused {
            return Err(CollectionError::Paused);
        }
        ownership::check_settings(&settings)?;
        if self.tools.guard.alarm().is_some() {
            // Read the marker again, because the alarm may have cleared.
            self.tools.guard.look().await?;
        }
        Ok(settings)
    }

    /// Waits until the throttle allows a step of `count` items. The checks come after the wait,
    /// because an operator may have paused collection during it.
    pub(super) async fn step(&self, run: Run, count: usize) -> Result<Step, CollectionError> {
        let step = self.throttle.take(count).await;
        self.check(run).await?;
        Ok(step)
    }

    pub(super) async fn propose(&self, action: Action) -> Result<Outcome, CollectionError> {
        let response = self.tools.metadata.propose(action).await?;
        outcome(response).map_err(|refused| CollectionError::Refused(format!("{refused:?}")))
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
            let age_ms = self.check(run).await?.upload_age_ms.unwrap_or_default();
            let until_ms = self.now_ms().await?.checked_sub(age_ms);
            let Some(until_ms) = until_ms.filter(|_| age_ms > 0) else {
                return Ok(None);
            };
            let Cursor { from, until_ms } = Cursor::next(cursor, until_ms);
            let limit = self.throttle.batch(EXPIRED_PER_STEP);
            let query = |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, limit);
            let found = self.tools.metadata.read(query).await?;
            let mut count = found.items.len() as u64;
            if count > 0 && !run.is_dry {
                let _step = self.step(run, found.items.len()).await?;
                let uploads = found.items;
                let expire = ExpireUploads { uploads };
                count = expired(self.propose(Action::ExpireUploads(expire)).await?);
            }
            progress.count(|counts| counts.uploads += count);
            cursor = found.next.map(|from| Cursor { from, until_ms });
            if cursor.is_none() || turn.is_over() {
                return Ok(cursor);
            }
        }
    }

    /// Logs the uploads that would be expired, for `uploadpurging.dryrun`.
    ///
    /// # Errors
    /// [`CollectionError`] if this node is not the leader or cannot read the metadata.
    pub async fn list_abandoned(&self, age: Duration) -> Result<(), CollectionError> {
        let Some(until_ms) = self.now_ms().await?.checked_sub(milliseconds(age)) else {
            return Ok(());
        };
        let mut from = Vec::new();
        loop {
            let query =
                |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, COLLECTED_PER_STEP);
            let found = self.tools.metadata.read(query).await?;
            for name in found.items {
                tracing::info!(upload = %name.upload, "dry run: would purge abandoned upload");
            }
            match found.next {
                Some(next) => from = next,
                None => return Ok(()),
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
            let settings = self.check(run).await?;
            let Some(policy) = Policy::of(&settings)? else {
                return Ok(None);
            };
            let Some(until_ms) = self.now_ms().await?.checked_sub(policy.age_ms) else {
                return Ok(None);
            };
            let Cursor { from, until_ms } = Cursor::next(cursor, until_ms);
            let limit = self.throttle.batch(EXPIRED_PER_STEP);
            let applies_to = |repository: &str| policy.applies_to(repository);
            let select = |view: &dyn View| {
                let page = garbage::unheld(view, &from, until_ms, limit, applies_to)?;
                Ok((Selection::cautious(view, page.items, until_ms)?, page.next))
            };
            let (selection, next) = self.tools.metadata.read(select).await?;
            let mut count = selection.expired.len() as u64;
            if !run.is_dry {
                self.renew_kept(run, &selection).await?;
            }
            if count > 0 && !run.is_dry {
                let expire = ExpireManifests {
                    manifests: selection.expired.clone(),
                };
                let step = self.step(run, selection.expired.len()).await?;
                count = expired(self.propose(Action::ExpireManifests(expire)).await?);
                drop(step);
                self.finish_expiry(run, selection).await?;
            }
            progress.count(|counts| counts.manifests += count);
            cursor = next.map(|from| Cursor { from, until_ms });
            if cursor.is_none() || turn.is_over() {
                return Ok(cursor);
            }
        }
    }

    /// Completes the deletion of manifests with many referrers, which takes several commands. Any
    /// other manifest costs one read.
    pub(super) async fn finish_deletions(
        &self,
        run: Run,
        manifests: Vec<ManifestName>,
    ) -> Result<(), CollectionError> {
        for ManifestName { repository, digest } in manifests {
            let key = keys::deletion(&repository, &digest);
            loop {
                let query = |view: &dyn View| view.has(&key);
                let is_unfinished = self.tools.metadata.read(query).await?;
                if !is_unfinished {
                    break;
                }
                let next_step = ContinueDeletion {
                    repository: repository.clone(),
                    digest: digest.clone(),
                };
                let _step = self.step(run, 1).await?;
                self.propose(Action::ContinueDeletion(next_step)).await?;
            }
        }
        Ok(())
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
        let now_ms = self.now_ms().await?;
        loop {
            let Cursor { from, until_ms } = Cursor::next(cursor, now_ms);
            self.check(run).await?;
            let limit = self.throttle.batch(CONDEMNED_PER_STEP);
            let query = |view: &dyn View| garbage::due_links(view, &from, until_ms, limit);
            let found = self.tools.metadata.read(query).await?;
            let mut links = found.items.len() as u64;
            if links > 0 && !run.is_dry {
                let _step = self.step(run, found.items.len()).await?;
                let condemn = Condemn {
                    links: found.items.into_iter().map(|link| link.name).collect(),
                };
                links = match self.propose(Action::Condemn(condemn)).await? {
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

pub(super) fn expired(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Expired(expired) => expired.count,
        _ => 0,
    }
}
