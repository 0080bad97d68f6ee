//! `Streams`: the requests that are open on one HTTP/2 connection.
//!
//! actix-http bounds neither their number nor how long a client may take nothing of an answer: one
//! that never opens its window would hold blobs open for ever. Here a connection that goes too far
//! is ended, with all that is on it.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::stall::Stall;
use crate::http::limits::{ANSWER_IDLE, STREAMS_MODEST, STREAMS_PER_CONNECTION_MAX};

/// What a connection and its requests know of each other. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams(Rc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    open: Cell<usize>,
    // Answers of which the client has a piece to take.
    waiting: Cell<usize>,
    // Whether a client has taken something since somebody looked.
    has_moved: Cell<bool>,
    // Those for which there was no place.
    displaced: Cell<usize>,
}

/// One request, until the last byte of its answer is out.
#[derive(Debug)]
pub(crate) struct Stream {
    counts: Rc<Counts>,
    is_waiting: bool,
    place: Option<OwnedSemaphorePermit>,
}

impl Streams {
    /// Counts another request. `places` are for those of all connections.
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

    /// Ends the connection by an error if it is to end.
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
    /// A piece of the answer is there for the client.
    pub(crate) fn give(&mut self) {
        self.take();
        self.is_waiting = true;
        self.counts.waiting.update(|waiting| waiting + 1);
    }

    /// The client has taken what was there for it.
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

    /// Waits until the connection is to end.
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
        // Nothing is there to be taken yet.
        let waited = timeout(3 * ANSWER_IDLE, end(&streams, &mut stall)).await;
        assert!(waited.is_err());
        // As long as it takes something of one answer, the other may wait.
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
