//! The constants that the admin API and its clients share.

/// Maximum number of repositories or uploads on one page.
pub const ADMINISTRATION_PAGE: usize = 1_000;

/// Maximum number of events buffered for one client.
pub const EVENTS_BUFFERED: usize = 4;

/// Maximum size of a request message that needs no credentials.
pub const PUBLIC_MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Manifests whose origin times one request records.
pub const ORIGIN_TIMES_MAX: usize = 256;

/// The trailer that marks the status of a node which has not started yet.
pub const STARTING: &str = "roadstead-starting";

/// Encoded bytes of one request, and of the command that results from it.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;
