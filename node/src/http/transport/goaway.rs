//! Tells HTTP/2 clients that the server is stopping, which actix-http does not do.
//!
//! A busy client would otherwise send requests until the drain timeout. actix-http does not expose
//! its h2 connection, so the frame is written when h2 next flushes. This relies on h2 flushing only
//! between frames.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

/// GOAWAY with the highest stream ID and `NO_ERROR` (RFC 9113, 6.8). The client opens no further
/// streams and every request it has sent is served, so h2's own state needs no change.
const FRAME: &[u8] = &[
    0, 0, 8, 7, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0,
];

/// Inserts one GOAWAY frame into the output.
pub(super) struct GoAway {
    draining: Option<Pin<Box<dyn Future<Output = ()>>>>,
    unwritten: &'static [u8],
}

impl GoAway {
    pub(super) fn after(draining: impl Future<Output = ()> + 'static) -> Self {
        Self {
            draining: Some(Box::pin(draining)),
            unwritten: &[],
        }
    }

    /// Queues the frame if draining has begun. Call it only between frames.
    pub(super) fn check(&mut self, context: &mut Context<'_>) {
        if self
            .draining
            .take_if(|draining| draining.as_mut().poll(context).is_ready())
            .is_some()
        {
            self.unwritten = FRAME;
        }
    }

    /// Writes the queued frame. Nothing else may be written until this is ready.
    pub(super) fn poll_write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(context, self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unwritten = &self.unwritten[written..],
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn frame_is_written_once_through_a_full_socket() {
        let (mut server, mut client) = tokio::io::duplex(3);
        let mut goaway = GoAway::after(async {});
        let write = async move {
            for _ in 0..2 {
                let flush = poll_fn(|context| {
                    goaway.check(context);
                    goaway.poll_write(&mut server, context)
                });
                flush.await.unwrap();
            }
        };
        let mut received = Vec::new();
        tokio::join!(write, client.read_to_end(&mut received))
            .1
            .unwrap();
        assert_eq!(received, FRAME);
    }
}
