//! Limits of a restore's preview and of marker repair.

use std::time::Duration;

use roadstead_crash::bound;

/// Age of the archive's end from which the store may be a copy that lacks later changes.
pub(crate) fn archive_silence() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_ARCHIVE_SILENCE_MS", 15 * 60_000))
}

/// Maximum number of rows in one read of the metadata.
pub(crate) const ROWS_PER_STEP: usize = 1_000;

/// Maximum number of missing blobs that a preview lists. The rest are counted.
pub(crate) const BLOBS_NAMED: usize = 20;

/// Maximum number of tags in each list of a preview. Longer lists are marked as truncated.
pub(crate) const TAGS_NAMED: usize = 10_000;

/// Maximum number of repositories listed for a missing blob.
pub(crate) const REPOSITORIES_NAMED: usize = 5;

/// Maximum number of items that are stored for review. The restore prints all of them.
pub(crate) fn review_items_max() -> usize {
    bound("ROADSTEAD_REVIEW_ITEMS", 5_000) as usize
}

/// How often a restore checks the archive for signs of a running node.
pub(crate) const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a restore starts over because the archive grew before its writer was fenced.
pub(crate) const TAKEOVER_ATTEMPTS: usize = 3;

/// How long a node without a data directory tries to write its marker before it serves pulls.
pub(crate) const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a node that has yet to take over the store checks that no other node has changed it.
pub(crate) const TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a failed automatic verification is repeated.
pub(crate) const VERIFY_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// How long a restarting member waits for the object store before it rejoins without it.
pub const STORE_OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay between a restarting member's attempts to open the store.
pub const STORE_OPEN_RETRY: Duration = Duration::from_secs(3);
