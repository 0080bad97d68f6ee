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
use crate::http::limits::{ANSWER_IDLE, STREAMS_MODEST, STREAMS_PER_CONNECTION_MAX};

/// Counters shared by a connection and its requests. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams(Rc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    open: Cell<usize>,
    // Responses with a piece that the client has not read yet.
    waiting: Cell<usize>,
    // Whether the client has read anything since the last check.
    has_moved: Cell<bool>,
    // Requests that did not get a node-wide permit.
    displaced: Cell<usize>,
}

/// A guard that counts one request until the last byte of its response is sent.
#[derive(Debug)]
pub(crate) struct Stream {
    counts: Rc<Counts>,
    is_waiting: bool,
    place: Option<OwnedSemaphorePermit>,
}

impl Streams {
    /// Counts a new request. `places` holds the permits that all connections share.
    pub(crate) fn open(&self, places: &Arc<Semaphore>) -> Stream {
        let place = Arc::clone(places).try_acquire_owned().ok();
        if place.is_none() {
            self.0.displaced.update(|displaced| displaced + 1);
        }
        self.0.open.update(|open| open + 1);
        Stream {
            counts: Rc::clone(&self.0),
            is_waiting: false,
            place,
        }
    }

    /// Returns an error if the connection has too many open requests or its client has stopped
    /// reading.
    pub(crate) fn judge(&self, stall: &mut Stall, context: &mut Context<'_>) -> io::Result<()> {
        let max = if self.0.displaced.get() > 0 {
            STREAMS_MODEST
        } else {
            STREAMS_PER_CONNECTION_MAX
        };
        if self.0.open.get() > max {
            return Err(io::Error::other("too many concurrent requests"));
        }
        if self.0.has_moved.take() || self.0.waiting.get() == 0 {
            stall.moved();
        }
        if self.0.waiting.get() == 0 {
            return Ok(());
        }
        match stall.judge(Poll::<io::Result<()>>::Pending, ANSWER_IDLE, context) {
            Poll::Ready(ended) => ended,
            Poll::Pending => Ok(()),
        }
    }
}

impl Stream {
    /// Records that a piece of the response is waiting for the client.
    pub(crate) fn give(&mut self) {
        self.take();
        self.is_waiting = true;
        self.counts.waiting.update(|waiting| waiting + 1);
    }

    /// Records that the client has read the waiting piece.
    pub(crate) fn take(&mut self) {
        if std::mem::take(&mut self.is_waiting) {
            self.counts.waiting.update(|waiting| waiting - 1);
            self.counts.has_moved.set(true);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.take();
        self.counts.open.update(|open| open - 1);
        if self.place.is_none() {
            self.counts.displaced.update(|displaced| displaced - 1);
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
        let ended = poll_fn(|context| match streams.judge(stall, context) {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error.kind()),
        });
        ended.await
    }

    #[tokio::test(start_paused = true)]
    async fn connection_whose_client_takes_nothing_ends() {
        let (streams, mut stall) = (Streams::default(), Stall::default());
        let places = &Arc::new(Semaphore::new(2));
        let mut answers = [streams.open(places), streams.open(places)];
        // No response data is waiting yet.
        let waited = timeout(3 * ANSWER_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
        // While the client reads one response, the other may wait.
        answers[0].give();
        for _ in 0..5 {
            answers[1].give();
            let waited = timeout(ANSWER_IDLE / 2, end(&streams, &mut stall)).await;
            assert!(waited.is_err());
        }
        let began = Instant::now();
        assert_eq!(end(&streams, &mut stall).await, io::ErrorKind::TimedOut);
        assert!(began.elapsed() <= ANSWER_IDLE);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_with_too_many_requests_ends() {
        let (streams, mut stall) = (Streams::default(), Stall::default());
        let places = &Arc::new(Semaphore::new(STREAMS_PER_CONNECTION_MAX + 1));
        let mut open: Vec<_> = (0..STREAMS_PER_CONNECTION_MAX)
            .map(|_| streams.open(places))
            .collect();
        let waited = timeout(ANSWER_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
        open.push(streams.open(places));
        assert_eq!(end(&streams, &mut stall).await, io::ErrorKind::Other);
        open.pop();
        let waited = timeout(ANSWER_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn greedy_connections_end_where_there_are_no_places() {
        let places = &Arc::new(Semaphore::new(STREAMS_MODEST));
        let (greedy, modest) = (Streams::default(), Streams::default());
        let mut stall = Stall::default();
        let open: Vec<_> = (0..=STREAMS_MODEST).map(|_| greedy.open(places)).collect();
        let _displaced = modest.open(places);
        assert_eq!(end(&greedy, &mut stall).await, io::ErrorKind::Other);
        let waited = timeout(ANSWER_IDLE, end(&modest, &mut stall)).await;
        assert!(waited.is_err());
        drop(open);
        assert_eq!(places.available_permits(), STREAMS_MODEST);
    }
}
