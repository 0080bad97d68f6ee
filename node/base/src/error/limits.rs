//! Request limits that appear in error messages.

/// Maximum size of a manifest, in bytes. This is Distribution's limit, which clients expect. A
/// larger manifest gets 413.
pub const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Maximum number of tags that one manifest `PUT` can set (end-7b requires at least 10). A request
/// with more gets 414. Each tag becomes a response header, and hyper, which many clients use,
/// accepts at most 100 headers. This limit leaves a third of them for the rest of the response and
/// for `http.headers`.
pub const TAGS_PER_PUT_MAX: usize = 64;
