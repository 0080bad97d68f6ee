//! The access log: one line per request, in Apache's combined format, on standard output.
//!
//! It is separate from the application log and independent of the HTTP server; the code that
//! handles a request supplies the fields. Invariant: each request produces exactly one line,
//! whatever the client sent.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use roadstead_config::Log;

use super::limits::ACCESS_LOG_FIELD_BYTES_MAX;
use super::spool::{Dropped, Spool};

/// The logged fields of a request. Most come from the client and are untrusted.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The address of the client.
    pub remote: Option<IpAddr>,
    /// The authenticated user.
    pub user: Option<&'a str>,
    /// When the request arrived.
    pub received_at: SystemTime,
    /// The method, such as `GET`.
    pub method: &'a str,
    /// The path and query, as the client sent it.
    pub target: &'a str,
    /// The version of the protocol, such as `HTTP/1.1`.
    pub protocol: &'a str,
    /// The response status.
    pub status: u16,
    /// The number of response body bytes sent.
    pub bytes: u64,
    /// The digest of the manifest that was served or stored, or else the `Referer` header.
    pub referer: Option<&'a [u8]>,
    /// The `User-Agent` header.
    pub user_agent: Option<&'a [u8]>,
}

/// The access log writer. Clones share the same output.
#[derive(Clone, Debug)]
pub struct AccessLog {
    /// `None` if the access log is disabled.
    spool: Option<Arc<Spool>>,
}

impl AccessLog {
    /// Starts writing to standard output, unless the configuration disables the access log.
    pub fn start(config: &Log) -> Self {
        if config.is_access_log_disabled {
            return Self { spool: None };
        }
        Self::to(Box::new(io::stdout()))
    }

    fn to(stream: Box<dyn Write + Send>) -> Self {
        // A notice of dropped lines would break the format, so only a metric counts them.
        let spool = Arc::new(Spool::start("access-log", stream, None));
        Self { spool: Some(spool) }
    }

    /// Returns whether the log is enabled, so that a caller can skip building an entry.
    pub fn is_enabled(&self) -> bool {
        self.spool.is_some()
    }

    /// Queues a line without blocking. The line is dropped if the buffer is full.
    pub fn record(&self, entry: &Entry<'_>) {
        if let Some(spool) = &self.spool {
            spool.push(line(entry).as_bytes());
        }
    }

    /// Waits until all queued lines are written. Returns false on timeout.
    pub fn flush(&self, within: Duration) -> bool {
        self.spool.as_ref().is_none_or(|spool| spool.flush(within))
    }

    /// Returns the counter of dropped lines.
    pub fn dropped(&self) -> Dropped {
        let spool = self.spool.as_ref();
        spool.map(|spool| spool.dropped.clone()).unwrap_or_default()
    }
}

fn line(entry: &Entry<'_>) -> String {
    const LINE_BYTES_USUAL: usize = 256;
    let mut line = String::with_capacity(LINE_BYTES_USUAL);
    match entry.remote {
        // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
        Some(address) => push_display(&mut line, &address.to_canonical()),
        None => line.push('-'),
    }
    line.push_str(" - ");
    match entry.user {
        Some(user) if !user.is_empty() => push_escaped(&mut line, user.as_bytes(), b' '),
        Some(_) | None => line.push('-'),
    }
    line.push_str(" [");
    let received_at = DateTime::<Utc>::from(entry.received_at).naive_utc();
    push_display(&mut line, &received_at.format("%d/%b/%Y:%H:%M:%S +0000"));
    line.push_str("] \"");
    push_escaped(&mut line, entry.method.as_bytes(), b' ');
    line.push(' ');
    push_escaped(&mut line, entry.target.as_bytes(), b' ');
    line.push(' ');
    push_escaped(&mut line, entry.protocol.as_bytes(), b' ');
    line.push_str("\" ");
    push_display(&mut line, &entry.status);
    line.push(' ');
    push_display(&mut line, &entry.bytes);
    for header in [entry.referer, entry.user_agent] {
        line.push_str(" \"");
        push_escaped(&mut line, header.unwrap_or(b"-"), b'"');
        line.push('"');
    }
    line.push('\n');
    line
}

fn push_display(line: &mut String, value: &dyn std::fmt::Display) {
    // Writing to a string does not fail.
    let _ = write!(line, "{value}");
}

