//! Limits of store verification.

use std::time::Duration;

/// Number of blobs or objects that `verify` checks between progress reports.
pub(crate) const VERIFIED_PER_STEP: usize = 256;

/// Number of blobs checked concurrently during a restore, when nothing else uses the store and
/// startup waits for the result. No test reaches it: the effect is visible only on a slow store.
pub const RESTORE_CHECK_CONCURRENCY: usize = 64;

/// Default rate at which `verify` reads blobs to hash them, in bytes per second. No test reaches
/// it: the rate limit is tested with a lower value.
pub const VERIFY_BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

/// Maximum number of repositories that a finding names.
pub(crate) const VERIFY_REPOSITORIES_NAMED: usize = 5;

/// Number of tags listed at a time in the search for incomplete images.
pub(super) const TAGS_PER_STEP: usize = 256;

/// Threads that check those tags.
pub(super) const IMAGE_CHECK_THREADS: usize = 2;

/// Shortest and longest time between records of the scrub's progress. Within these bounds, it is
/// recorded a hundred times per period.
pub(super) const SCRUB_RECORD_MIN: Duration = Duration::from_millis(250);
pub(super) const SCRUB_RECORD_MAX: Duration = Duration::from_secs(300);

/// Number of blob records read at a time in the search for damaged blobs.
pub(super) const SURVEYED_PER_STEP: usize = 1_000;

/// Delay between searches for damaged blobs: a minimum, plus a share for each blob so that a large
/// registry spends no larger part of its time on them.
pub(super) const SURVEY_DELAY_MIN: Duration = Duration::from_secs(2);
pub(super) const SURVEY_DELAY_PER_BLOB: Duration = Duration::from_micros(200);

/// Maximum number of repositories of a damaged blob that are searched for images and for copies.
pub(super) const DAMAGED_HOLDERS_MAX: usize = 64;

/// Maximum number of images that are named for a damaged blob.
pub(super) const DAMAGED_IMAGES_NAMED: usize = 20;

/// Maximum number of manifests that are visited to find those images.
pub(super) const DAMAGED_MANIFESTS_MAX: usize = 256;

/// Maximum number of damaged blobs that a report lists, or one round of repairs logs as failed.
pub(super) const DAMAGED_LISTED_MAX: usize = 50;

/// Delay before failed repairs are repeated. It doubles up to the maximum.
pub(super) const REPAIR_RETRY_MIN: Duration = Duration::from_secs(2);
pub(super) const REPAIR_RETRY_MAX: Duration = Duration::from_secs(900);

/// Number of the newest blobs that each node looks for in its store.
pub(super) const RECENT_BLOBS: usize = 1_000;

/// Delay between those checks, and before a missing blob is reported. It exceeds the minute for which
/// an NFS client caches a file's absence by default.
pub(super) const RECENT_CHECK_INTERVAL: Duration = Duration::from_secs(65);

/// Interval at which a reported blob is checked again, so that its condition ends soon after a repair.
pub(super) const MISSING_RECHECK_INTERVAL: Duration = Duration::from_secs(2);
