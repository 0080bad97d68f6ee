//! Limits of requests that error messages quote.

/// Largest manifest, in bytes: Distribution's limit, which clients know. More answers 413.
pub const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Tags that one `PUT` of a manifest may set (end-7b demands at least 10). More answers 414. Each
/// is a header of the answer, and hyper, which many clients are made with, reads no more than 100
/// headers: this leaves a third of them to the rest of the answer and to `http.headers`.
pub const TAGS_PER_PUT_MAX: usize = 64;
