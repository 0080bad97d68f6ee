//! Limits of the metadata archive.

use std::time::Duration;

use roadstead_crash::bound;

/// Longest message of a backup: a snapshot chunk and its framing.
pub(crate) const BACKUP_PIECE_BYTES_MAX: usize = 2 << 20;

/// The smallest step of a wall clock that a restore treats as a correction.
pub(super) const CLOCK_STEP_MS_MIN: i128 = 2_000;

/// How many evenly spaced segments of a timeline a restore reads to find clock jumps.
pub(super) const CLOCK_SAMPLES: usize = 64;

/// A base that is dated further in the future does not delay pruning.
pub(super) const CLOCK_LEAD_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// How often the archiver checks for new entries.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Time between segments, unless an operation is waiting.
pub(super) const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// How long a former leader still warns about changes that it could not archive.
pub(super) const UNARCHIVED_WARNING_TIME: Duration = Duration::from_secs(10);

/// Backlog that is flushed early, so that the Raft log is not purged before it is archived.
pub(super) const FLUSH_ENTRIES: u64 = 2_000;

/// Delay after a failure, unless an operation is waiting.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Time allowed for the flush at shutdown.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time allowed for reading back and repairing a synchronous archive at shutdown.
pub(super) const CLOSE_REPAIR_TIMEOUT: Duration = Duration::from_secs(15);

/// Maintenance runs from one complete read-back to the next. The others read only new objects.
pub(super) const RUNS_PER_FULL_READBACK: u32 = 12;

/// Segments that are tried, from the last one, to find an entry to compare with the log.
pub(super) const COMPARED_SEGMENTS_MAX: usize = 8;

/// Log entries that are searched for the time of the last command.
pub(super) const DATED_ENTRIES_MAX: u64 = 64;

/// Entries per segment. Less than the span of a shard, so that no shard is empty.
pub(super) const SEGMENT_ENTRIES_MAX: u64 = 10_000;

/// Size at which a segment is closed.
pub(super) const SEGMENT_BYTES: usize = 2 << 20;

/// Largest segment that is read: [`SEGMENT_BYTES`] and one command of the maximum size.
pub(super) const SEGMENT_BYTES_MAX: u64 = 16 << 20;

/// Size that a small segment counts as, because each costs a request to restore.
pub(super) const SEGMENT_WEIGHT_MIN: u64 = 16 << 10;

/// Segments that a restore downloads concurrently.
pub(super) const SEGMENTS_PREFETCHED: usize = 16;

/// Largest head that is read.
pub(super) const HEAD_BYTES_MAX: u64 = 4 << 10;

/// Objects pruned in one call to the store.
pub(super) const PRUNED_PER_CALL: usize = 256;

/// Objects that a sweep remembers for restore points. With more, it deletes no orphans.
pub(super) const RETAINED_KEYS_MAX: usize = 4 << 20;

/// Rows in one read of a restore point's objects.
pub(super) const RETAINED_ROWS_PER_STEP: usize = 1_000;

/// Free disk space that a running node requires for a replay, as a multiple of the base's size.
pub(super) const REPLAY_SPACE_FACTOR: u64 = 4;

/// Weight of segments below which no new base is written, however small the last one is.
pub(super) fn base_after_bytes() -> u64 {
    bound("ROADSTEAD_ARCHIVE_BASE_BYTES", 16 << 20)
}

/// Longest time between runs of pruning and the check for gaps.
pub(super) fn maintenance_interval() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", 300_000))
}

/// Time between updates of the head. A synchronous writer updates it even when idle.
pub(super) fn head_interval() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_ARCHIVE_HEAD_MS", 5_000))
}

/// How long a head must stay unchanged before its synchronous writer is presumed dead.
pub fn owner_timeout() -> Duration {
    head_interval() * 12 / 5
}
