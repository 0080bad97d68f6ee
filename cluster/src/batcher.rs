//! Groups the requests that arrive while an earlier batch is in flight.
//!
//! A request to an idle batcher is sent immediately. Under load, the fixed cost of a log append or
//! a peer call is shared. A slow batch delays the next by at most [`BATCH_WAIT`].
//!
//! If the next batch began immediately, the writers that were just released would always miss it.
//! After a batch with several concurrent writers, the next therefore waits briefly for most of them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::limits::{
    BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, BATCH_WAIT, WRITERS_WAIT_MAX, WRITERS_WAIT_MIN,
};
use crate::mutex::lock;

/// Batches requests of type `Q` that have responses of type `R`. Clones share the queue.
#[derive(Debug)]
pub(crate) struct Batcher<Q, R> {
    queue: Arc<Mutex<Queue<Q, R>>>,
    runtime: Handle,
}

#[derive(Debug)]
struct Queue<Q, R> {
    waiting: VecDeque<(Q, usize, oneshot::Sender<R>)>,
    is_draining: bool,
    /// The number of requests at which the next batch starts. Dropping the sender signals that.
    expected: Option<(usize, oneshot::Sender<()>)>,
}

impl<Q, R> Queue<Q, R> {
    /// Returns a signal for when seven eighths of the current writers are waiting, unless they
    /// already are. Two writers never wait for each other.
    fn expect_writers(&mut self, released: usize) -> Option<oneshot::Receiver<()>> {
        let expected = ((released + self.waiting.len()) * 7 / 8).min(BATCH_ENTRIES_MAX);
        (expected > self.waiting.len().max(1)).then(|| {
            let (signal, gathered) = oneshot::channel();
            self.expected = Some((expected, signal));
            gathered
        })
    }
}

fn respond<R>(replies: Vec<oneshot::Sender<R>>, responses: Vec<R>) {
    for (reply, response) in replies.into_iter().zip(responses) {
        // The caller may have timed out.
        let _ = reply.send(response);
    }
}

impl<Q, R> Clone for Batcher<Q, R> {
    fn clone(&self) -> Self {
        Self {
            queue: Arc::clone(&self.queue),
            runtime: self.runtime.clone(),
        }
    }
}

impl<Q: Send + 'static, R: Send + 'static> Batcher<Q, R> {
    pub(crate) fn new(runtime: Handle) -> Self {
        let queue = Arc::new(Mutex::new(Queue {
            waiting: VecDeque::new(),
            is_draining: false,
            expected: None,
        }));
        Self { queue, runtime }
    }

    /// Queues a request of `bytes` bytes. It is sent even if the receiver is dropped.
    ///
    /// `send` returns the responses in order; a request without one closes its receiver. All
    /// callers must pass an equivalent `send`, because a batch uses only one of them.
    pub(crate) fn submit<F>(
        &self,
        request: Q,
        bytes: usize,
        send: impl Fn(Vec<Q>) -> F + Send + 'static,
    ) -> oneshot::Receiver<R>
    where
        F: Future<Output = Vec<R>> + Send + 'static,
    {
        let (reply, response) = oneshot::channel();
        let mut queue = lock(&self.queue);
        queue.waiting.push_back((request, bytes, reply));
        let count = queue.waiting.len();
        queue.expected.take_if(|(expected, _)| *expected <= count);
        if !std::mem::replace(&mut queue.is_draining, true) {
            drop(queue);
            self.runtime.spawn(self.clone().drain(send));
        }
        response
    }

    async fn drain<F>(self, send: impl Fn(Vec<Q>) -> F)
    where
        F: Future<Output = Vec<R>> + Send + 'static,
    {
        while let Some((requests, replies)) = self.next_batch() {
            let began = Instant::now();
            let mut batch = Box::pin(send(requests));
            let Ok(responses) = timeout(BATCH_WAIT, &mut batch).await else {
                self.runtime
                    .spawn(batch.map(|responses| respond(replies, responses)));
                continue;
            };
            let gathered = lock(&self.queue).expect_writers(replies.len());
            respond(replies, responses);
            // Waiting must cost less than the batch that it saves.
            let limit = (began.elapsed() / 2).min(WRITERS_WAIT_MAX);
            if let Some(gathered) = gathered.filter(|_| limit >= WRITERS_WAIT_MIN) {
                let _ = timeout(limit, gathered).await;
            }
        }
    }

