//! Limits of startup, shutdown and log compaction.

use std::time::Duration;

/// How long a stopping node tries to release its uploads, in addition to the drain timeout.
pub(crate) const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a stopping node waits for Raft to stop, and then for its databases to close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of the spare file. Opening the databases flushes up to 48 MiB, compressed, and
/// preallocates their logs.
pub(super) const SPARE_BYTES: u64 = 64 << 20;

/// On a small disk, the spare file takes at most one of this many parts.
pub(super) const SPARE_DISK_PARTS: u64 = 8;

/// The spare file is created once this many times its size is free.
pub(super) const SPARE_FREE_FACTOR: u64 = 3;

/// Free bytes below which no snapshot is taken to free space. A snapshot first flushes up to 32 MiB
/// that only the log holds, and a failed snapshot stops the node. No test reaches this limit,
/// because it would need exact timing.
pub(crate) const SNAPSHOT_BYTES: u64 = 48 << 20;

/// Number of log entries after which a snapshot is taken, unless one is being sent. A restart
/// replays about this many entries.
pub(crate) const SNAPSHOT_AFTER_ENTRIES: u64 = 10_000;

/// How often the size of the log is checked. No test waits for this interval, but the compaction
/// itself is tested.
pub(crate) const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Log entries kept after a snapshot, for followers and the archive to catch up from.
pub(crate) const LOG_ENTRIES_KEPT: u64 = 10_000;

/// The initial grace period of a new cluster: the minimum time that content stays usable after a
/// client has seen it. Tests check this value, and exercise its effect with a different one.
pub(crate) const GRACE: Duration = Duration::from_secs(24 * 60 * 60);

/// How often a restore checks the archive for signs of a running node.
pub(super) const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a restore starts over because the archive grew before its writer was fenced.
pub(super) const TAKEOVER_ATTEMPTS: usize = 3;

/// How long a node without a data directory tries to write its marker before it serves pulls.
pub(super) const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a node that has yet to take over the store checks that no other node has changed it.
pub(super) const TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a failed automatic verification is repeated.
pub(super) const VERIFY_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// How long a restarting member waits for the object store before it rejoins without it.
pub(crate) const STORE_OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay between a restarting member's attempts to open the store.
pub(crate) const STORE_OPEN_RETRY: Duration = Duration::from_secs(3);

/// How often a node evaluates the conditions and decides whether it is ready.
pub(super) const HEALTH_INTERVAL: Duration = Duration::from_millis(500);

/// How long a node reports that it has refused an upload for lack of buffer memory.
pub(super) const REFUSAL_REPORT_TIME: Duration = Duration::from_secs(5 * 60);

/// The age at which a daily backup is overdue. The packaged `gc.backupretention` is 12 hours longer.
pub(super) const BACKUP_AGE_MAX: Duration = Duration::from_hours(36);

/// How often the leader checks its queues, and each node its backups.
pub(super) const BACKLOG_INTERVAL: Duration = Duration::from_secs(5);

/// The requests of one such check. Each may take an interval.
pub(super) const BACKLOG_REQUESTS: u32 = 3;

/// How often a cluster member tests its disk and the store, and any node after a failure.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The same for a single node, whose clients have nowhere else to go.
pub(super) const SINGLE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// How long probes must fail or be slow without a break, and how long the store may take.
pub(super) const PROBE_GRACE: Duration = Duration::from_secs(2);

/// How long a flush of the metadata disk may take. Each write of the cluster waits for one.
pub(super) const FSYNC_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a node that is behind may apply nothing. A new connection for entries takes less.
pub(super) const LOG_STALL_TIME: Duration = Duration::from_secs(4);

/// Objects that a probe writes to a file system, where only some directories may be unwritable.
pub(super) const LOCAL_PROBE_OBJECTS: usize = 8;

/// How long a probe waits for a remote store before it tries a new request.
pub(super) const STORE_PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node is sick before it defers to others, and the oldest report of theirs that it
/// relies on. A node reports itself unfit immediately, so two never defer to each other.
pub(super) const SICK_AFTER: Duration = Duration::from_millis(2_500);

/// The round trips by which such a report may be older. Two polls of a link take this many at most.
pub(super) const FRESH_ROUND_TRIPS: u64 = 6;

/// How long a sick node must be well before it takes clients again.
pub(super) const WELL_AFTER: Duration = Duration::from_secs(5);

/// The delays before a node gives up leadership again. They grow while the sickness stays the same,
/// because leading may be what causes it.
pub(super) const HANDOVER_DELAY_MIN: Duration = Duration::from_secs(5);
pub(super) const HANDOVER_DELAY_MAX: Duration = Duration::from_mins(10);

/// How long a member that has failed keeps responding, so that its peers learn the cause.
pub(super) const LAST_REPORT_TIME: Duration = Duration::from_millis(1_200);

/// Time after which unchanged access settings are recorded again, so that the audit log has them
/// after the earlier record has expired.
pub(super) const ACCESS_RECORD_INTERVAL: Duration = Duration::from_hours(7 * 24);

/// Delay between attempts to record the access settings.
pub(super) const ACCESS_RECORD_RETRY: Duration = Duration::from_secs(1);

/// Changes of the access settings that wait for a quorum. Further ones are recorded as one.
pub(super) const ACCESS_RECORDS_WAITING: usize = 16;
