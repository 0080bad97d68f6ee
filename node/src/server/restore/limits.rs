//! Limits of a restore's preview and of marker repair.

/// Rows in one read of the metadata.
pub(super) const ROWS_PER_STEP: usize = 1_000;

/// Missing blobs that a preview names. The rest are counted.
pub(super) const BLOBS_NAMED: usize = 20;

/// Tags that a preview names in each list. The rest are counted.
pub(super) const TAGS_NAMED: usize = 10_000;

/// Repositories that are named for a missing blob.
pub(super) const REPOSITORIES_NAMED: usize = 5;
