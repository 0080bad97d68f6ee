//! Bounds on measuring the store.

use std::time::Duration;

/// Rows that are read at a time.
pub(super) const PAGE: usize = 256;
/// Time for listing the archive.
pub(super) const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

/// Unfinished uploads whose size is looked up in the store. The others count as recorded.
pub(super) const UPLOADS_LISTED_MAX: usize = 200;

/// Manifests and blobs of untagged images that are examined. Further ones count as live.
pub(super) const UNTAGGED_MAX: usize = 200_000;

/// Levels of indexes and attachments between a tag and a blob.
pub(super) const DEPTH_MAX: u8 = 8;
