//! Limits of startup, shutdown and log compaction.

use std::time::Duration;

/// How long a stopping node tries to release its uploads, in addition to the drain timeout.
pub const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Free bytes below which no snapshot is taken to free space. A snapshot first flushes up to 32 MiB
/// that only the log holds, and a failed snapshot stops the node. No test reaches this limit,
/// because it would need exact timing.
pub const SNAPSHOT_BYTES: u64 = 48 << 20;

/// Number of log entries after which a snapshot is taken, unless one is being sent. A restart
/// replays about this many entries.
pub const SNAPSHOT_AFTER_ENTRIES: u64 = 10_000;

/// How often the size of the log is checked. No test waits for this interval, but the compaction
/// itself is tested.
pub const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Log entries kept after a snapshot, for followers and the archive to catch up from.
pub const LOG_ENTRIES_KEPT: u64 = 10_000;

/// The initial grace period of a new cluster: the minimum time that content stays usable after a
/// client has seen it. Tests check this value, and exercise its effect with a different one.
pub const GRACE: Duration = Duration::from_secs(24 * 60 * 60);

/// How often a restore checks the archive for signs of a running node.
pub(super) const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a restore starts over because the archive grew before its writer was fenced.
pub(super) const TAKEOVER_ATTEMPTS: usize = 3;

/// Delay before a failed automatic verification is repeated.
pub(super) const VERIFY_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// How long a restarting member waits for the object store before it rejoins without it.
pub(crate) const STORE_OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay between a restarting member's attempts to open the store.
pub(crate) const STORE_OPEN_RETRY: Duration = Duration::from_secs(3);

/// How often a node updates its disk and certificate status for `roadstead doctor`.
pub(super) const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
