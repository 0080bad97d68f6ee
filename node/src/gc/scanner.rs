//! `Pass`: a worker that looks for garbage, from the oldest to the youngest, in bounded steps.
//!
//! It may be cut off between any two steps, sleep, or run beside a pass of another node: each
//! command is checked again when it is applied, and a delete hits a key that is not used again.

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

use super::deleter::Deletes;
use super::limits::{COLLECTED_PER_STEP, COLLECTION_TURN, CONDEMNED_PER_STEP, EXPIRED_PER_STEP};
use super::policy::Policy;
use super::progress::{Phase, Progress, Swept};
use super::throttle::{Step, Throttle};
use super::untagged::Selection;
use super::{CollectionError, sweeper};
use crate::error::outcome;
use crate::integrity::marker::StoreGuard;
use crate::integrity::ownership;

/// What a pass works with.
#[derive(Debug, Clone)]
pub struct Tools {
    /// The metadata.
    pub metadata: Metadata,
    /// The object store.
    pub store: Arc<dyn BlobStore>,
    /// Whether the store is still the cluster's.
    pub guard: StoreGuard,
}

/// What to look for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Run {
    /// Only count: change nothing. Manifests are counted that a living subject may hold.
    pub is_dry: bool,
    /// Abandoned uploads.
    pub uploads: bool,
    /// Untagged manifests.
    pub manifests: bool,
    /// Objects that nothing names: a [`Pass::sweep`] of its own.
    pub sweep: bool,
    /// Whether an operator requested the run. The same throttle applies either way.
    pub is_awaited: bool,
}

/// A worker of the collector. A node has three: one looks, one deletes, and one sweeps. The first
/// does not wait for the store.
#[derive(Debug)]
pub struct Pass {
    pub(super) tools: Tools,
    pub(super) throttle: Throttle,
    pub(super) deletes: Deletes,
    pub(super) orphans: sweeper::Orphans,
    places: Places,
    is_stopping: Arc<AtomicBool>,
}

/// Where the next turn of each queue goes on, if the last one did not come to the end. A turn that
/// fails is taken once more from where it began.
#[derive(Debug, Default)]
struct Places {
    uploads: Option<Place>,
    links: Option<Place>,
    manifests: Option<Place>,
}

/// A place in a queue, whose end stays where the first turn found it: else one that grows faster
/// than it is worked off would never be gone through, and its beginning never seen again.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) from: Vec<u8>,
    pub(super) until_ms: u64,
}

impl Place {
    /// Where this turn begins: there, or at the first. What is too young by now, since a delay was
    /// made longer, is left alone.
    pub(super) fn next(place: Option<Self>, until_ms: u64) -> Self {
        let from = Vec::new();
        place.map_or(Self { from, until_ms }, |place| Self {
            until_ms: place.until_ms.min(until_ms),
            ..place
        })
    }
}

/// How long one queue is worked off before the next has its turn. A dry run has no end.
#[derive(Debug)]
pub(super) struct Turn {
    ends: Option<Instant>,
}

impl Turn {
    pub(super) fn begin(run: Run) -> Self {
        let ends = (!run.is_dry).then(|| Instant::now() + COLLECTION_TURN);
        Self { ends }
    }

    pub(super) fn is_over(&self) -> bool {
        self.ends.is_some_and(|ends| Instant::now() >= ends)
    }
}

impl Pass {
    /// A collector that has done nothing yet.
    pub fn new(tools: Tools, throttle: Throttle) -> Self {
        Self {
            tools,
            throttle,
            deletes: Deletes::default(),
            orphans: sweeper::Orphans::default(),
            places: Places::default(),
            is_stopping: Arc::default(),
        }
    }

    /// Another worker, which keeps to the same throttle and stops with this one.
    pub fn beside(&self) -> Self {
        Self {
            is_stopping: Arc::clone(&self.is_stopping),
            ..Self::new(self.tools.clone(), self.throttle.clone())
        }
    }

