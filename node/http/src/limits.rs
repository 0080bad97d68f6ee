//! Limits of the HTTP server.
//!
//! actix-http limits a request head to 128 KiB and, over HTTP/1, to 96 fields.

use std::time::Duration;

use roadstead_base::runtime::limits::CONNECTIONS_MAX;

/// Maximum number of referrers in one response, which keeps a page below a few megabytes. A `Link`
/// header points to the next page.
pub(crate) const REFERRERS_PER_PAGE: usize = 1_000;

/// Number of referrers per metadata read. Each can carry megabytes of annotations.
pub(crate) const REFERRERS_PER_READ: usize = 16;

/// Maximum number of referrers that one request scans when filtering by artifact type. A `Link`
/// header lets the client continue.
pub(crate) const REFERRERS_SCANNED_MAX: usize = 10_000;

/// Maximum size of a page of referrers, in bytes, because annotations can be large.
pub(crate) const REFERRERS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The part of [`REFERRERS_BYTES_MAX`] that is reserved for the index around the descriptors.
pub(crate) const REFERRERS_ENVELOPE_BYTES: usize = 128;

/// Maximum number of ranges in one blob request, each of which is a read from the store. A request
/// with more gets the whole blob. Podman's partial pulls send up to this many.
pub(crate) const RANGES_MAX: usize = 1024;

/// Number of ranges of one request that are open at a time, which hides the store's latency.
pub(crate) const RANGES_OPEN_MAX: usize = 4;

/// Number of names that `_catalog` returns when `n` is absent, as in Distribution.
pub(crate) const CATALOG_PAGE: usize = 100;

/// Number of tags per metadata read while a complete tag list is streamed.
pub(crate) const TAGS_PER_READ: usize = 250;

/// Maximum number of body pieces queued for an upload session: enough to hash and write one while
/// the next is received. A piece is at most one read of the HTTP layer, 128 KiB.
pub(crate) const BODY_PIECES_WAITING: usize = 8;

/// Maximum number of bodies per node that can queue `BODY_PIECES_WAITING` pieces. Each further body
/// queues only one piece, so that a disk that stalls under thousands of uploads does not exhaust
/// memory.
pub(crate) const BODIES_AHEAD_MAX: usize = 16;

/// HTTP/2 flow-control window of one request, in bytes. It is large enough to saturate the
/// network between a proxy and a node.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 512 * 1024;

/// HTTP/2 flow-control window of a whole connection, in bytes.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

/// Maximum number of received HTTP/2 frames that are joined into one body piece. Each is at most
/// 16 KiB.
pub(crate) const FRAMES_PER_PIECE_MAX: usize = 8;

/// Maximum number of bytes that an HTTP/2 connection collects for one write: four full frames with
/// their headers.
pub(crate) const FRAME_BATCH_BYTES_MAX: usize = 4 * (16 * 1024 + 9);

/// Minimum size in bytes of an HTTP/2 frame that waits for the next one. A smaller frame is likely
/// the end of a response, or a control frame.
pub(crate) const FRAME_HELD_BYTES_MIN: usize = 8 * 1024;

/// Maximum number of concurrent HTTP/2 requests with a body per node, because each can hold a full
/// window in memory. Further requests get 429.
pub(crate) const WINDOWS_OPEN_MAX: usize = 512;

/// Size in bytes below which an HTTP/2 data frame counts as tiny. Clients that compress while they
/// push send frames of 240 bytes.
pub(crate) const TINY_FRAME_BYTES: usize = 128;

/// Maximum number of tiny frames that a connection can send in excess of its larger frames. Each
/// occupies hundreds of bytes until it is read. A connection that sends more is closed.
pub(crate) const TINY_FRAMES_MAX: usize = 4_096;

/// Time that a client can go without reading any of a response before its connection is closed, as
/// in nginx.
pub(crate) const RESPONSE_IDLE: Duration = Duration::from_secs(60);

/// The equivalent of `RESPONSE_IDLE` for a blob over HTTP/1. nginx reads 1 GiB ahead, then reads
/// nothing until its own client has consumed that. No test reaches it: only the shorter timeout is
/// tested.
pub(crate) const BLOB_IDLE: Duration = Duration::from_secs(60 * 60);

/// Time that a request body can stall before it times out.
pub const BODY_IDLE: Duration = Duration::from_secs(30);

/// Number of manifest bytes that are read before memory must be reserved for the rest. Most
/// manifests are smaller, so slow clients cannot block other pushes.
pub(crate) const MANIFEST_BYTES_FREE: usize = 32 * 1024;

/// Maximum total size of the manifests that a node processes concurrently. Each is held in memory
/// several times on its way through the Raft log. A second budget of the same size covers manifests
/// being received, by their declared length. A request that does not fit waits, then gets 429.
pub(crate) const MANIFEST_BYTES_IN_FLIGHT: usize = 32 * 1024 * 1024;

/// Size of the pieces in which a large in-memory response, such as a manifest, is sent.
pub(crate) const RESPONSE_PIECE_BYTES: usize = 32 * 1024;

