//! Adds `Content-Length: 0` to an HTTP/1.0 POST that has no length, which actix-http refuses.
//!
//! nginx sends such requests upstream by default, one per connection. Only the first request is
//! inspected: finding later ones would take a second parser of message framing. Instead, every
//! response to HTTP/1.0 closes the connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};

/// Longer heads are passed on unchanged, and actix-http refuses them.
const HEAD_BYTES_MAX: usize = 128 * 1024;

const METHOD: &[u8] = b"POST ";

/// Holds back the start of a connection until it is known whether it needs the header.
#[derive(Default)]
pub(super) struct FirstRequest {
    held: BytesMut,
    line_start: usize,
    is_decided: bool,
}

impl FirstRequest {
    pub(super) fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.is_decided {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(context, buffer))?;
            self.is_decided = self.inspect(&buffer.filled()[before..]);
            buffer.set_filled(before);
        }
        if self.held.is_empty() {
            return Pin::new(stream).poll_read(context, buffer);
        }
        let length = self.held.len().min(buffer.remaining());
        buffer.put_slice(&self.held[..length]);
        self.held.advance(length);
        if self.held.is_empty() {
            self.held = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }

    /// Buffers the next bytes. Returns whether the buffered bytes are final.
    fn inspect(&mut self, received: &[u8]) -> bool {
        let offset = self.held.len();
        self.held.extend_from_slice(received);
        if self.held.iter().zip(METHOD).any(|(a, b)| a != b) {
            return true;
        }
        for (end, _) in (offset..).zip(received).filter(|(_, byte)| **byte == b'\n') {
            let line = &self.held[self.line_start..end];
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            let name = line.split(|byte| *byte == b':').next().unwrap_or(line);
            if (self.line_start == 0 && !line.ends_with(b" HTTP/1.0"))
                || name.eq_ignore_ascii_case(b"content-length")
                || name.eq_ignore_ascii_case(b"transfer-encoding")
            {
                return true;
            }
            if line.is_empty() {
                let rest = self.held.split_off(self.line_start);
                self.held.extend_from_slice(b"Content-Length: 0\r\n");
                self.held.extend_from_slice(&rest);
                return true;
            }
            self.line_start = end + 1;
        }
        received.is_empty() || self.held.len() >= HEAD_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use crate::transport::fuzzing::filter;

    #[test]
    fn only_a_first_http10_post_without_a_length_changes() {
        for size in [1, 7, 4096] {
            assert_eq!(
                filter(b"POST / HTTP/1.0\r\nHost: a\r\n\r\n", size),
                b"POST / HTTP/1.0\r\nHost: a\r\nContent-Length: 0\r\n\r\n"
            );
            for unchanged in [
                "POST / HTTP/1.1\r\n\r\n",
                "POST / HTTP/1.0\r\nCONTENT-LENGTH: 19\r\n\r\nPOST / HTTP/1.0\r\n\r\n",
                "POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n",
                "POST / HTTP/1.0\r\nHost: a",
                "PUT / HTTP/1.0\r\n\r\n",
                "",
            ] {
                assert_eq!(filter(unchanged.as_bytes(), size), unchanged.as_bytes());
            }
        }
    }
}
