//! Limits of garbage collection: batch sizes, intervals and back-off.
//!
//! Not the ages at which things become garbage, which are settings of the cluster.

use std::time::Duration;

use roadstead_cluster::milliseconds;
use roadstead_crash::bound;

/// Objects that a sweep looks up at once, and abandoned uploads that are read for the log.
pub const COLLECTED_PER_STEP: usize = 256;

/// Links that one step of collection condemns. While that command is applied others wait
/// (`make bench-gc` says what that comes to).
pub const CONDEMNED_PER_STEP: usize = 32;

/// Objects that one step of collection deletes, in one call of the store: files keep a disk busy
/// meanwhile (`make bench-gc` says what that comes to), and in S3 these are one request.
pub const DELETED_PER_STEP: usize = 64;

/// Uploads or untagged manifests that one step of collection ends: each may let go of many blobs.
pub const EXPIRED_PER_STEP: usize = 32;

/// How long a look ends uploads, then removes links, then untagged manifests, before the next kind
/// has its turn. The next look goes on from there. Deletes have turns of their own beside that.
pub const COLLECTION_TURN: Duration = Duration::from_secs(1);

/// How often the collector looks for something to do.
pub const COLLECTION_LOOK: Duration = Duration::from_secs(1);

/// How often untagged manifests are looked for: those that no pattern is for are passed over.
pub const UNTAGGED_LOOK: Duration = Duration::from_secs(60);

/// How long after the start of a node the first sweep begins, or sooner where `gc.sweep` is less.
pub const FIRST_SWEEP: Duration = Duration::from_secs(600);

/// [`FIRST_SWEEP`], unless a test overrides it.
pub(crate) fn first_sweep() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_FIRST_SWEEP_MS", milliseconds(FIRST_SWEEP)))
}

/// How often the collector counts what waits, how soon it tries again what failed and is due
/// seldom, and after how long it repeats a complaint.
pub const COLLECTION_REPEAT: Duration = Duration::from_secs(30);

/// Requests to the collector that may wait; each is a person's.
pub const COLLECTOR_MAILBOX: usize = 16;

/// How long after a refused delete the first round of second tries begins.
pub const DELETE_BACKOFF_MIN: Duration = Duration::from_secs(1);

/// The longest time between two of them.
pub const DELETE_BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Longest delay that the duty cycle adds after a step, so that a stalled step does not suspend its
/// worker for minutes.
pub(crate) const STEP_DELAY_MAX: Duration = Duration::from_secs(5);

/// What waits for collection is counted up to here: the count is taken in place. No test reaches
/// it: it would have to make so much garbage, and counting is tested with a smaller bound.
pub const BACKLOG_COUNTED: usize = 10_000;

/// Blobs that `verify` asks the store for at once, and orphans, as a sweep does too.
pub const VERIFIED_AT_ONCE: usize = 4;

/// Levels of nested indexes and referrers that one forced run deletes.
pub(crate) const UNTAGGED_DEPTH_MAX: usize = 8;

/// Events that a forced run reads at a time, in search of recent deletions.
pub(crate) const EVENTS_PER_STEP: u64 = 256;