/// Maximum total size of the large in-memory responses that clients have not read yet, per node,
/// however many clients are slow. A manifest pull that does not fit waits as long as a push does,
/// then gets 429.
pub(crate) const RESPONSE_BYTES_IN_FLIGHT: usize = 64 * 1024 * 1024;

/// Timeout for receiving a whole manifest body, which is at most 4 MiB.
pub(crate) const MANIFEST_BODY_TIME: Duration = Duration::from_secs(120);

/// Maximum number of bytes of an unwanted body that are read and discarded, so that the client sees
/// the response rather than a connection reset.
pub(crate) const DRAINED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Timeout for draining an unwanted body.
pub(crate) const DRAINED_TIME: Duration = Duration::from_secs(5);

/// Timeout for receiving a request head.
pub(crate) const REQUEST_HEAD_TIME: Duration = Duration::from_secs(15);

/// Keep-alive timeout of an idle connection, in milliseconds. It exceeds that of load balancers
/// (600 s for Google's), which could otherwise send a request just as the connection closes.
pub(crate) const KEEP_ALIVE_MS: u64 = 650_000;

/// Time that a connection can stay open without an active request, in milliseconds. It exceeds
/// `KEEP_ALIVE_MS`, so it affects only clients that have sent a partial request.
pub(crate) const CONNECTION_IDLE_MS: u64 = 680_000;

/// Time that an idle HTTP/2 connection stays open during shutdown, so that the rest of the last
/// response can be delivered.
pub(crate) const LAST_RESPONSE_TIME: Duration = Duration::from_secs(5);

/// Time that a closing connection can linger, so that a client that was refused while sending its
/// body sees the response.
pub(crate) const DISCONNECT_TIME: Duration = Duration::from_secs(5);

/// Time that a stopping node waits for operator requests, in seconds. Client requests have already
/// drained by then, and metrics and health requests are fast. No test reaches it: none of these
/// requests blocks.
pub(crate) const DEBUG_DRAIN_SECONDS: u64 = 1;

/// Number of file bytes that a connection checks for in the page cache, or loads into it, at a
/// time. It is also the maximum size of one `sendfile` call.
pub(crate) const FILE_WINDOW_BYTES: u64 = 2 * 1024 * 1024;

/// Minimum size of a file range for which the socket is corked. A smaller range is only one or two
/// loopback packets.
pub(crate) const FILE_CORKED_BYTES_MIN: u64 = 128 * 1024;

/// Number of file bytes that a connection sends before it yields to the other connections of its
/// worker.
pub(crate) const FILE_TURN_BYTES: u64 = 4 * 1024 * 1024;

/// Size of the reads that load a file into the page cache.
pub(crate) const FILE_READ_BYTES: usize = 128 * 1024;

/// Maximum number of concurrent requests on one HTTP/2 connection, which is more than clients and
/// proxies use. A connection that exceeds it is closed.
pub(crate) const STREAMS_PER_CONNECTION_MAX: usize = 1_024;

/// Maximum number of concurrent HTTP/2 requests per node, the same as over HTTP/1. Beyond that,
/// connections with more than `STREAMS_GUARANTEED` requests are closed. No test reaches it: it is
/// tested with a lower limit.
pub(crate) const STREAMS_MAX: usize = CONNECTIONS_MAX;

/// Number of concurrent requests that an HTTP/2 connection is allowed regardless of other
/// connections.
pub(crate) const STREAMS_GUARANTEED: usize = 64;

/// Time that `/readyz` waits for the cluster. A load balancer must learn that there is no quorum
/// before its own timeout, often two seconds, expires.
pub(crate) const READY_TIME: Duration = Duration::from_millis(1_700);

/// Value of `Retry-After` when the node is temporarily unable to serve a request, in seconds.
pub(crate) const RETRY_AFTER_SECONDS: u64 = 1;

/// Value of `Retry-After` for an image that waits for its vulnerability scan, in seconds.
pub(crate) const SCAN_RETRY_AFTER_SECONDS: u64 = 5;

/// Bytes of a reason phrase that explains a refused `HEAD`.
pub(crate) const REASON_PHRASE_BYTES_MAX: usize = 512;

/// Distinct reason phrases in one run of the process. Further refusals get the standard phrase.
pub(crate) const REASON_PHRASES_MAX: usize = 16_384;

/// Maximum length of a client-supplied request ID, in bytes. The ID appears in every log line for
/// the request.
pub(crate) const REQUEST_ID_BYTES_MAX: usize = 128;

/// Maximum number of characters of an invalid ID, range or number that an error response quotes. It
/// is enough to identify the value.
pub(crate) const QUOTED_MAX: usize = 80;

/// Maximum number of characters of an unknown method that an error response quotes.
pub(crate) const QUOTED_METHOD_MAX: usize = 20;

/// Connections to the metrics listener, so that they cannot use up the node's files.
pub(crate) const METRICS_CONNECTIONS_MAX: usize = 128;

/// How long a connection that reached a sick node takes new requests. Its client then reconnects,
/// and is routed again.
pub(crate) const DETOUR_TIME: Duration = Duration::from_secs(2);
