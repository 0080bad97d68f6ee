//! Limits of the admin API.

use std::time::Duration;

/// Interval at which `FinishMove` reports its progress.
pub(crate) const MOVE_PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout for a snapshot that an operator requests. Tens of gigabytes are hard-linked rather than
/// copied, but unflushed data must be written first. No test reaches this limit, because it would
/// need a snapshot that takes this long.
pub const SNAPSHOT_TIME: Duration = Duration::from_secs(60);

/// Maximum number of repositories in a digest explanation, and of tags and manifests in each.
pub(crate) const EXPLANATION_ITEMS_MAX: usize = 20;

/// Interval between progress events.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of concurrent calls on one connection. The limit is advertised to clients, which
/// observe it.
pub(crate) const ADMINISTRATION_CALLS: u32 = 32;

/// Maximum number of concurrent connections to each listener. Further connections are closed.
pub(crate) const ADMINISTRATION_CONNECTIONS: usize = 64;

/// Idle timeout of a connection.
pub(crate) const ADMINISTRATION_IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// Timeout of a TLS handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long `GetQuorum` waits for a quorum.
pub(crate) const QUORUM_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a follower waits for the leader's part of the GC status.
pub(crate) const LEADER_STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a removal asks the member whether its clients have left.
pub(crate) const WITHDRAW_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often it repeats the request while the membership changes.
pub(crate) const WITHDRAW_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a removal waits for the clients. Together with the change itself, it must fit into the
/// time that the CLI waits for a response.
pub(crate) const WITHDRAW_TIME_MAX: Duration = Duration::from_mins(1);

/// How long that member may take to release its uploads.
pub(crate) const WITHDRAW_RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long it may take to respond, including that.
pub(crate) const WITHDRAW_CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a stopping node waits for admin calls in progress.
pub(crate) const ADMINISTRATION_STOP: Duration = Duration::from_secs(2);

/// Size of an in-use report as a gRPC message.
pub(crate) const REPORT_MESSAGE_BYTES_MAX: usize = 128 << 20;

/// Timeout for another member's report of its blob cache.
pub(crate) const CACHE_STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Tags, and manifests, in a page of a repository's contents.
pub(crate) const CONTENTS_PAGE: usize = 1_000;

/// The same, if the store is checked for their blobs.
pub(crate) const CONTENTS_CHECKED_PAGE: usize = 50;

/// Concurrent requests to the store for such a page.
pub(crate) const CONTENTS_STORE_READS: usize = 8;
