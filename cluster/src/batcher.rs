//! Groups the requests that arrive while an earlier batch is in flight.
//!
//! A request to an idle batcher is sent immediately. Under load, the fixed cost of a log append or
//! a peer call is shared. A slow batch delays the next by at most [`BATCH_WAIT`].

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::limits::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, BATCH_WAIT};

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
        let mut queue = self.queue();
        queue.waiting.push_back((request, bytes, reply));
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
            let responses = send(requests);
            let mut batch = Box::pin(async move {
                for (reply, response) in replies.into_iter().zip(responses.await) {
                    let _ = reply.send(response);
                }
            });
            if timeout(BATCH_WAIT, &mut batch).await.is_err() {
                self.runtime.spawn(batch);
            }
        }
    }

    fn next_batch(&self) -> Option<(Vec<Q>, Vec<oneshot::Sender<R>>)> {
        let mut queue = self.queue();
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

    fn queue(&self) -> MutexGuard<'_, Queue<Q, R>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{pending, try_join_all};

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

    #[tokio::test]
    async fn a_missing_response_is_an_error() {
        let batcher = Batcher::<u8, u8>::new(Handle::current());
        assert!(batcher.submit(1, 1, async |_| Vec::new()).await.is_err());
    }
}
