//! Timeouts of the connection to a node.

use std::time::Duration;

/// Timeout for connecting to a node.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the start of a response. It exceeds the node's limit for its slowest operation, a
/// snapshot. No test reaches it, because the node times out first.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// Interval and timeout of the HTTP/2 keepalive pings that a command sends to the node.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(10);
