//! Limits of logging.

use std::time::Duration;

/// Maximum bytes waiting for one log stream. Further lines are dropped and counted.
pub(crate) const LOG_PENDING_BYTES_MAX: usize = 2 * 1024 * 1024;

/// A shorter line counts as this many bytes, which bounds the number of waiting lines.
pub(crate) const LOG_LINE_BYTES_MIN: usize = 128;

/// How long lines are batched after a write. Under load, the writer thread then wakes fifty times a
/// second instead of once per line. No test reaches it, because it is an optimization and not an
/// externally visible limit.
pub(crate) const LOG_BATCH_DELAY: Duration = Duration::from_millis(20);

/// The delay before the writer retries a non-blocking stream that is full.
pub(crate) const LOG_STREAM_PAUSE: Duration = Duration::from_millis(10);

/// How long an exiting process waits for the last lines to be written. No test reaches it; the wait
/// is tested with a shorter timeout.
pub const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum length in bytes of one logged value, which may contain client input.
pub(crate) const LOG_TEXT_BYTES_MAX: usize = 32 * 1024;

/// Maximum bytes of a client-controlled field in the access log, before escaping.
pub(crate) const ACCESS_LOG_FIELD_BYTES_MAX: usize = 2_048;
