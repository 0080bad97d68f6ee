//! Limits of the pull-through cache, per node. Limits of fetches apply to each upstream.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Concurrent blob downloads.
pub(crate) const BLOB_FETCHES_MAX: usize = 64;

/// Concurrent manifest downloads and tag revalidations.
pub(crate) const MANIFEST_FETCHES_MAX: usize = 64;

/// Concurrent downloads of tag lists.
pub(crate) const TAG_LISTS_MAX: usize = 8;

/// How long a fetched tag list is reused.
pub(crate) const LIST_KEPT_FOR: Duration = Duration::from_mins(1);

/// Tag lists that are kept, and the tags in all of them. The newest list is kept whatever its size.
pub(crate) const KEPT_LISTS_MAX: NonZeroUsize = NonZeroUsize::new(256).expect("not zero");
pub(crate) const KEPT_LIST_TAGS_MAX: usize = 100_000;

/// Cached tags in one read.
pub(crate) const TAGS_PER_READ: usize = 1_000;

/// How long a tag list may take before the upstream is probed, and how long it then has to respond.
pub(crate) const PROBE_AFTER: Duration = Duration::from_secs(1);
pub(crate) const PROBE_TIMEOUT: Duration = STALE_AFTER.saturating_sub(PROBE_AFTER);

/// How long an image's page waits to learn whether the upstream still has a tag.
pub(crate) const GONE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Moved tags whose remaining platforms are fetched concurrently.
pub(crate) const COMPLETIONS_MAX: usize = 4;

/// Moved tags that wait for their new image to be complete.
pub(crate) const PENDING_TAGS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("not zero");

/// Slots in the file of empty referrer lists.
pub(crate) const EMPTY_LISTS_MAX: u64 = 1 << 18;

/// How long after the start of a fetch a range waits for the whole blob to be verified.
pub(crate) const RANGE_DELAY: Duration = Duration::from_secs(1);

/// A range that starts further ahead of a fetch is requested from the upstream separately.
pub(crate) const RANGE_AHEAD_BYTES: u64 = 256 << 10;

/// Running and queued fetches of each kind.
pub(crate) const FLIGHTS_MAX: usize = 4_096;

/// How long a request waits for the upstream before cached content is served instead.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(5);

/// How long a cached manifest waits for an upstream's gate that has failed within [`OUTAGE_KEPT`].
pub(crate) const OUTAGE_WAIT: Duration = Duration::from_millis(200);
pub(crate) const OUTAGE_KEPT: Duration = Duration::from_mins(1);

/// Tags whose last revalidation is remembered.
pub(crate) const FRESH_TAGS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Referrers of one manifest that are cached.
pub(crate) const REFERRERS_MAX: usize = 1_000;

/// Repositories that are considered as the source of a mount.
pub(crate) const HOLDERS_MAX: usize = 100;

/// Delay between the notices that a node records for one upstream about a full quota.
pub(crate) const QUOTA_NOTICE_INTERVAL: Duration = Duration::from_secs(60);

/// How precisely pulls are recorded under `maxsize`, which evicts in their order.
pub(crate) const SIZE_RESOLUTION: Duration = Duration::from_secs(10);

/// Bounds of the delay between eviction scans.
pub(crate) const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(250);
pub(crate) const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Rows in one read of an eviction scan.
pub(crate) const SCAN_ROWS: usize = 64;

/// Manifests that one scan evicts.
pub(crate) const EVICTIONS_MAX: usize = 10_000;

/// How long an unused blob without a manifest is kept if `ttl` sets no shorter limit.
pub(crate) const BLOB_KEPT_MAX: Duration = Duration::from_hours(10 * 365 * 24);

/// How long an image's page says that a tag is held on it, unless a pull finds that it has moved.
pub(crate) const HOLD_TIME: Duration = Duration::from_hours(7 * 24);