    /// Where to say that the node is about to stop: then no further step is taken.
    pub fn stopping(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_stopping)
    }

    /// Looks until each queue has been gone through. Nobody else looks meanwhile, so that each look
    /// is for everything. A dry run, which is one look, needs a pass of its own.
    ///
    /// # Errors
    /// [`CollectionError`]; what was begun goes on with the next pass.
    pub async fn run(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        self.places = Places::default();
        let (mut links_ended, mut expired) = (false, false);
        loop {
            self.look(run, progress).await?;
            links_ended |= self.places.links.is_none();
            expired |= self.places.uploads.is_none() && self.places.manifests.is_none();
            if links_ended && expired {
                return Ok(());
            }
        }
    }

    /// Looks for condemnable links, and what `run` names but for a sweep. Each kind has its turn.
    /// Uploads and untagged manifests get theirs until none is left. What was done is counted in
    /// `progress`, also when it ends early.
    ///
    /// # Errors
    /// [`CollectionError`]; what was begun goes on with the next look.
    pub async fn look(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        let ended = self.steps(run, progress).await;
        progress.enter(Phase::Idle);
        ended
    }

    /// Looks at everything in the store, and deletes what nothing names. It takes as long as the
    /// store takes to list it all, which is why nothing else waits for it.
    ///
    /// # Errors
    /// [`CollectionError`]; the next one begins anew.
    pub async fn sweep(&mut self, run: Run, progress: &Progress) -> Result<Swept, CollectionError> {
        // A store is not listed for nothing.
        self.check(run).await?;
        progress.set_beside(Phase::Sweep, true);
        let ended = sweeper::sweep(self, run, progress).await;
        progress.set_beside(Phase::Sweep, false);
        ended
    }

    async fn steps(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        if run.uploads || self.places.uploads.is_some() {
            progress.enter(Phase::ExpireUploads);
            let place = self.places.uploads.clone();
            self.places.uploads = self.expire_uploads(run, place, progress).await?;
        }
        progress.enter(Phase::Condemn);
        let place = self.places.links.clone();
        self.places.links = self.condemn(run, place, progress).await?;
        if run.manifests || self.places.manifests.is_some() {
            progress.enter(Phase::ExpireManifests);
            let place = self.places.manifests.clone();
            self.places.manifests = self.expire_manifests(run, place, progress).await?;
        }
        Ok(())
    }

    /// Cluster time; only the leader has it, and only the leader collects.
    pub(super) async fn now_ms(&self) -> Result<u64, CollectionError> {
        if !self.tools.metadata.status().is_leader {
            return Err(CollectionError::NotLeader);
        }
        Ok(self.tools.metadata.cluster_time().await?)
    }

    /// Whether the next step may be taken: much may have changed since the last one. Returns the
    /// settings by which it is taken.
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
            // It may be over by now.
            self.tools.guard.look().await?;
        }
        Ok(settings)
    }

    /// Waits until the throttle allows a step, as [`Throttle::take`]. Looks after that whether it may be
    /// taken, since an operator may have paused collection meanwhile.
    pub(super) async fn step(&self, run: Run, count: usize) -> Result<Step, CollectionError> {
        let step = self.throttle.take(count).await;
        self.check(run).await?;
        Ok(step)
    }

    pub(super) async fn propose(&self, action: Action) -> Result<Outcome, CollectionError> {
        let response = self.tools.metadata.propose(action).await?;
        outcome(response).map_err(|refused| CollectionError::Refused(format!("{refused:?}")))
    }

    /// Ends uploads that nobody went on with. Returns where the next turn goes on.
    async fn expire_uploads(
        &mut self,
        run: Run,
        mut place: Option<Place>,
        progress: &Progress,
    ) -> Result<Option<Place>, CollectionError> {
        let turn = Turn::begin(run);
        loop {
            let age_ms = self.check(run).await?.upload_age_ms.unwrap_or_default();
            let until_ms = self.now_ms().await?.checked_sub(age_ms);
            let Some(until_ms) = until_ms.filter(|_| age_ms > 0) else {
                return Ok(None);
            };
            let Place { from, until_ms } = Place::next(place, until_ms);
            let limit = self.throttle.batch(EXPIRED_PER_STEP);
            let look = |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, limit);
            let found = self.tools.metadata.read(look).await?;
            let mut count = found.items.len() as u64;
            if count > 0 && !run.is_dry {
                let _step = self.step(run, found.items.len()).await?;
                let uploads = found.items;
                let expire = ExpireUploads { uploads };
                count = expired(self.propose(Action::ExpireUploads(expire)).await?);
            }
            progress.count(|counts| counts.uploads += count);
            place = found.next.map(|from| Place { from, until_ms });
            if place.is_none() || turn.is_over() {
                return Ok(place);
            }
        }
    }

    /// Says in the log which uploads would be ended, where the configuration wants no more than
    /// that (`uploadpurging.dryrun`).
    ///
    /// # Errors
    /// [`CollectionError`].
    pub async fn list_abandoned(&self, age: Duration) -> Result<(), CollectionError> {
        let Some(until_ms) = self.now_ms().await?.checked_sub(milliseconds(age)) else {
            return Ok(());
        };
        let mut from = Vec::new();
        loop {
            let look =
                |view: &dyn View| garbage::idle_uploads(view, &from, until_ms, COLLECTED_PER_STEP);
            let found = self.tools.metadata.read(look).await?;
            for name in found.items {
                tracing::info!(upload = %name.upload, "dry run: would purge abandoned upload");
            }
            match found.next {
                Some(next) => from = next,
                None => return Ok(()),
            }
        }
    }

    /// Deletes manifests that nothing has held for as long as the policy says. Returns where the
    /// next turn goes on.
    async fn expire_manifests(
        &mut self,
        run: Run,
        mut place: Option<Place>,
        progress: &Progress,
    ) -> Result<Option<Place>, CollectionError> {
        let turn = Turn::begin(run);
        loop {
            // Each time, since the policy may spare by now what it did not before.
            let settings = self.check(run).await?;
            let Some(policy) = Policy::of(&settings)? else {
                return Ok(None);
            };
            let Some(until_ms) = self.now_ms().await?.checked_sub(policy.age_ms) else {
                return Ok(None);
            };
            let Place { from, until_ms } = Place::next(place, until_ms);
            let limit = self.throttle.batch(EXPIRED_PER_STEP);
            let is_for = |repository: &str| policy.is_for(repository);
            let select = |view: &dyn View| {
                let page = garbage::unheld(view, &from, until_ms, limit, is_for)?;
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
            place = next.map(|from| Place { from, until_ms });
            if place.is_none() || turn.is_over() {
                return Ok(place);
            }
        }
    }

    /// Those with many referrers need further steps; for the others this is one short look.
    pub(super) async fn finish_deletions(
        &self,
        run: Run,
        manifests: Vec<ManifestName>,
    ) -> Result<(), CollectionError> {
        for ManifestName { repository, digest } in manifests {
            let key = keys::deletion(&repository, &digest);
            loop {
                let look = |view: &dyn View| view.has(&key);
                let is_begun = self.tools.metadata.read(look).await?;
                if !is_begun {
                    break;
                }
                let further = ContinueDeletion {
                    repository: repository.clone(),
                    digest: digest.clone(),
                };
                let _step = self.step(run, 1).await?;
                self.propose(Action::ContinueDeletion(further)).await?;
            }
        }
        Ok(())
    }

    /// Removes links whose hold is over, likewise.
    async fn condemn(
        &mut self,
        run: Run,
        mut place: Option<Place>,
        progress: &Progress,
    ) -> Result<Option<Place>, CollectionError> {
        let turn = Turn::begin(run);
        let now_ms = self.now_ms().await?;
        loop {
            let Place { from, until_ms } = Place::next(place, now_ms);
            self.check(run).await?;
            let limit = self.throttle.batch(CONDEMNED_PER_STEP);
            let look = |view: &dyn View| garbage::due_links(view, &from, until_ms, limit);
            let found = self.tools.metadata.read(look).await?;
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
            place = found.next.map(|from| Place { from, until_ms });
            if place.is_none() || turn.is_over() {
                return Ok(place);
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
