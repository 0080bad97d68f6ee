//! The bounds of the log, the apply path, RocksDB, the network and the handle, with their reasons.
//!
//! The bounds on one step of the state machine are in `metadata/limits.rs`. Those affect the result
//! of `apply`; these do not.
//!
//! RocksDB uses at most 74 MiB of memory: 6 for the state's block cache and 32 for its memtables,
//! and 4 and 32 for the log. One batch of changes may add to that, and two states exist briefly
//! while a snapshot is installed.

use std::time::Duration;

/// Bytes of a reload error in a member's status.
pub(crate) const RELOAD_ERROR_BYTES_MAX: usize = 1_024;

/// Settings in a member's status. Further ones are not compared with those of other members.
pub(crate) const SETTINGS_REPORTED_MAX: usize = 1_024;

/// Heartbeat intervals without contact after which a follower checks the leader's port.
pub(crate) const SILENT_HEARTBEATS: u32 = 2;

/// Checks of a silent leader's port per heartbeat interval.
pub(crate) const PROBES_PER_HEARTBEAT: u32 = 4;

/// The largest encoded command: a 4 MiB manifest with its tags and annotations, which the command
/// contains twice.
pub(crate) const COMMAND_BYTES_MAX: usize = 12 << 20;

/// Entries applied and written in one batch. This amortizes the cost of a write without delaying
/// the response to the first entry for long.
pub(crate) const BATCH_ENTRIES_MAX: usize = 256;

/// Bytes of commands after which a batch is written. The whole batch is held in memory.
pub(crate) const BATCH_BYTES_MAX: usize = 8 << 20;

/// Writes that may wait for the flush thread. Raft has few in flight, so reaching this limit means
/// that the disk has stalled.
pub(crate) const FLUSHES_WAITING_MAX: usize = 1024;

/// Bytes of entries that one read of the log for replication returns.
pub(crate) const ENTRIES_READ_BYTES_MAX: usize = 8 << 20;

/// The newest log entries that are kept in memory: a few batches, because a healthy follower lags
/// by less.
pub(crate) const LOG_TAIL_ENTRIES_MAX: usize = 1024;

/// The encoded size of those entries in bytes. It is below `ENTRIES_READ_BYTES_MAX`, so a read from
/// memory needs no further limit.
pub(crate) const LOG_TAIL_BYTES_MAX: usize = 1 << 20;

/// The minimum number of entries per purge, so that the log is not written for every entry.
pub(crate) const ENTRIES_PER_PURGE: u64 = 256;

/// How long Raft's tasks may take to release the databases.
pub(crate) const CLOSE_TIME: Duration = Duration::from_secs(10);

/// The interval between checks whether the databases are closed.
pub(crate) const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The delay before a request that found no leader is retried.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The interval between the leader's heartbeats, in milliseconds. This and the election timeouts
/// determine how long failover tests take.
pub(crate) const HEARTBEAT_MS: u64 = 200;

/// The minimum election timeout in milliseconds: at least three heartbeats. A sole voter starts its
/// election immediately.
pub(crate) const ELECTION_MS_MIN: u64 = 700;

/// The maximum election timeout. Each follower picks a random timeout between the two.
pub(crate) const ELECTION_MS_MAX: u64 = 1_100;

/// A leader without a quorum stays silent for this many maximum election timeouts at a time. A
/// follower that heard from it last needs one for the lease to end, one for its own timer, and
/// some time for the votes.
pub(crate) const QUIET_ELECTIONS: u64 = 3;

/// The most that a longer election timeout adds to the timeouts of calls between nodes.
pub(crate) const SLACK_MAX: Duration = Duration::from_secs(10);

/// The state's block cache in bytes, shared by all tables. It fits a few hundred frequently pulled
/// images. A miss is served from the page cache in microseconds, and five times this size did not
/// speed up a first pull. A registry with a million blobs fills the cache, so this is the extra
/// memory that it uses compared with a small one.
pub(crate) const STATE_CACHE_BYTES: usize = 6 << 20;

/// Bytes that a long scan reads from a file at a time, instead of one block.
pub(crate) const SCAN_READ_BYTES: usize = 64 << 10;

