//! Limits of startup, shutdown and log compaction.

use std::time::Duration;

/// How long a stopping node tries to release its uploads, in addition to the drain timeout.
pub(crate) const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a stopping node waits for Raft to stop, and then for its databases to close.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of the spare file. Opening the databases flushes up to 48 MiB, compressed, and
/// preallocates their logs.
pub(crate) const SPARE_BYTES: u64 = 64 << 20;

/// On a small disk, the spare file takes at most one of this many parts.
pub(crate) const SPARE_DISK_PARTS: u64 = 8;

/// The spare file is created once this many times its size is free.
pub(crate) const SPARE_FREE_FACTOR: u64 = 3;

/// Free bytes below which no snapshot is taken to free space. A snapshot first flushes up to 32 MiB
/// that only the log holds, and a failed snapshot stops the node. No test reaches this limit,
/// because it would need exact timing.
pub(crate) const SNAPSHOT_BYTES: u64 = 48 << 20;

/// How often the size of the log is checked. No test waits for this interval, but the compaction
/// itself is tested.
pub(crate) const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often a node evaluates the conditions and decides whether it is ready.
pub(crate) const HEALTH_INTERVAL: Duration = Duration::from_millis(500);

/// How long a node reports that it has refused an upload for lack of buffer memory.
pub(crate) const REFUSAL_REPORT_TIME: Duration = Duration::from_secs(5 * 60);

/// The age at which a daily backup is overdue. The packaged `gc.backupretention` is 12 hours longer.
pub(crate) const BACKUP_AGE_MAX: Duration = Duration::from_hours(36);

/// How often the leader checks its queues, and each node its backups.
pub(crate) const BACKLOG_INTERVAL: Duration = Duration::from_secs(5);

/// The requests of one such check. Each may take an interval.
pub(crate) const BACKLOG_REQUESTS: u32 = 3;

/// How often a cluster member tests its disk and the store, and any node after a failure.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The same for a single node, whose clients have nowhere else to go.
pub(crate) const SINGLE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// How long probes must fail or be slow without a break, and how long the store may take.
pub(crate) const PROBE_GRACE: Duration = Duration::from_secs(2);

/// How long a flush of the metadata disk may take. Each write of the cluster waits for one.
pub(crate) const FSYNC_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a node that is behind may apply nothing. A new connection for entries takes less.
pub(crate) const LOG_STALL_TIME: Duration = Duration::from_secs(4);

/// Objects that a probe writes to a file system, where only some directories may be unwritable.
pub(crate) const LOCAL_PROBE_OBJECTS: usize = 8;

/// How long a probe waits for a remote store before it tries a new request.
pub(crate) const STORE_PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node is sick before it defers to others, and the oldest report of theirs that it
/// relies on. A node reports itself unfit immediately, so two never defer to each other.
pub(crate) const SICK_AFTER: Duration = Duration::from_millis(2_500);

/// The round trips by which such a report may be older. Two polls of a link take this many at most.
pub(crate) const FRESH_ROUND_TRIPS: u64 = 6;

/// How long a sick node must be well before it takes clients again.
pub(crate) const WELL_AFTER: Duration = Duration::from_secs(5);

/// The delays before a node gives up leadership again. They grow while the sickness stays the same,
/// because leading may be what causes it.
pub(crate) const HANDOVER_DELAY_MIN: Duration = Duration::from_secs(5);
pub(crate) const HANDOVER_DELAY_MAX: Duration = Duration::from_mins(10);

/// How long a member that has failed keeps responding, so that its peers learn the cause.
pub(crate) const LAST_REPORT_TIME: Duration = Duration::from_millis(1_200);

/// Time after which unchanged access settings are recorded again, so that the audit log has them
/// after the earlier record has expired.
pub(crate) const ACCESS_RECORD_INTERVAL: Duration = Duration::from_hours(7 * 24);

/// Delay between attempts to record the access settings.
pub(crate) const ACCESS_RECORD_RETRY: Duration = Duration::from_secs(1);

/// Changes of the access settings that wait for a quorum. Further ones are recorded as one.
pub(crate) const ACCESS_RECORDS_WAITING: usize = 16;
