//! Limits of startup, shutdown and log compaction.

use std::time::Duration;

/// How long a stopping node tries to let go of its uploads, beyond the time for requests.
pub const RELEASE_TIME: Duration = Duration::from_secs(10);

/// Free bytes below which no snapshot is taken to make room: it first writes out what only the log
/// has, 32 MiB at most, and one that fails ends the node. No test reaches it: it would have to hit
/// the moment.
pub const SNAPSHOT_BYTES: u64 = 48 << 20;

/// Log entries after which a snapshot is taken, if none is being sent. A restart replays as many.
pub const SNAPSHOT_AFTER_ENTRIES: u64 = 10_000;

/// How often the size of the log is looked at. No test reaches it; what is done then is tested.
pub const LOG_LOOK: Duration = Duration::from_secs(10);

/// Log entries kept after a snapshot, for followers and the archive to catch up from.
pub const LOG_ENTRIES_KEPT: u64 = 10_000;

/// How long what a client has seen can be used at least, in a new cluster. The tests see it, and
/// try what it does with another.
pub const GRACE: Duration = Duration::from_secs(24 * 60 * 60);

/// How often a restore checks the archive for signs of a running node.
pub(super) const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a restore starts over because the archive grew before its writer was fenced.
pub(super) const TAKEOVER_ATTEMPTS: usize = 3;

/// Delay before a failed automatic verification is repeated.
pub(super) const VERIFY_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// How long a restarting member waits for the object store before it rejoins without it.
pub(crate) const STORE_OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay between its attempts to open the store.
pub(crate) const STORE_OPEN_RETRY: Duration = Duration::from_secs(3);
