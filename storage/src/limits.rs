//! The limits of the storage crate, with the reason for each value.
//!
//! Limits on client requests are defined in the node crate.

use std::time::Duration;

/// Maximum key length in bytes. This is the S3 limit.
pub const KEY_BYTES_MAX: usize = 1024;

/// Maximum size of a checkpoint payload in bytes. It fits the list of all 10,000 parts of an S3
/// upload.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 1024 * 1024;

/// Upper bound on the size of a marker in bytes. A larger object under the marker's key is not a
/// marker.
pub(crate) const MARKER_BYTES_MAX: u64 = 4096;

/// Largest response held in memory, unless it is object data. A listing page is far smaller.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// Maximum number of XML elements that contain others; a listing page has a few thousand.
/// `quick-xml` counts a level for each one that it skips, and overflows at 65,536.
pub(crate) const XML_PARENTS_MAX: usize = 60_000;

/// Maximum size of a reader's chunks in bytes: large enough to amortize the handoff to the blocking
/// pool, and small enough for every reader to hold two.
pub(crate) const READ_CHUNK_BYTES: usize = 128 * 1024;

/// Bytes up to which the task that opens a file also reads it.
pub(crate) const SMALL_READ_BYTES: u64 = 4096;

/// Bytes that a writer buffers before passing them to the blocking pool. At this size, the handoff
/// costs less than copying the data. Each open upload may hold two batches: one being filled and
/// one being written.
pub(crate) const BATCH_BYTES: usize = 512 * 1024;

/// Maximum number of full-size batches across all uploads. Beyond it, uploads write as soon as they
/// have buffered `SMALL_BATCH_BYTES`. Thousands of uploads on a stalled disk therefore hold only a
/// few hundred megabytes, and uploads on a healthy disk never wait for a permit.
pub(crate) const BATCHES_MAX: usize = 64;

/// Bytes that an upload may buffer without a permit.
pub(crate) const SMALL_BATCH_BYTES: usize = 64 * 1024;

/// Maximum number of chunks in a batch. It is below the 1024 that one `pwritev` call accepts.
pub(crate) const BATCH_CHUNKS: usize = 512;

/// Chunks smaller than this many bytes are copied, because a small slice could keep a large buffer
/// alive.
pub(crate) const SMALL_CHUNK_BYTES: usize = 4096;

/// Bytes copied per step during a takeover, so that an abandoned copy of a large upload stops soon.
pub(crate) const COPY_BYTES: u64 = 64 * 1024 * 1024;

/// Maximum number of directories cached as durable. When the cache is full, it is cleared and the
/// directories are fsynced again.
pub(crate) const KNOWN_DIRECTORIES_MAX: usize = 4096;

/// Timeout for deleting one file, or for the fsync of its directory afterwards. After it, the
/// caller gets a transient error and may retry.
pub(crate) const DELETE_STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// No delete starts while this many are stalled, because each blocks a thread that pulls and pushes
/// need.
pub(crate) const HANGING_DELETES_MAX: usize = 16;

/// Entries that a listing reads per blocking task: enough to amortize the handoff to the blocking
/// pool.
pub(crate) const PAGE_ENTRIES: usize = 256;

/// Maximum number of characters of an invalid key that an error shows.
pub(crate) const KEY_CHARACTERS_SHOWN_MAX: usize = 128;

/// Minimum size in bytes of every part of an S3 upload but the last. This is the S3 limit.
pub const PART_BYTES_MIN: u64 = 5 << 20;

/// Default size in bytes of the first parts of an S3 upload. It matches Distribution's `chunksize`.
pub const PART_BYTES_DEFAULT: u64 = 10 << 20;

/// Default memory budget in bytes for all S3 uploads of a node: about two dozen parts of the
/// default size.
pub const BUFFER_BYTES_DEFAULT: u64 = 256 << 20;

/// Maximum part size in bytes. S3 accepts five times as much, but parts are buffered in memory.
pub(crate) const PART_BYTES_MAX: u64 = 1 << 30;

/// The part size doubles after this many parts, so that 10,000 parts hold `OBJECT_BYTES_MAX`.
pub(crate) const PART_GROWTH_NUMBERS: u32 = 700;

/// Highest part number. This is the S3 limit.
pub(crate) const PART_NUMBER_MAX: u32 = 10_000;

