//! The dependencies and safety checks that the scanner, the deleter and the sweeper have in common.

pub(super) mod cursor;
pub(super) mod throttle;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::integrity::ownership;
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::BlobStore;

use self::throttle::{Step, Throttle};
use super::CollectionError;
use super::limits::DELETED_PER_STEP;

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
    /// Whether to delete orphans, which takes a separate call to
    /// [`Pass::sweep`](super::Pass::sweep).
    pub sweep: bool,
    /// Whether an operator requested the run. The same throttle applies either way.
    pub is_awaited: bool,
}

/// The context in which a worker takes its steps: the dependencies, a throttle and the stop flag.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) tools: Tools,
    pub(super) throttle: Throttle,
    /// Once this is set, no further step starts.
    pub(super) is_stopping: Arc<AtomicBool>,
}

impl Worker {
    pub(super) fn new(tools: Tools, throttle: Throttle) -> Arc<Self> {
        Arc::new(Self {
            tools,
            throttle,
            is_stopping: Arc::default(),
        })
    }

    /// Returns a context that shares this one's rate limit and stop flag, but has its own duty
    /// cycle.
    pub(super) fn sibling(&self) -> Arc<Self> {
        Arc::new(Self {
            tools: self.tools.clone(),
            throttle: self.throttle.clone(),
            is_stopping: Arc::clone(&self.is_stopping),
        })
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
            self.tools.guard.recheck().await?;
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
        Ok(self.tools.metadata.execute(action).await?)
    }

    pub(super) fn deletes_per_step(&self) -> usize {
        self.throttle.batch(DELETED_PER_STEP)
    }
}

/// Returns the number of items that an expiry command removed.
pub(super) fn expired(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Expired(expired) => expired.count,
        _ => 0,
    }
}
