//! Limits the number of tiny DATA frames that an HTTP/2 client can send.
//!
//! This module parses only frame headers, independently of h2. h2 buffers each DATA frame until it
//! is read, with hundreds of bytes of overhead. Empty frames consume no flow-control window, so a
//! client could otherwise exhaust memory with them.

use crate::limits::{TINY_FRAME_BYTES, TINY_FRAMES_MAX};

/// Length of the client connection preface (RFC 9113, 3.4), in bytes.
pub(super) const PREFACE: usize = 24;

/// Length of a frame header (RFC 9113, 4.1), in bytes.
pub(super) const HEAD: usize = 9;

/// The type of a DATA frame.
pub(super) const DATA: u8 = 0;

/// The flag that marks the last frame of a body.
const END_STREAM: u8 = 1;

/// The flag that marks a padded frame. h2 does not count padding against the window. `PADDING_MAX`
/// is the maximum length of the padding, in bytes.
pub(super) const PADDED: u8 = 8;
const PADDING_MAX: usize = 256;

/// The frame parser state of one connection.
#[derive(Debug)]
pub(crate) struct Frames {
    // Bytes remaining until the next frame header.
    skipped: usize,
    head: Vec<u8>,
    // The number of tiny frames. Each larger frame cancels one.
    pub(super) tiny: usize,
}

impl Frames {
    /// Creates the state for a connection that has not sent anything yet.
    pub(crate) fn new() -> Self {
        Self {
            skipped: PREFACE,
            head: Vec::new(),
            tiny: 0,
        }
    }

    /// Scans the next received bytes. Returns `false` once there have been too many tiny frames.
    pub(crate) fn scan(&mut self, received: &[u8]) -> bool {
        let mut rest = received;
        while !rest.is_empty() {
            if self.skipped > 0 {
                let skipped = self.skipped.min(rest.len());
                self.skipped -= skipped;
                rest = &rest[skipped..];
                continue;
            }
            let (part, remainder) = rest.split_at(rest.len().min(HEAD - self.head.len()));
            self.head.extend_from_slice(part);
            rest = remainder;
            if let [high, middle, low, kind, flags, _, _, _, _] = self.head[..] {
                self.head.clear();
                self.skipped = u32::from_be_bytes([0, high, middle, low]) as usize;
                if kind == DATA && flags & END_STREAM == 0 {
                    let padding = if flags & PADDED == 0 { 0 } else { PADDING_MAX };
                    self.count(self.skipped.saturating_sub(padding));
                }
            }
        }
        self.tiny <= TINY_FRAMES_MAX
    }

    fn count(&mut self, length: usize) {
        self.tiny = if length < TINY_FRAME_BYTES {
            self.tiny + 1
        } else {
            self.tiny.saturating_sub(1)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::fuzzing::{frame, tiny};

    #[test]
    fn counts_tiny_data_frames() {
        const HEADERS: u8 = 1;
        let empty = || frame(DATA, 0, 0);
        assert_eq!(tiny(&[]), 0);
        assert_eq!(tiny(&[frame(HEADERS, 0, 5), empty(), frame(DATA, 0, 1)]), 2);
        assert_eq!(
            tiny(&[empty(), frame(DATA, END_STREAM, 0)]),
            1,
            "each body may have one"
        );
        let larger = frame(DATA, 0, 2 * TINY_FRAME_BYTES as u16);
        assert_eq!(tiny(&[empty(), empty(), empty(), larger]), 2);
        let padded = frame(DATA, PADDED, PADDING_MAX as u16);
        assert_eq!(tiny(&[padded]), 1);
    }

    #[test]
    fn detects_too_many_tiny_frames() {
        let mut frames = Frames::new();
        assert!(frames.scan(&[b'p'; PREFACE]));
        for _ in 0..TINY_FRAMES_MAX {
            assert!(frames.scan(&frame(DATA, 0, 1)));
        }
        assert!(!frames.scan(&frame(DATA, 0, 1)));
    }
}