/// The size of a partition of an SST file's index or filter, in bytes. A lookup reads one partition
/// at a time.
pub(crate) const INDEX_PART_BYTES: usize = 4 << 10;

/// The uncompressed block size for tags and manifest bodies, in bytes. A block fits a small
/// repository's tag with its manifest, or half a page of a hundred tags.
pub(crate) const TAGS_BLOCK_BYTES: usize = 8 << 10;

/// Bytes in all of the state's memtables, including those being flushed. At seven eighths of this,
/// RocksDB starts to flush one table. At the limit, a writer waits until all tables are flushed.
/// That happens when a restart replays a long log faster than the disk can write.
pub(crate) const STATE_MEMTABLES_BYTES: usize = 32 << 20;

/// The size of one memtable in bytes. A table may have two: one active and one being flushed. It
/// fits the largest manifest and most of a burst of pushes.
pub(crate) const MEMTABLE_BYTES: usize = 8 << 20;

/// Bytes in a table's first level of SST files before RocksDB starts a second level. Every flush is
/// compacted into the whole level, so RocksDB's default of 256 MiB causes high write amplification.
pub(crate) const FIRST_LEVEL_BYTES: u64 = 32 << 20;

/// The size of an SST file in bytes, which is the least that a compaction rewrites. From the third
/// level on, files are `FILE_GROWTH` times as large as in the previous level, so that a large table
/// does not have hundreds of files.
pub(crate) const TABLE_FILE_BYTES: u64 = 8 << 20;

/// See `TABLE_FILE_BYTES`.
pub(crate) const FILE_GROWTH: i32 = 4;

/// The most that one compaction rewrites, and therefore the free disk space that it needs, in
/// bytes: a level of RocksDB's default size plus the data merged into it. No test reaches it: it
/// only caps the free space that a node requires.
pub(crate) const COMPACTION_BYTES_MAX: u64 = 512 << 20;

/// The largest row that `apply` remembers, and the bytes of all. The largest policy fits.
pub(crate) const MEMO_ROW_BYTES_MAX: usize = 1 << 10;
pub(crate) const MEMO_BYTES_MAX: usize = 3 << 19;

/// The rows in a cache of `apply` or of a reading thread. More would not fit the CPU's own cache,
/// which slows down bulk work.
pub(crate) const CACHED_ROWS_MAX: usize = 2_048;

/// The rows of all scans that one batch remembers.
pub(crate) const MEMO_ROWS_MAX: usize = 4_096;

/// The longest scan that is remembered, in rows. It covers the manifests of one step.
pub(crate) const MEMO_WINDOW_ROWS_MAX: usize = 64;

/// The largest row that a reading thread keeps until the state changes, and the bytes of all.
pub(crate) const RECENT_ROW_BYTES_MAX: usize = 32 << 10;
pub(crate) const RECENT_BYTES_MAX: usize = 512 << 10;

/// Tags and manifests in a step whose size the proposer chooses, and about how long each takes.
pub(crate) const STEP_ITEMS_MIN: usize = 12;
pub(crate) const STEP_ITEMS_MAX: usize = crate::metadata::limits::FULL_STEP_ITEMS;
pub(crate) const STEP_ITEM_TIME: Duration = Duration::from_micros(300);

/// Removals up to which a command does not wait for its turn among the steps of long operations.
pub(crate) const LIGHT_REMOVALS_MAX: usize = 8;

/// On a cluster, a step of a long operation is followed by a pause of this many times its duration.
pub(crate) const STEP_PAUSE_FACTOR: u32 = 2;

/// The longest such pause. A step that waited for an election does not delay the next one.
pub(crate) const STEP_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The sliding window, in rows, in which [`QUEUE_TOMBSTONES`] tombstones trigger the immediate
/// compaction of a file.
pub(crate) const QUEUE_ROWS: usize = 256;

/// The number of tombstones in that window that triggers compaction.
pub(crate) const QUEUE_TOMBSTONES: usize = 128;

/// Bytes of log files above which the log is purged regardless of its number of entries.
pub(crate) const LOG_BYTES_MAX: u64 = 128 << 20;

/// The same limit while a snapshot is being sent. The receiver needs the entries written during the
/// transfer.
pub(crate) const LOG_BYTES_SENDING_MAX: u64 = 1 << 30;

