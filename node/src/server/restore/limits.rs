//! Limits of a restore's preview and of marker repair.

use std::time::Duration;

use roadstead_crash::bound;

/// Age of the archive's end from which the store may be a copy that lacks later changes.
pub(super) fn archive_silence() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_ARCHIVE_SILENCE_MS", 15 * 60_000))
}

/// Maximum number of rows in one read of the metadata.
pub(super) const ROWS_PER_STEP: usize = 1_000;

/// Maximum number of missing blobs that a preview lists. The rest are counted.
pub(super) const BLOBS_NAMED: usize = 20;

/// Maximum number of tags in each list of a preview. Longer lists are marked as truncated.
pub(super) const TAGS_NAMED: usize = 10_000;

/// Maximum number of repositories listed for a missing blob.
pub(super) const REPOSITORIES_NAMED: usize = 5;

/// Maximum number of items that are stored for review. The restore prints all of them.
pub(super) fn review_items_max() -> usize {
    bound("ROADSTEAD_REVIEW_ITEMS", 5_000) as usize
}