/// Maximum object size in bytes. This is the S3 limit.
#[cfg(test)]
pub(crate) const OBJECT_BYTES_MAX: u64 = 5 << 40;

/// Parts of one upload that are sent concurrently to hide the store's latency. More would let one
/// upload use the whole memory budget.
pub(crate) const CONCURRENT_PARTS: usize = 4;

/// An upload reserves memory from the budget in multiples of this many bytes. Any upload may
/// hold one such step without a reservation, which is less than its connection holds.
pub(crate) const BUFFER_BYTES_STEP: u64 = 64 << 10;

/// Address space in bytes that a buffer maps first. Most blobs are smaller.
pub(crate) const BLOCK_BYTES_FIRST: usize = 1 << 20;

/// Minimum address space in bytes of a buffer that has outgrown [`BLOCK_BYTES_FIRST`]. It fits a
/// part of the default size, so that the contents are copied only once.
pub(crate) const BLOCK_BYTES_GROWN: usize = 16 << 20;

/// An upload is slow once its caller has reported this many waits for the data of one part. A fast
/// upload also reports a wait now and then.
pub(crate) const SLOW_AFTER_WAITS: u32 = 2;

/// Slow uploads together may keep the budget divided by this number. Read-ahead may take half, so
/// some memory always remains for fast uploads.
pub(crate) const SLOW_SHARE_DIVISOR: usize = 3;

/// Maximum number of spills of one part: enough for 16 MiB in steps of [`BUFFER_BYTES_STEP`].
pub(crate) const SPILLS_MAX: usize = 256;

/// Maximum number of slow uploads that hold a part which they have read back from its spills.
/// Uploads that started together complete their parts together, and would take the whole budget.
pub(crate) const GATHERS_MAX: usize = 8;

/// Reserve in bytes that one upload may use when the rest of the budget is held by uploads that are
/// waiting for more. It fits a minimum-size part and the chunks that overlap its ends.
pub(crate) const BUFFER_BYTES_SPARE: u64 = PART_BYTES_MIN + (3 << 20);

/// Timeout for connecting to an object store. No test reaches it, because a proxy that never
/// responds still accepts connections.
pub(crate) const STORE_CONNECT_TIME: Duration = Duration::from_secs(5);

/// Timeout for one attempt of a request to an object store, excluding the allowance for sending its
/// body.
pub(crate) const STORE_ATTEMPT_TIME: Duration = Duration::from_secs(10);

/// Timeout for a request to an object store including all retries, excluding the allowance for
/// sending its body. Registry clients give up after one minute.
pub(crate) const STORE_OPERATION_TIME: Duration = Duration::from_secs(30);

/// Timeout for a request that assembles or copies an object, excluding the allowance for its size.
/// Some stores rewrite all of the data.
pub(crate) const STORE_ASSEMBLY_TIME: Duration = Duration::from_secs(60);

/// Interval for polling a store that is still assembling an object.
pub(crate) const STORE_COMPLETION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum expected rate of copies within a store, in bytes per second.
pub(crate) const STORE_COPIED_PER_SECOND_MIN: u64 = 32 << 20;

/// Minimum expected upload rate to a store, in bytes per second, from which a part's extra timeout
/// is computed. All parts in flight share the bandwidth, [`CONCURRENT_PARTS`] for each upload. With a
/// lower rate, a client that pushes to a stalled store would wait more than a minute for the error.
pub(crate) const STORE_BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// Maximum attempts of a request to an object store, including the first. Throttling ends within
/// seconds.
pub(crate) const STORE_ATTEMPTS_MAX: u32 = 6;

/// Delay before the first retry of a request or an interrupted download. It doubles with each
/// retry.
pub(crate) const STORE_BACKOFF_FIRST: Duration = Duration::from_millis(100);

/// Maximum delay between two attempts.
pub(crate) const STORE_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Timeout for receiving the next bytes of a download from an object store.
pub(crate) const STORE_READ_TIME: Duration = Duration::from_secs(30);

/// Time after which a registry starts without waiting for the retries of its test write.
pub(crate) const PROBE_WRITE_TIME: Duration = Duration::from_secs(3);

/// Time after which a read that is still being retried has its object tested.
pub(crate) const UNREADABLE_AFTER: Duration = Duration::from_secs(5);

