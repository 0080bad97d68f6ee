//! Bounds on measuring the store.

use std::time::Duration;

/// Rows that are read at a time.
pub(super) const PAGE: usize = 256;
/// Time for listing the archive.
pub(super) const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

/// Unfinished uploads whose size is looked up in the store. The others count as recorded.
pub(super) const UPLOADS_LISTED_MAX: usize = 200;
