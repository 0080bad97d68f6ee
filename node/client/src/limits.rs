//! Limits of the connection to a node.

use std::time::Duration;

/// Timeout for connecting to a node.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the start of a response. It exceeds the node's limit for its slowest operation, a
/// snapshot. No test reaches it, because the node times out first.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// Calls that a command makes concurrently, so that each does not wait for its own round trip.
pub const CALLS_CONCURRENT: usize = 16;

/// Bytes of one response that a node may send ahead of their use: 100 MB/s across 40 ms.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// The same for all responses. It covers the concurrent calls and the listing that feeds them, so
/// that an unread response never stalls another.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = (CALLS_CONCURRENT as u32 + 2) * STREAM_WINDOW_BYTES;

/// Interval and timeout of the HTTP/2 keepalive pings that a command sends to the node.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(10);