/// The same for a delete, which garbage collection abandons after five seconds.
pub(crate) const UNDELETABLE_AFTER: Duration = Duration::from_secs(1);

/// Number of further attempts that must fail before an object counts as unreadable.
pub(crate) const UNREADABLE_ATTEMPTS: u32 = 3;

/// Number of bytes that each of those attempts waits for.
pub(crate) const UNREADABLE_TEST_BYTES: u64 = 64 << 10;

/// Time within which a store must serve another object, and after which no further attempt begins.
pub(crate) const UNREADABLE_TEST_TIME: Duration = Duration::from_secs(3);

/// Maximum number of unreadable objects that a driver remembers. Others only take longer to fail.
pub(crate) const UNREADABLE_REMEMBERED_MAX: usize = 4_096;

/// Maximum number of times that one interrupted download is resumed.
pub(crate) const STORE_REREADS_MAX: u32 = 5;

/// A longer range of an object is downloaded in parts, several at a time. For a shorter one, the
/// latency of further requests would outweigh the gain.
pub const SINGLE_READ_BYTES_MAX: u64 = 8 << 20;

/// Size in bytes of the parts of a download before it reads ahead. A consumer that stops early
/// wastes at most one part.
pub(crate) const READ_PART_BYTES_FIRST: u64 = 2 << 20;

/// Size in bytes of the later parts of a download.
pub(crate) const READ_PART_BYTES: u64 = 4 << 20;

/// Maximum number of parts that one download requests ahead of its consumer.
pub(crate) const READ_PARTS_AHEAD_MAX: u64 = 12;

/// Maximum number of chunks queued for one part. A whole part fits unless its chunks are smaller
/// than a network packet.
pub(crate) const READ_PART_CHUNKS_MAX: usize = 4096;

/// Maximum idle connections to an object store: enough for the parts of a few uploads. No test
/// reaches it, because further connections are simply opened on demand.
pub(crate) const STORE_CONNECTIONS_IDLE: usize = 64;

/// How long an idle connection is kept: less than the idle timeout of most servers. No test reaches
/// it, because a closed connection is simply reopened.
pub(crate) const STORE_IDLE_TIME: Duration = Duration::from_secs(20);

/// Maximum number of objects that one request deletes. This is the S3 limit.
pub(crate) const STORE_DELETE_BATCH_MAX: usize = 1000;

/// Keys that a deletion processes concurrently, limited so that it does not use all connections.
pub(crate) const STORE_CONCURRENT_DELETES: usize = 8;

/// The largest request body in bytes that is hashed without a handoff to the blocking pool.
pub(crate) const INLINE_HASH_BYTES_MAX: usize = 64 << 10;

/// How long an upload waits for its turn at the memory, each time. Proxies give up after a minute,
/// and a node that is not reading cannot notice that. It would then store what nobody waits for.
pub(crate) const BUFFER_WAIT_TIME: Duration = Duration::from_secs(50);

/// Bytes that a filesystem upload writes before it starts flushing them in the background.
pub(crate) const WRITEBACK_BYTES: u64 = 4 << 20;

/// Maximum size in bytes of a filesystem upload that a checkpoint seals. If more data follows, that
/// many bytes are copied to a new key.
pub(crate) const SEALED_FILE_BYTES_MAX: u64 = 1 << 20;

/// Bytes at the start of a file that are written through the page cache. For a smaller blob,
/// waiting for the disk would cost more than the pages.
pub(crate) const DIRECT_AFTER_BYTES: u64 = BATCH_BYTES as u64;

/// The length of a direct write is a multiple of this many bytes, which suits most disks.
pub(crate) const DIRECT_BLOCK_BYTES: usize = 4096;

/// Buffers for direct writes that are kept while no upload uses them.
pub(crate) const DIRECT_UNUSED_MAX: usize = 4;

/// Bytes per direct write. It is the size of a huge page. Each write waits for the disk, so a smaller
/// one would limit throughput.
pub(crate) const DIRECT_BATCH_BYTES: usize = 2 << 20;

/// Uploads that may use direct I/O concurrently, each with two buffers. Others use the page cache.
pub(crate) const DIRECT_UPLOADS_MAX: usize = 8;
