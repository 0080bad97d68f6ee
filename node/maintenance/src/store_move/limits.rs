//! Limits of a move between stores.

use std::time::Duration;

use roadstead_crash::bound;

/// Objects that are copied or checked concurrently.
pub(super) const COPIES_CONCURRENT: usize = 16;

/// Objects above [`SMALL_BYTES_MAX`] that are copied concurrently. They share the destination's
/// upload buffers with pushes.
pub(super) const LARGE_COPIES_CONCURRENT: usize = 4;

/// The size up to which an object is sent in one request.
pub(super) const SMALL_BYTES_MAX: u64 = 4 << 20;

/// Rows in one read of the metadata.
pub(super) const ROWS_PER_STEP: usize = 256;

/// Copies that one command records.
pub(super) const RECORDED_PER_COMMAND: usize = 256;

/// Longest time that a copy stays unrecorded. A new leader repeats such copies.
pub(super) const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// Objects of an earlier archive that are deleted in one call to the store.
pub(super) const DELETED_PER_CALL: usize = 256;

/// Largest label that is read.
pub(super) const LABEL_BYTES_MAX: u64 = 16 << 10;

/// Uploads and damaged blobs that the status names.
pub(super) const NAMED_MAX: usize = 20;

/// Interval at which the leader looks for a change of the move.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Shortest time between passes while an upload or a damaged blob blocks the end of a move.
pub(super) const PASS_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// Longest such time.
pub(super) const PASS_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Within those bounds, that time as a multiple of the last pass's duration.
pub(super) const PASS_INTERVAL_FACTOR: u32 = 10;

/// Longest delay before a failed pass is repeated.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(10);

/// How long the status still shows the error of a failed pass while the next one runs.
pub(super) const ERROR_SHOWN_MAX: Duration = Duration::from_secs(3);

/// Interval at which every node checks the new store during a move.
pub(super) const TARGET_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Time allowed for opening a store, or for reading or writing its label or marker.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(15);

/// Time allowed for a member's readiness check.
pub(super) const MEMBER_TIMEOUT: Duration = Duration::from_secs(40);

/// How long `start` waits for a verification that is running.
pub(super) const VERIFICATION_WAIT: Duration = Duration::from_secs(10);

/// How long `finish` waits for uploads in the old store to complete.
pub(super) const UPLOADS_WAIT: Duration = Duration::from_secs(5);

/// How often the final check is repeated because the objects changed during it.
pub(super) const ENDING_ATTEMPTS: usize = 4;

/// How long an upload in the store that is being left may be idle before it is cancelled.
pub(super) fn upload_idle_ms() -> u64 {
    bound("ROADSTEAD_MOVE_UPLOAD_IDLE_MS", 3_600_000)
}

/// Longest time between two copies of an archive that is changing.
pub(super) const ARCHIVE_PAUSE_MAX: Duration = Duration::from_secs(30);
