//! Limits of garbage collection: batch sizes, intervals and backoff.
//!
//! The ages at which content becomes garbage are cluster settings and are not defined here.

use std::time::Duration;

use roadstead_cluster::milliseconds;
use roadstead_crash::bound;

/// Objects that a sweep looks up in one read, and abandoned uploads that a dry run lists in one
/// read.
pub(crate) const COLLECTED_PER_STEP: usize = 256;

/// Links condemned in one step. Other commands wait while the step is applied; `make bench-gc`
/// measures the effect.
pub(crate) const CONDEMNED_PER_STEP: usize = 32;

/// Objects deleted in one step, with one call to the store. On S3 this is one request. On a
/// filesystem it keeps the disk busy; `make bench-gc` measures the effect. Other stores need a
/// request for each object, and must finish all of them within one timeout.
pub(crate) const DELETED_PER_STEP: usize = 256;

/// Uploads or untagged manifests expired in one step. Each may release many blobs.
pub(crate) const EXPIRED_PER_STEP: usize = 32;

/// Time that a scan spends on one queue (uploads, links or untagged manifests) before it moves to
/// the next. The next scan resumes where it stopped. The deleter's turns have the same length and
/// run concurrently.
pub(crate) const COLLECTION_TURN: Duration = Duration::from_secs(1);

/// Interval at which the collector checks for work.
pub(crate) const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between scans for untagged manifests. Each scan also reads past the manifests that no
/// pattern matches.
pub const UNTAGGED_SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// Delay between the start of a node and its first sweep, unless `gc.sweep` is shorter.
pub(crate) const FIRST_SWEEP: Duration = Duration::from_secs(600);

/// Returns [`FIRST_SWEEP`], unless a test overrides it.
pub(crate) fn first_sweep() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_FIRST_SWEEP_MS", milliseconds(FIRST_SWEEP)))
}

/// Interval for measuring the backlog, retrying infrequent work that failed, and repeating a
/// warning.
pub(crate) const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Requested runs that may be queued or in progress. Only operators request runs.
pub(crate) const COLLECTOR_MAILBOX: usize = 16;

/// Status requests in progress. This is as many calls as the admin API accepts on all connections.
pub(crate) const STATUS_MAILBOX: usize = 2_048;

/// Delay between a refused delete and the first retry round.
pub(crate) const DELETE_BACKOFF_MIN: Duration = Duration::from_secs(1);

/// Longest delay between two retry rounds.
pub(crate) const DELETE_BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Longest delay that the duty cycle adds after a step, so that a stalled step does not suspend its
/// worker for minutes.
pub(crate) const STEP_DELAY_MAX: Duration = Duration::from_secs(5);

/// Items counted per backlog queue. The count runs inline, so it must be bounded. Tests cover
/// counting with a smaller bound, because reaching this one needs too much garbage.
pub const BACKLOG_COUNTED: usize = 10_000;

/// Concurrent store requests when `verify` checks blobs, and when it or a sweep checks orphans.
pub(crate) const VERIFY_CONCURRENCY: usize = 4;

/// Levels of nested indexes and referrers that one forced run deletes.
pub(crate) const UNTAGGED_DEPTH_MAX: usize = 8;

/// Events that a forced run reads at a time, in search of recent deletions.
pub(crate) const EVENTS_PER_STEP: u64 = 256;

/// Maximum number of intact copies that wait for the repair of their blob.
pub(super) const SPARES_MAX: usize = 10_000;