/// Appends a field, escaped as Apache does. The delimiter `end` is always escaped.
///
/// Quotes and backslashes get a backslash, and bytes other than printable ASCII become `\n`, `\r`,
/// `\t` or `\xhh`, so that a field cannot break the line or control a terminal.
fn push_escaped(line: &mut String, field: &[u8], end: u8) {
    let is_plain =
        |byte: u8| matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\' && byte != end;
    let (mut rest, is_truncated) = match field.get(..ACCESS_LOG_FIELD_BYTES_MAX) {
        Some(shown) => (shown, field.len() > ACCESS_LOG_FIELD_BYTES_MAX),
        None => (field, false),
    };
    while !rest.is_empty() {
        let plain = rest.iter().take_while(|byte| is_plain(**byte)).count();
        let (run, after) = rest.split_at(plain);
        line.push_str(str::from_utf8(run).unwrap_or_default());
        if let Some(byte) = after.first() {
            push_escape(line, *byte);
        }
        rest = after.get(1..).unwrap_or_default();
    }
    if is_truncated {
        line.push_str("...");
    }
}

fn push_escape(line: &mut String, byte: u8) {
    match byte {
        b'"' => line.push_str("\\\""),
        b'\\' => line.push_str("\\\\"),
        b'\n' => line.push_str("\\n"),
        b'\r' => line.push_str("\\r"),
        b'\t' => line.push_str("\\t"),
        _ => push_display(line, &format_args!("\\x{byte:02x}")),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::telemetry::spool::tests::{DEADLINE, Memory};

    fn entry() -> Entry<'static> {
        Entry {
            remote: Some(IpAddr::from([192, 0, 2, 7])),
            user: None,
            received_at: SystemTime::UNIX_EPOCH + Duration::from_secs(971_186_136),
            method: "GET",
            target: "/v2/",
            protocol: "HTTP/1.1",
            status: 200,
            bytes: 2326,
            referer: None,
            user_agent: Some(b"curl/8.5"),
        }
    }

    #[test]
    fn a_request_is_a_line_of_the_combined_format() {
        let memory = Memory::default();
        let log = AccessLog::to(Box::new(memory.clone()));
        log.record(&entry());
        log.record(&Entry {
            remote: Some("::ffff:192.0.2.7".parse().unwrap()),
            user: Some("al"),
            protocol: "HTTP/2.0",
            referer: Some(b"http://b/"),
            user_agent: None,
            ..entry()
        });
        log.record(&Entry {
            remote: None,
            user: Some(""),
            status: 404,
            bytes: 0,
            ..entry()
        });
        assert!(log.flush(DEADLINE));
        let expected = expect![[r#"
            192.0.2.7 - - [10/Oct/2000:13:55:36 +0000] "GET /v2/ HTTP/1.1" 200 2326 "-" "curl/8.5"
            192.0.2.7 - al [10/Oct/2000:13:55:36 +0000] "GET /v2/ HTTP/2.0" 200 2326 "http://b/" "-"
            - - - [10/Oct/2000:13:55:36 +0000] "GET /v2/ HTTP/1.1" 404 0 "-" "curl/8.5"
        "#]];
        expected.assert_eq(&memory.text());
        assert_eq!(log.dropped().count(), 0);
    }

    #[test]
    fn escapes_delimiters_and_control_characters() {
        let table: [(&[u8], u8, &str); 10] = [
            (b"plain/1.0 (x; y)", b'"', "plain/1.0 (x; y)"),
            (b"a\" 200 0 \"b", b'"', "a\\\" 200 0 \\\"b"),
            (b"a\\\"b", b'"', "a\\\\\\\"b"),
            (b"a\nb\r\nc\td", b'"', "a\\nb\\r\\nc\\td"),
            (b"\x00\x1b[31m\x7f", b'"', "\\x00\\x1b[31m\\x7f"),
            (
                "é\u{2028}\u{202e}".as_bytes(),
                b'"',
                "\\xc3\\xa9\\xe2\\x80\\xa8\\xe2\\x80\\xae",
            ),
            (b"\xff\xfe", b'"', "\\xff\\xfe"),
            (b"two words", b' ', "two\\x20words"),
            (b"\xc2\xa0", b' ', "\\xc2\\xa0"),
            (b"", b' ', ""),
        ];
        for (field, end, expected) in table {
            let mut line = String::new();
            push_escaped(&mut line, field, end);
            assert_eq!(line, expected, "{field:?}");
        }
    }

    #[test]
    fn long_fields_are_truncated() {
        let target = "/".repeat(100_000);
        let written = line(&Entry {
            target: &target,
            ..entry()
        });
        assert!(written.contains("/... HTTP/1.1"), "{written}");
        assert!(
            written.len() < ACCESS_LOG_FIELD_BYTES_MAX + 200,
            "{}",
            written.len()
        );
    }

    #[test]
    fn disabled_log_discards_entries() {
        let log = AccessLog { spool: None };
        log.record(&entry());
        assert!(!log.is_enabled());
        assert!(log.flush(Duration::ZERO));
        assert_eq!(log.dropped().count(), 0);
    }
}
