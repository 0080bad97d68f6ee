//! Tells HTTP/2 clients that the server is stopping, which actix-http does not do.
//!
//! A busy client would otherwise send requests until the drain timeout. actix-http does not expose
//! its h2 connection, so the frame is written when h2 next flushes. This relies on h2 flushing only
//! between frames.

use std::pin::Pin;
use std::task::Context;

use super::batch::Batch;

/// GOAWAY with the highest stream ID and `NO_ERROR` (RFC 9113, 6.8). The client opens no further
/// streams and every request it has sent is served, so h2's own state needs no change.
const FRAME: &[u8] = &[
    0, 0, 8, 7, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0,
];

/// Inserts one GOAWAY frame into the output.
pub(super) struct GoAway {
    draining: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl GoAway {
    pub(super) fn after(draining: impl Future<Output = ()> + 'static) -> Self {
        Self {
            draining: Some(Box::pin(draining)),
        }
    }

    /// Queues the frame if draining has begun. Call it only between frames.
    pub(super) fn check(&mut self, batch: &mut Batch, context: &mut Context<'_>) {
        if self
            .draining
            .take_if(|draining| draining.as_mut().poll(context).is_ready())
            .is_some()
        {
            batch.insert(FRAME);
        }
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
        let (mut goaway, mut batch) = (GoAway::after(async {}), Batch::default());
        let write = async move {
            for _ in 0..2 {
                let flush = poll_fn(|context| {
                    goaway.check(&mut batch, context);
                    batch.poll_flush(&mut server, context)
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