/// The log's block cache in bytes, shared by its tables. Recent entries are read from the memtable,
/// so a small cache is enough.
pub(crate) const LOG_CACHE_BYTES: usize = 4 << 20;

/// Bytes in all of the log's memtables above which they are flushed: two memtables of entries. The
/// same amount may be in the process of being flushed.
pub(crate) const LOG_MEMTABLES_BYTES: usize = 16 << 20;

/// The allocation unit of a memtable in bytes. Most of the many tables are nearly empty, and with
/// RocksDB's default each would count as a megabyte.
pub(crate) const ARENA_BYTES: usize = 64 << 10;

/// Bytes of one database's write-ahead log above which its memtables are flushed. Replaying that
/// much at startup takes about a second.
pub(crate) const WRITE_AHEAD_BYTES: u64 = 128 << 20;

/// Open files per database. The node's `FILES_RESERVED` covers both databases and a few more files.
pub(crate) const OPEN_FILES_MAX: i32 = 256;

/// The files that stay open while a copy of the state is verified. Each is read only once.
pub(crate) const VERIFYING_FILES_MAX: i32 = 20;

/// The block cache for verifying a copy of the state.
pub(crate) const VERIFYING_CACHE_BYTES: usize = 1 << 20;

/// The size of one RocksDB info log file in bytes.
pub(crate) const INFO_LOG_BYTES_MAX: usize = 1 << 20;

/// Info log files to keep: those of the current and the previous process.
pub(crate) const INFO_LOGS_KEPT: usize = 2;

/// The size of a snapshot chunk in bytes. Together with the read-ahead, it bounds the memory that a
/// transfer uses on each side.
pub(crate) const SNAPSHOT_PIECE_BYTES: usize = 1 << 20;

/// Snapshot chunks that are read ahead of the one being sent.
pub(crate) const SNAPSHOT_PIECES_AHEAD: usize = 2;

/// The largest message between nodes: one read of the log, plus the largest command, plus framing.
pub(crate) const MESSAGE_BYTES_MAX: usize = ENTRIES_READ_BYTES_MAX + COMMAND_BYTES_MAX + (1 << 20);

/// The timeout for opening a TCP connection to a peer.
pub(crate) const CONNECT_TIME: Duration = Duration::from_secs(2);

/// The interval between HTTP/2 keepalive pings. Together with the next limit, it bounds how long a
/// call waits for a paused node.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for the response to a keepalive ping.
pub(crate) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same on a connection that carries log entries or a snapshot. A ping queues behind up to a
/// megabyte of them, so TCP's acknowledgements detect a broken connection instead.
pub(crate) const BULK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for a TLS handshake.
pub(crate) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// Concurrent TLS handshakes. Each node has only a few connections, and a client that connects and
/// stays silent occupies a slot only until the handshake timeout.
pub(crate) const HANDSHAKES_MAX: usize = 256;

/// The delay after `accept` fails, for example because too many files are open.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long peer calls may take to finish when a node stops. No test reaches it: process exit ends
/// them too.
pub(crate) const SERVER_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which a node without a cluster polls the other members.
pub(crate) const FORMATION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The interval at which such a node logs why it is waiting. No test reaches it: it only spaces log
/// lines.
pub(crate) const FORMATION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The timeout for one request to a member during formation.
pub(crate) const INTRODUCE_TIME: Duration = Duration::from_secs(2);

/// The timeout for a request to join. It takes two new connections and two commits.
pub(crate) const JOIN_TIME: Duration = Duration::from_secs(5);

/// The timeout for one request to the leader, including its round trip to a quorum. It is longer
/// than an election, so that a retry goes to the new leader.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a membership change is retried, including any election in between.
pub(crate) const CHANGE_TIME: Duration = Duration::from_secs(30);

/// The timeout for a status request. It is short, because an operator who inspects a broken cluster
/// should not have to wait.
pub(crate) const DESCRIBE_TIME: Duration = Duration::from_secs(2);

/// How recently a follower must have responded to count as reachable: several heartbeats.
pub(crate) const ALIVE_TIME: Duration = Duration::from_secs(3);

