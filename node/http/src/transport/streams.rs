//! Tracks the open requests of an HTTP/2 connection.
//!
//! actix-http limits neither their number nor how long a client can leave a response unread, so a
//! client that never opens its window would keep blobs open forever. A connection that exceeds
//! either limit is closed with all of its streams.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::stall::Stall;
use crate::limits::{RESPONSE_IDLE, STREAMS_GUARANTEED, STREAMS_PER_CONNECTION_MAX};

/// Counters shared by a connection and its requests. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams(Rc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    open: Cell<usize>,
    // Responses with a piece that the client has not read yet.
    waiting: Cell<usize>,
    // Whether the client has read anything since the last check.
    has_progress: Cell<bool>,
    // Requests that did not get a node-wide permit.
    without_permit: Cell<usize>,
}

/// A guard that counts one request until the last byte of its response is sent.
#[derive(Debug)]
pub(crate) struct Stream {
    counts: Rc<Counts>,
    is_waiting: bool,
    permit: Option<OwnedSemaphorePermit>,
}

impl Streams {
    /// Counts a new request. `permits` holds the permits that all connections share.
    pub(crate) fn open(&self, permits: &Arc<Semaphore>) -> Stream {
        let permit = Arc::clone(permits).try_acquire_owned().ok();
        if permit.is_none() {
            self.0
                .without_permit
                .update(|without_permit| without_permit + 1);
        }
        self.0.open.update(|open| open + 1);
        Stream {
            counts: Rc::clone(&self.0),
            is_waiting: false,
            permit,
        }
    }

    /// Returns an error if the connection has too many open requests or its client has stopped
    /// reading.
    pub(crate) fn check(&self, stall: &mut Stall, context: &mut Context<'_>) -> io::Result<()> {
        let max = if self.0.without_permit.get() > 0 {
            STREAMS_GUARANTEED
        } else {
            STREAMS_PER_CONNECTION_MAX
        };
        if self.0.open.get() > max {
            return Err(io::Error::other("too many concurrent requests"));
        }
        if self.0.has_progress.take() || self.0.waiting.get() == 0 {
            stall.reset();
        }
        if self.0.waiting.get() == 0 {
            return Ok(());
        }
        match stall.check(Poll::<io::Result<()>>::Pending, RESPONSE_IDLE, context) {
            Poll::Ready(ended) => ended,
            Poll::Pending => Ok(()),
        }
    }
}

impl Stream {
    /// Records that a piece of the response is waiting for the client.
    pub(crate) fn mark_waiting(&mut self) {
        self.mark_read();
        self.is_waiting = true;
        self.counts.waiting.update(|waiting| waiting + 1);
    }

    /// Records that the client has read the waiting piece.
    pub(crate) fn mark_read(&mut self) {
        if std::mem::take(&mut self.is_waiting) {
            self.counts.waiting.update(|waiting| waiting - 1);
            self.counts.has_progress.set(true);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.mark_read();
        self.counts.open.update(|open| open - 1);
        if self.permit.is_none() {
            self.counts
                .without_permit
                .update(|without_permit| without_permit - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::{Instant, timeout};

    use super::*;

    /// Waits until a limit closes the connection.
    async fn end(streams: &Streams, stall: &mut Stall) -> io::ErrorKind {
        let ended = poll_fn(|context| match streams.check(stall, context) {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error.kind()),
        });
        ended.await
    }

    #[tokio::test(start_paused = true)]
    async fn closes_a_connection_whose_client_stops_reading() {
        let (streams, mut stall) = (Streams::default(), Stall::default());
        let permits = &Arc::new(Semaphore::new(2));
        let mut responses = [streams.open(permits), streams.open(permits)];
        // No response data is waiting yet.
        let waited = timeout(3 * RESPONSE_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
        // While the client reads one response, the other may wait.
        responses[0].mark_waiting();
        for _ in 0..5 {
            responses[1].mark_waiting();
            let waited = timeout(RESPONSE_IDLE / 2, end(&streams, &mut stall)).await;
            assert!(waited.is_err());
        }
        let began = Instant::now();
        assert_eq!(end(&streams, &mut stall).await, io::ErrorKind::TimedOut);
        assert!(began.elapsed() <= RESPONSE_IDLE);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_with_too_many_requests_ends() {
        let (streams, mut stall) = (Streams::default(), Stall::default());
        let permits = &Arc::new(Semaphore::new(STREAMS_PER_CONNECTION_MAX + 1));
        let mut open: Vec<_> = (0..STREAMS_PER_CONNECTION_MAX)
            .map(|_| streams.open(permits))
            .collect();
        let waited = timeout(RESPONSE_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
        open.push(streams.open(permits));
        assert_eq!(end(&streams, &mut stall).await, io::ErrorKind::Other);
        open.pop();
        let waited = timeout(RESPONSE_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn closes_only_greedy_connections_when_permits_run_out() {
        let permits = &Arc::new(Semaphore::new(STREAMS_GUARANTEED));
        let (greedy, modest) = (Streams::default(), Streams::default());
        let mut stall = Stall::default();
        let open: Vec<_> = (0..=STREAMS_GUARANTEED)
            .map(|_| greedy.open(permits))
            .collect();
        let _displaced = modest.open(permits);
        assert_eq!(end(&greedy, &mut stall).await, io::ErrorKind::Other);
        let waited = timeout(RESPONSE_IDLE, end(&modest, &mut stall)).await;
        assert!(waited.is_err());
        drop(open);
        assert_eq!(permits.available_permits(), STREAMS_GUARANTEED);
    }
}
