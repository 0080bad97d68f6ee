//! Progress reporting: the current phase, the totals and the backlog.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::garbage::Backlog;
use roadstead_proto::rpc::admin::Collected;

use super::CollectionError;

/// Totals of collected garbage. Orphans may include an object that the deleter removed during the
/// sweep, and leftovers a write that finished during it.
pub(crate) type Counts = Collected;

/// The current activity of garbage collection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Phase {
    #[default]
    Idle,
    AwaitLook,
    AwaitDeletes,
    AwaitSweep,
    ExpireUploads,
    ExpireManifests,
    Condemn,
    Delete,
    Sweep,
}

impl Phase {
    /// Returns the description that is shown to operators.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::AwaitLook => "waiting for a look that is under way",
            Self::AwaitDeletes => "waiting for deletes that are under way",
            Self::AwaitSweep => "waiting for a sweep that is under way",
            Self::ExpireUploads => "expiring uploads",
            Self::ExpireManifests => "expiring manifests",
            Self::Condemn => "condemning links",
            Self::Delete => "deleting objects",
            Self::Sweep => "sweeping orphans",
        }
    }
}

/// The report of a sweep.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// The wall-clock start time, for display only.
    pub started_at_unix_ms: u64,
    /// The duration of the sweep, or the time elapsed if it is still running.
    pub duration: Duration,
    /// Objects and unfinished writes that were examined.
    pub objects: u64,
    /// Examined entries that the metadata does not refer to.
    pub orphans: u64,
    /// Examined entries that are unfinished writes under the key of a live object.
    pub leftovers: u64,
    /// Orphans and leftovers that the store refused to delete.
    pub(crate) refused: u64,
    /// Entries that the registry did not write. They are kept.
    pub foreign: u64,
    /// The reason why the sweep failed or left garbage behind.
    pub error: Option<String>,
}

impl SweepReport {
    /// Checks that the store deleted every orphan and leftover.
    ///
    /// # Errors
    /// [`CollectionError::Undeleted`] if it refused any.
    pub(crate) fn check(&self) -> Result<(), CollectionError> {
        match self.refused {
            0 => Ok(()),
            refused => Err(CollectionError::Undeleted(refused)),
        }
    }
}

/// A snapshot of the backlog, and of the settings that suspend its collection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BacklogSnapshot {
    /// The queued links, objects and manifests.
    pub backlog: Backlog,
    /// Repository and manifest deletions in progress.
    pub(crate) deletions: u64,
    /// The cluster time of the snapshot.
    pub now_ms: u64,
    /// Whether an operator has paused collection.
    pub is_paused: bool,
    /// Whether collection is suspended until `roadstead verify` runs.
    pub(crate) is_verify_due: bool,
}

/// The phase and totals of a run or a node. Workers update it, and status requests read it.
#[derive(Debug, Default)]
pub struct Progress {
    state: Mutex<State>,
    // The node's tracker, which receives every update of this run as well.
    node: Option<Arc<Progress>>,
}

#[derive(Debug, Default, Clone)]
struct State {
    phase: Phase,
    // The phases that run concurrently with `phase`.
    concurrent: BTreeSet<Phase>,
    counts: Counts,
    // The tags and manifests in the trash that were destroyed.
    trashed: (u64, u64),
    trashed_in_use: u64,
    swept: Option<SweepReport>,
    waits: Option<BacklogSnapshot>,
}

impl Progress {
    /// Returns a tracker for one run, whose updates also count towards `node`.
    pub(crate) fn of_run(node: Arc<Progress>) -> Self {
        Self {
            state: Mutex::default(),
            node: Some(node),
        }
    }

    /// Returns the current phase. Deletes and sweeps run concurrently with scans, and are reported
    /// only when no other phase is active.
    pub fn phase(&self) -> Phase {
        let state = lock(&self.state);
        match state.phase {
            Phase::Idle => state.concurrent.first().copied().unwrap_or_default(),
            phase => phase,
        }
    }

    /// Returns the totals so far.
    pub fn counts(&self) -> Counts {
        lock(&self.state).counts
    }

    /// Returns the report of the latest sweep, which may still be running.
    pub fn swept(&self) -> Option<SweepReport> {
        lock(&self.state).swept.clone()
    }

    /// Returns the most recently measured backlog.
    pub fn waits(&self) -> Option<BacklogSnapshot> {
        lock(&self.state).waits
    }

    pub(crate) fn record_backlog(&self, waits: BacklogSnapshot) {
        lock(&self.state).waits = Some(waits);
    }

    /// Sets the phase of this run only. While a run waits for a worker, the node reports the phase
    /// of the work in progress.
    pub(crate) fn set_own_phase(&self, phase: Phase) {
        lock(&self.state).phase = phase;
    }

    pub(crate) fn enter(&self, phase: Phase) {
        lock(&self.state).phase = phase;
        if let Some(node) = &self.node {
            node.enter(phase);
        }
    }

    pub(super) fn set_concurrent(&self, phase: Phase, is_running: bool) {
        if is_running {
            lock(&self.state).concurrent.insert(phase);
        } else {
            lock(&self.state).concurrent.remove(&phase);
        }
        if let Some(node) = &self.node {
            node.set_concurrent(phase, is_running);
        }
    }

    pub(crate) fn count(&self, add: impl Fn(&mut Counts)) {
        add(&mut lock(&self.state).counts);
        if let Some(node) = &self.node {
            node.count(add);
        }
    }

    /// Returns how many tags and manifests in the trash were destroyed.
    pub fn trashed(&self) -> (u64, u64) {
        lock(&self.state).trashed
    }

    pub(super) fn count_trash(&self, tags: u64, manifests: u64) {
        let trashed = &mut lock(&self.state).trashed;
        *trashed = (trashed.0 + tags, trashed.1 + manifests);
    }

    /// Returns how many entries of the trash were due, but stay because they are in use.
    pub fn trashed_in_use(&self) -> u64 {
        lock(&self.state).trashed_in_use
    }

    pub(super) fn count_trash_in_use(&self, entries: u64) {
        lock(&self.state).trashed_in_use += entries;
    }

    pub(super) fn record_sweep(&self, swept: &SweepReport) {
        lock(&self.state).swept = Some(swept.clone());
        if let Some(node) = &self.node {
            node.record_sweep(swept);
        }
    }
}
