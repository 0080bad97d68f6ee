//! Limits of the command line.

use std::time::Duration;

/// Buffers from this size on go back to the system when they are freed, in bytes: manifests are,
/// chunks of blobs are not.
pub const LARGE_BUFFER_BYTES: i32 = 1 << 20;

/// What each arena of the allocator keeps of the rest, in bytes: enough for the chunks of some
/// uploads to be used again.
pub const FREED_BYTES_KEPT: i32 = 16 << 20;

/// Blobs that a restore names that the store lacks; the rest are counted.
pub const MISSING_SHOWN: usize = 20;

/// For how many days the certificates of nodes are valid that `roadstead cluster certs` makes,
/// unless it is told otherwise.
pub const CERTIFICATE_DAYS: u32 = 365;

/// The same of its CA, and the longest of any: ten years.
pub const CA_DAYS: u32 = 3_650;

/// How often `roadstead cluster drain` looks whether the node has stopped.
pub const STATUS_LOOK: Duration = Duration::from_millis(500);

/// Looks in a row in which a node does not answer, after which it has stopped.
pub const SILENT_LOOKS: u32 = 3;

/// How long it looks: what a node may take by default to say that it leaves and to finish what it
/// is at, twice. No test reaches it: it would wait for so long.
pub const DRAIN_WAITED: Duration = Duration::from_secs(150);

/// How long a command waits until a node takes its connection.
pub const CONNECT_TIME: Duration = Duration::from_secs(5);

/// How long a command waits until a node begins to answer: longer than a node takes for anything,
/// which is a snapshot. No test reaches it: the node gives up before.
pub const ANSWER_TIME: Duration = Duration::from_secs(90);

/// How often a command looks whether the node that it waits for is still there, and how long it
/// waits for a sign of that.
pub const SIGN_OF_LIFE: Duration = Duration::from_secs(10);

/// Size of one item of an export: the largest manifest with its name.
pub(super) const EXPORT_ITEM_BYTES_MAX: usize = 5 << 20;

/// Items that an export writes concurrently.
pub(super) const EXPORT_WRITES_CONCURRENT: usize = 8;

/// How often `garbage-collect` checks whether the node that it started is ready.
pub(crate) const STARTUP_POLL: Duration = Duration::from_millis(50);

/// How long `garbage-collect` waits for a node without a data directory to verify the store.
pub(crate) const VERIFICATION_WAIT: Duration = Duration::from_secs(1800);
