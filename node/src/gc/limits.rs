//! The bounds of garbage collection: its steps, its pace, and its patience with a store.
//!
//! Not the ages at which things become garbage, which are settings of the cluster.

use std::time::Duration;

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
/// No test reaches it: sooner ones are tested.
pub const FIRST_SWEEP: Duration = Duration::from_secs(600);

/// How often the collector counts what waits, how soon it tries again what failed and is due
/// seldom, and after how long it repeats a complaint.
pub const COLLECTION_REPEAT: Duration = Duration::from_secs(30);

/// Requests to the collector that may wait; each is a person's.
pub const COLLECTOR_MAILBOX: usize = 16;

/// How long after a refused delete the first round of second tries begins.
pub const DELETE_BACKOFF_MIN: Duration = Duration::from_secs(1);

/// The longest time between two of them.
pub const DELETE_BACKOFF_MAX: Duration = Duration::from_secs(300);

/// How long a service has to answer a delete. After a step of a round that it does not answer, it
/// has twice that for the next one.
pub const DELETE_PATIENCE: Duration = Duration::from_secs(5);

/// Requests are slow when those that move few bytes take longer than this on average.
pub const SLOW_REQUEST: Duration = Duration::from_millis(100);

/// How often collection looks whether they are.
pub const PACE_LOOK: Duration = Duration::from_millis(500);

/// The least part of `gc.rate` that slow requests leave.
pub const PACE_FACTOR_MIN: f64 = 0.05;

/// What one step of collection takes at most while requests are served, where this machine has to
/// do it: whoever comes beside it waits for so much.
pub const COLLECTED_BESIDE_REQUESTS: usize = 8;

/// How often the time of a step collection rests after it while requests are served: one in a
/// hundred comes beside a step, so that the others do not notice it (`make bench-gc`).
pub const REST_PER_WORK: u32 = 99;

/// How long other workers of collection wait for a step to end while requests are served. One that
/// takes longer waits for a store, and is in nobody's way.
pub const STEP_ALONE: Duration = Duration::from_millis(100);

/// Rests are half as long for garbage that should have gone so long ago, and shorter after that: it
/// does not pile up for ever beside clients that never stop asking.
pub const LATE_FOR_HALF_RESTS: Duration = Duration::from_secs(15 * 60);

/// What somebody waits for is collected as if it was so late. With a third of the rests, the p99 of
/// pulls was 1.3 times as long beside steps that only condemn links.
pub const AWAITED_AS_LATE_AS: Duration = LATE_FOR_HALF_RESTS;

/// The longest rest, in milliseconds: who waits for a store elsewhere is in nobody's way.
pub const REST_MAX_MS: u64 = 1_000;

/// What waits for collection is counted up to here: the count is taken in place. No test reaches
/// it: it would have to make so much garbage, and counting is tested with a smaller bound.
pub const BACKLOG_COUNTED: usize = 10_000;

/// Blobs that `verify` asks the store for at once, and orphans, as a sweep does too.
pub const VERIFIED_AT_ONCE: usize = 4;
