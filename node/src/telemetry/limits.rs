//! Limits of logging.

use std::time::Duration;

/// Bytes of lines that wait for one stream of the log: some thousand lines. As many more may be in
/// writing; what comes beyond is dropped and counted.
pub const LOG_PENDING_BYTES_MAX: usize = 1024 * 1024;

/// How long lines of a log gather after some were written. Under load the thread that writes so
/// wakes fifty times a second and not for every line. No test reaches it: it saves work and is no
/// bound from outside.
pub const LOG_GATHER_TIME: Duration = Duration::from_millis(20);

/// Bytes of lines that end the gathering: half of what may wait, so that none is dropped meanwhile.
pub const LOG_GATHERED_BYTES: usize = LOG_PENDING_BYTES_MAX / 2;

/// How long the writer of a log waits for a stream that is set to non-blocking and is full.
pub const LOG_STREAM_PAUSE: Duration = Duration::from_millis(10);

/// How long the end of the process waits for a stream to take the last lines. No test reaches it:
/// the wait is tested with a shorter one.
pub const LOG_LAST_LINES_TIME: Duration = Duration::from_secs(2);

/// Longest text that is logged as one value, in bytes. What a client sent may be in it.
pub const LOG_TEXT_BYTES_MAX: usize = 32 * 1024;

/// Bytes that the access log shows of a field that the client chose, before escaping.
pub const ACCESS_LOG_FIELD_BYTES_MAX: usize = 2_048;