/// The most entries by which a learner may lag when it is promoted. It receives that many within
/// moments, but cannot contribute to a quorum until then. No test reaches it: a joining node
/// catches up before it requests promotion.
pub(crate) const PROMOTED_LAG_MAX: u64 = 5_000;

/// The timeout for a leadership transfer. An uncontested election takes milliseconds, and after
/// this long a regular election has started.
pub(crate) const TRANSFER_TIME: Duration = Duration::from_secs(5);

/// How long the leader may take to answer or reject a request for a read index. It is less than
/// `REQUEST_TIMEOUT`, so that the caller can distinguish a lagging leader from a failed one.
pub(crate) const READ_INDEX_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The timeout for resolving a name whose addresses are cached. An election allows half a second to
/// reach a voter and receive its response.
pub(crate) const LOOKUP_TIME: Duration = Duration::from_millis(100);

/// How long a connection to a name may take before the address from which that member last called
/// is tried too.
pub(crate) const NAME_HEAD_START: Duration = Duration::from_millis(250);

/// The timeout for sending a snapshot, in milliseconds: enough for tens of gigabytes over a slow
/// network. No test reaches it: it is an hour.
pub(crate) const SNAPSHOT_TIMEOUT_MS: u64 = 3_600_000;

/// How long proposals wait for the previous batch before they are sent alongside it. A busy cluster
/// can take this long for a commit, and smaller batches would make it busier.
pub(crate) const BATCH_WAIT: Duration = Duration::from_millis(25);

/// The longest wait of a batch for the writers that the previous one has released. There is none if
/// it would be shorter than the minimum, because timers round up to a millisecond.
pub(crate) const WRITERS_WAIT_MAX: Duration = Duration::from_millis(5);
pub(crate) const WRITERS_WAIT_MIN: Duration = Duration::from_micros(500);

/// How long a read barrier waits for the readers that the previous one has released.
pub(crate) const READERS_WAIT: Duration = Duration::from_millis(1);

/// Tags and manifests that retention removes for one expired tag. Further manifests stay untagged.
pub(crate) const REMOVALS_PER_TAG_MAX: usize = 1_024;

/// Names of unarchived writes that are tracked. Beyond that, every read waits for the archive.
pub(crate) const UNARCHIVED_NAMES_MAX: usize = 65_536;

/// Log bytes read at a time to find unarchived writes.
pub(crate) const UNARCHIVED_SCAN_BYTES: usize = 1 << 20;

/// Manifests that are read for one image, counting its platforms and referrers.
pub(crate) const IMAGE_PARTS_MAX: usize = 1_024;

/// The interval at which a node requests each member's status, and tries a new connection to it.
pub(crate) const PEER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The age from which a polled status is not used. It covers a timeout and a slow response.
pub(crate) const PEER_STATUS_AGE_MAX: Duration = Duration::from_secs(4);

/// Consecutive polls of which the quickest is a link's round trip. One pause of a busy node must not
/// look like a slow network.
pub(crate) const ROUND_TRIP_SAMPLES: usize = 3;

/// How much longer than its round trips a new connection takes when it is late. TCP repeats a lost
/// first packet after a second.
pub(crate) const LATE_CONNECTION_TIME: Duration = Duration::from_millis(900);

/// A link is lossy if this many of the last [`CONNECTION_SAMPLES`] connections were late. That is
/// usual from about 10% loss.
pub(crate) const LATE_CONNECTIONS_MIN: usize = 5;
pub(crate) const CONNECTION_SAMPLES: usize = 24;

/// The round trips of a call on a new connection: TCP, TLS and the call itself.
pub(crate) const CONNECTION_ROUND_TRIPS: u32 = 3;

/// Causes from an unreachable member's last report that its status repeats.
pub(crate) const LAST_CAUSES_MAX: usize = 3;

/// How long a former leader may still respond before a request is repeated at the new one.
pub(crate) const FORMER_LEADER_TIME: Duration = Duration::from_millis(250);

/// The duration from which a flush of the log is slow: about an election timeout.
pub(crate) const SLOW_FLUSH_TIME: Duration = Duration::from_secs(1);

/// How long a read by digest waits for the quorum once flushes have been slow for `local_after`.
pub(crate) const SLOW_QUORUM_WAIT: Duration = Duration::from_millis(250);
