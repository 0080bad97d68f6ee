//! Limits of the blob cache, per node.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Maximum number of cached blobs. It bounds the memory of the index and the listing at startup.
pub(super) const ENTRIES_MAX: usize = 50_000;

/// Number of evicted or rejected blobs that are remembered, so that their next pull counts as a
/// repeated one.
pub(super) const REMEMBERED_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Maximum number of concurrent fills and verifications. Further blobs are streamed from the store.
pub(super) const FILLS_MAX: usize = 64;

/// Maximum number of downloaded chunks that are hashed and written in one step.
pub(super) const WRITE_CHUNKS_MAX: usize = 16;

/// Bytes of a file that are hashed in one step.
pub(super) const VERIFY_BYTES: u64 = 4 << 20;

/// Bytes of an adopted file that are copied from another volume in one step.
pub(super) const COPY_BYTES: u64 = 4 << 20;

/// Time that a request waits for a file of an earlier run to be hashed before it reads the store.
pub(super) const VERIFY_WAIT: Duration = Duration::from_secs(10);

/// A range waits for a running fill if it starts at most this many bytes ahead of it. That covers
/// the chunks that containerd requests in parallel.
pub(super) const RANGE_AHEAD_BYTES_MAX: u64 = 512 << 20;

/// A range waits for at most this multiple of its own length, so that a lazy pull's small reads are
/// not delayed.
pub(super) const RANGE_AHEAD_FACTOR: u64 = 16;

/// Maximum number of threads that wait for the cache's disk.
pub(super) const DISK_TASKS_MAX: usize = 64;

/// Timeout for one operation on the cache's disk, after which the store is read.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// The cache keeps a twentieth of its volume free, up to this many bytes, in addition to what the
/// metadata needs.
pub(super) const HEADROOM_BYTES_MAX: u64 = 2 << 30;

/// Interval between checks of free space.
pub(super) const UPKEEP_INTERVAL: Duration = Duration::from_millis(200);

/// Number of cached blobs that each check compares with the metadata. A full cache takes about five
/// minutes.
pub(super) const UPKEEP_ENTRIES: usize = 32;