    fn next_batch(&self) -> Option<(Vec<Q>, Vec<oneshot::Sender<R>>)> {
        let mut queue = lock(&self.queue);
        let (mut requests, mut replies, mut total) = (Vec::new(), Vec::new(), 0);
        while requests.len() < BATCH_ENTRIES_MAX
            && total < BATCH_BYTES_MAX
            && let Some((request, bytes, reply)) = queue.waiting.pop_front()
        {
            total += bytes;
            requests.push(request);
            replies.push(reply);
        }
        queue.is_draining = !requests.is_empty();
        queue.is_draining.then_some((requests, replies))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use futures::future::{join_all, pending, try_join_all};
    use tokio::time::sleep;

    use super::*;

    /// Responds with each request and the size of its batch. Request 0 hangs.
    async fn echo(batch: Vec<usize>) -> Vec<(usize, usize)> {
        if batch.contains(&0) {
            pending::<()>().await;
        }
        batch.iter().map(|it| (*it, batch.len())).collect()
    }

    #[tokio::test]
    async fn batches_are_bounded_and_each_caller_gets_its_own_response() {
        let batcher = Batcher::new(Handle::current());
        let large = (1..=3).map(|request| batcher.submit(request, BATCH_BYTES_MAX / 2, echo));
        assert_eq!(try_join_all(large).await.unwrap(), [(1, 2), (2, 2), (3, 1)]);

        let count = BATCH_ENTRIES_MAX + 1;
        let many = (1..=count).map(|request| batcher.submit(request, 1, echo));
        let responses = try_join_all(many).await.unwrap();
        assert_eq!(responses[0], (1, BATCH_ENTRIES_MAX));
        assert_eq!(responses[count - 1], (count, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hanging_batch_does_not_block_the_next() {
        let batcher = Batcher::new(Handle::current());
        let mut hanging = batcher.submit(0, BATCH_BYTES_MAX, echo);
        assert_eq!(batcher.submit(1, 1, echo).await.unwrap(), (1, 1));
        assert_eq!(hanging.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }

    const COMMIT_TIME: Duration = Duration::from_millis(8);
    const CLIENT_TIME: Duration = Duration::from_millis(1);

    /// Returns the number of batches and their duration, for writers that start one after another
    /// and send these numbers of requests.
    async fn batches_for(requests: &[u32]) -> (u32, Duration) {
        let batcher = Batcher::new(Handle::current());
        let batches = Arc::<AtomicU32>::default();
        let writer = async |(number, count): (u32, &u32)| {
            sleep(CLIENT_TIME * (number % 4)).await;
            for _ in 0..*count {
                let batches = Arc::clone(&batches);
                let send = move |requests: Vec<()>| {
                    batches.fetch_add(1, Ordering::Relaxed);
                    sleep(COMMIT_TIME).map(|()| requests)
                };
                batcher.submit((), 1, send).await.unwrap();
                sleep(CLIENT_TIME).await;
            }
        };
        let began = Instant::now();
        join_all((0..).zip(requests).map(writer)).await;
        (batches.load(Ordering::Relaxed), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn writers_that_arrive_apart_come_to_share_each_batch() {
        assert_eq!(batches_for(&[100; 16]).await.0, 101);
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_waits_only_briefly_for_those_that_have_left() {
        let (batches, alone) = batches_for(&[100]).await;
        assert_eq!(batches, 100);
        assert!(alone <= 100 * (COMMIT_TIME + CLIENT_TIME) + CLIENT_TIME);
        let (_, after_others) = batches_for(&[100, 1, 1, 1, 1, 1, 1, 1]).await;
        assert!(after_others <= alone + 2 * COMMIT_TIME, "{after_others:?}");
    }

    #[tokio::test]
    async fn a_missing_response_is_an_error() {
        let batcher = Batcher::<u8, u8>::new(Handle::current());
        assert!(batcher.submit(1, 1, async |_| Vec::new()).await.is_err());
    }
}
