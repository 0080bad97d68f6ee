//! Bounds on the pull gate. Exceeding one never admits a pull.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Passes that a node caches. Each is for one rule and one manifest.
pub(crate) const RESULTS_CACHED: NonZeroUsize = NonZeroUsize::new(65_536).expect("not zero");
/// How long a pass is cached without a signature, in milliseconds.
pub(crate) const RESULT_MS: u64 = 60_000;
/// Manifests of one image, at any depth.
pub(crate) const IMAGE_MANIFESTS_MAX: usize = 4_096;
/// Platforms that a decision names for one rule.
pub(crate) const PLATFORMS_NAMED_MAX: usize = 32;
/// Changes of a cached tag that are searched for an image that still runs.
pub(crate) const TAG_CHANGES_MAX: usize = 64;
/// Findings that a denial names.
pub(crate) const FINDINGS_NAMED_MAX: usize = 10;
/// Manifests of an index whose scans one pull moves to the front of the queue.
pub(crate) const PRIORITIZED_MAX: usize = 16;
/// Sightings that a node proposes at a time. A later pull records those that were skipped.
pub(crate) const SIGHTINGS_IN_FLIGHT_MAX: usize = 16;
/// Repositories or manifests that a preview reads at a time.
pub(crate) const PREVIEW_PAGE: usize = 256;
/// Tags that a preview lists for an image.
pub(crate) const PREVIEW_TAGS_MAX: usize = 10;

/// Repositories among which a forecast looks for a readable copy of an image.
pub(crate) const HOLDERS_SEARCHED_MAX: usize = 100;

/// The pause between the leader's searches for refused images and expiring exceptions. It is the time
/// that the last search took, multiplied by the factor and kept within these bounds.
pub(crate) const WATCH_PAUSE_MIN: Duration = Duration::from_secs(2);
pub(crate) const WATCH_PAUSE_MAX: Duration = Duration::from_mins(15);
pub(crate) const WATCH_PAUSE_FACTOR: u32 = 20;
/// Repositories or sources that one warning names.
pub(crate) const WARNING_NAMES_MAX: usize = 5;
