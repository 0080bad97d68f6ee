//! Collects HTTP/2 frames into larger writes.
//!
//! h2 flushes after every DATA frame, and actix-http makes none larger than 16 KiB. Each would cost
//! a system call and two TLS records. The flush after a large frame is therefore skipped. h2
//! flushes again when it has no further frame, and on every poll.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

use crate::limits::{FRAME_BATCH_BYTES_MAX, FRAME_HELD_BYTES_MIN};

/// The unsent output of a connection. It holds no memory while the connection is idle.
#[derive(Default)]
pub(super) struct Batch {
    bytes: Vec<u8>,
    /// How many of `bytes` the stream has accepted.
    sent: usize,
    /// The bytes added since the last call of `poll_flush`.
    added: usize,
}

impl Batch {
    /// Appends a small frame, even if the batch is full. Call it only between frames.
    pub(super) fn insert(&mut self, frame: &[u8]) {
        self.bytes.extend_from_slice(frame);
    }

    pub(super) fn poll_write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|it| it.len()).sum();
        if self.bytes.len() + length > FRAME_BATCH_BYTES_MAX {
            ready!(self.poll_send(stream, context))?;
        }
        let before = self.bytes.len();
        if length >= FRAME_HELD_BYTES_MIN {
            self.bytes.reserve_exact(FRAME_BATCH_BYTES_MAX - before);
        }
        for slice in slices {
            let fitting = slice.len().min(FRAME_BATCH_BYTES_MAX - self.bytes.len());
            self.bytes.extend_from_slice(&slice[..fitting]);
        }
        let accepted = self.bytes.len() - before;
        self.added += accepted;
        Poll::Ready(Ok(accepted))
    }

    /// Flushes the stream, unless a large frame was added since the previous call.
    pub(super) fn poll_flush(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.added) >= FRAME_HELD_BYTES_MIN {
            // This guarantees another poll, and so another flush.
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_send(stream, context))?;
        self.bytes = Vec::new();
        Pin::new(stream).poll_flush(context)
    }

    /// Writes the whole batch to the stream.
    pub(super) fn poll_send(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.sent < self.bytes.len() {
            match ready!(Pin::new(&mut *stream).poll_write(context, &self.bytes[self.sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written,
            }
        }
        self.bytes.clear();
        self.sent = 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const FRAME: usize = FRAME_BATCH_BYTES_MAX / 4;

    /// Records each write. If it is congested, it is full on every other call, and accepts little.
    #[derive(Default)]
    struct Recorder {
        writes: Vec<Vec<u8>>,
        is_congested: bool,
        is_full: bool,
    }

    impl AsyncWrite for Recorder {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.is_full = self.is_congested && !self.is_full;
            if self.is_full {
                return Poll::Pending;
            }
            let limit = if self.is_congested { 999 } else { usize::MAX };
            let length = bytes.len().min(limit);
            self.writes.push(bytes[..length].to_vec());
            Poll::Ready(Ok(length))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes and flushes frames as h2 does, and checks that they arrive in order.
    fn send(lengths: &[usize], stream: &mut Recorder) {
        let (mut batch, mut expected) = (Batch::default(), Vec::new());
        let context = &mut Context::from_waker(Waker::noop());
        for (byte, length) in (0_u8..).zip(lengths) {
            let frame = vec![byte; *length];
            let mut rest = &frame[..];
            while !rest.is_empty() {
                let slices = <[_; 2]>::from(rest.split_at(1)).map(IoSlice::new);
                if let Poll::Ready(written) = batch.poll_write(stream, context, &slices) {
                    rest = &rest[written.unwrap()..];
                }
                assert!(batch.bytes.len() <= FRAME_BATCH_BYTES_MAX);
            }
            let _ = batch.poll_flush(stream, context);
            expected.extend(frame);
        }
        while batch.poll_flush(stream, context).is_pending() {}
        assert!(stream.writes.concat() == expected);
        assert_eq!(batch.bytes.capacity(), 0);
    }

    #[test]
    fn four_full_frames_share_a_write_and_a_small_one_does_not_wait() {
        for (lengths, writes) in [(&[FRAME; 9][..], 3), (&[FRAME, 9], 1), (&[9, 9], 2)] {
            let mut stream = Recorder::default();
            send(lengths, &mut stream);
            assert_eq!(stream.writes.len(), writes, "{lengths:?}");
        }
    }

    #[test]
    fn frames_keep_their_order_through_a_full_socket() {
        let mut stream = Recorder {
            is_congested: true,
            ..Recorder::default()
        };
        send(&[FRAME, 9, 9 * FRAME, 300, FRAME, 9, FRAME], &mut stream);
    }
}
