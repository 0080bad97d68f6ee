//! Limits of the HTTP server.
//!
//! actix-http limits a request head to 128 KiB and, over HTTP/1, to 96 fields.

use std::time::Duration;

use crate::runtime::limits::CONNECTIONS_MAX;

/// Referrers in one answer; a `Link` leads to the next. A page stays below a few megabytes.
pub const REFERRERS_PER_PAGE: usize = 1_000;

/// Referrers that are read at once: each may carry annotations of megabytes.
pub const REFERRERS_PER_READ: usize = 16;

/// Referrers that one request looks at to find those of a wanted type; a `Link` leads on.
pub const REFERRERS_LOOKED_AT_MAX: usize = 10_000;

/// Bytes of one page of referrers, since annotations can be large.
pub const REFERRERS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The part of [`REFERRERS_BYTES_MAX`] that is reserved for the index around the descriptors.
pub(crate) const REFERRERS_ENVELOPE_BYTES: usize = 128;

/// Ranges in one blob request, each of which is a read from the store. More get the whole blob.
pub(crate) const RANGES_MAX: usize = 128;

/// Names that `_catalog` lists when no `n` is given, as in Distribution.
pub const CATALOG_PAGE: usize = 100;

/// Tags that are read at once while a whole list is streamed.
pub const TAGS_PER_READ: usize = 250;

/// Pieces of a body that may wait for the upload session: enough to hash and write one while the
/// next is being received. A piece is at most what the HTTP layer reads at once, 128 KiB.
pub const BODY_PIECES_WAITING: usize = 8;

/// Bodies on a node of which so many pieces may wait. Of each further one it is one piece, so that
/// a disk which stalls under thousands of uploads does not fill the memory.
pub const BODIES_AHEAD_MAX: usize = 64;

/// Bytes that a client may send over HTTP/2 for one request before somebody takes them: enough to
/// fill a local network.
pub const STREAM_WINDOW_BYTES: u32 = 512 * 1024;

/// The same for all requests of one connection.
pub const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

/// Requests with a body that a node is at over HTTP/2, since a window of each may wait in memory;
/// further ones get 429.
pub const WINDOWS_OPEN_MAX: usize = 512;

/// Pieces of bodies over HTTP/2 are tiny below so many bytes. Clients that compress while they push
/// send pieces of 240 bytes.
pub const TINY_FRAME_BYTES: usize = 128;

/// Tiny pieces that one connection may send, beyond as many as there were larger ones: each takes
/// hundreds of bytes until it is taken. A connection with more is ended.
pub const TINY_FRAMES_MAX: usize = 4_096;

/// How long a client may take nothing of an answer before its connection is ended: as nginx does.
pub const ANSWER_IDLE: Duration = Duration::from_secs(60);

/// The same for a blob over HTTP/1: nginx reads a GiB ahead, and nothing until its client has taken
/// that. No test reaches it: the shorter one is tested.
pub const BLOB_IDLE: Duration = Duration::from_secs(60 * 60);

/// How long a body may stand still before it counts as broken.
pub const BODY_IDLE: Duration = Duration::from_secs(30);

/// Bytes of a manifest that are read before there has to be room for the rest: more than most have.
/// So clients that send slowly keep nobody else from pushing.
pub const MANIFEST_BYTES_FREE: usize = 32 * 1024;

/// Bytes of manifests that are at work on a node at once: each is held a few times over on its way
/// through the log. As many more, by their announced length, may be on their way from clients. One
/// that finds no room waits, then gets 429.
pub const MANIFEST_BYTES_AT_WORK: usize = 32 * 1024 * 1024;

/// A larger answer from memory, as that of a manifest, goes out in pieces of so many bytes.
pub const ANSWER_PIECE_BYTES: usize = 32 * 1024;

/// Bytes of such answers that clients have not taken yet, on a node at once: however many of them
/// are slow. A manifest that finds no room waits as long as one that is pushed, then gets 429.
pub const ANSWER_BYTES_AT_WORK: usize = 64 * 1024 * 1024;

/// How long the body of a manifest may take as a whole: it is at most 4 MiB.
pub const MANIFEST_BODY_TIME: Duration = Duration::from_secs(120);

/// Bytes of an unwanted body that are read and dropped, so that the client sees the answer rather
/// than a reset.
pub const DRAINED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How long that may take.
pub const DRAINED_TIME: Duration = Duration::from_secs(5);

/// How long a client may take to send the head of a request.
pub const REQUEST_HEAD_TIME: Duration = Duration::from_secs(15);

/// How long nobody is turned away after a connection was not accepted, as happens with too many
/// files open.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long an idle connection stays open, in milliseconds: longer than load balancers keep it
/// (Google's for 600 s), which would else send a request just as it is closed.
pub const KEEP_ALIVE_MS: u64 = 650_000;

/// How long no request may be open on a connection, in milliseconds. It is more than
/// `KEEP_ALIVE_MS`: what is left to it are clients that have sent a part of one.
pub const CONNECTION_IDLE_MS: u64 = 680_000;

/// How long an idle connection over HTTP/2 stays open once the server stops: what is still on its
/// way of the last answer is to come out.
pub const LAST_ANSWER_TIME: Duration = Duration::from_secs(5);

/// How long a closing connection may linger: a client that was refused in the middle of its body is
/// to see the answer.
pub const DISCONNECT_TIME: Duration = Duration::from_secs(5);

/// How long a stopping node waits for requests of operators, in seconds: it has waited for those of
/// clients before, and metrics and health take no time. No test reaches it: none of these requests
/// is held up.
pub const DEBUG_DRAIN_SECONDS: u64 = 1;

/// Bytes of a file that a connection looks for in memory, or has loaded, at once. It is also what
/// one `sendfile` sends at most.
pub const FILE_WINDOW_BYTES: u64 = 2 * 1024 * 1024;

/// A smaller part of a file goes out as it comes: it is a packet or two of the loopback.
pub const FILE_CORKED_BYTES_MIN: u64 = 128 * 1024;

/// Bytes of a file that a connection sends before the others of its worker get their turn.
pub const FILE_TURN_BYTES: u64 = 4 * 1024 * 1024;

/// Bytes of a file that are read at once only to have them in memory.
pub const FILE_READ_BYTES: usize = 128 * 1024;

/// Requests that one HTTP/2 connection may have open at once: more than clients and proxies do. One
/// with more is ended.
pub const STREAMS_PER_CONNECTION_MAX: usize = 1_024;

/// Requests that a node has open over HTTP/2, on all connections: as many as there may be over
/// HTTP/1. Beyond that, connections with more than `STREAMS_MODEST` are ended. No test reaches it:
/// it is tested with fewer.
pub const STREAMS_MAX: usize = CONNECTIONS_MAX;

/// Requests that one client may have open over HTTP/2 whatever others do.
pub const STREAMS_MODEST: usize = 64;

/// How long `/readyz` waits for the cluster: a load balancer wants to hear that there is nobody to
/// decide before its own patience ends.
pub const READY_TIME: Duration = Duration::from_secs(2);

/// What `Retry-After` says when the node cannot answer now, in seconds.
pub const RETRY_AFTER_SECONDS: u64 = 1;

/// Longest id of a request that is taken from a client, in bytes: it stands in every line of the
/// log about the request.
pub const REQUEST_ID_BYTES_MAX: usize = 128;

/// Characters of a wrong id, range or number that an answer quotes: enough to see which it is.
pub const QUOTED_MAX: usize = 80;

/// Characters of an unknown method that an answer quotes.
pub const QUOTED_METHOD_MAX: usize = 20;

/// Search windows of the audit log that one page of the UI examines.
pub(super) const AUDIT_WINDOWS_MAX: usize = 10;
