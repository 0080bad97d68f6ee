//! Shares read barriers between readers. One round serves all that arrived before it began.
//!
//! A round costs as much CPU time as about fifteen reads. If the next one began immediately, the
//! readers that it has just released would always miss it, and each round would serve only half of
//! them. After a round with concurrent readers, the next therefore waits briefly for that many.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::error::Error;
use crate::limits::READERS_WAIT;
use crate::mutex::lock;

/// The readers that are waiting for a barrier, and the outage that their attempts have observed.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    request_timeout: Duration,
    // When a round last passed.
    pub(super) passed_at: Option<Instant>,
    waiting: Vec<oneshot::Sender<Result<u64, BarrierError>>>,
    is_running: bool,
    // The number of readers at which the next round starts. Dropping the sender signals that.
    expected: Option<(usize, oneshot::Sender<()>)>,
    // The start of the current outage. `None` if the last request for a read index reached a
    // quorum.
    outage_since: Option<Instant>,
    // When the pending request for a read index was sent.
    pub(super) requested_at: Option<Instant>,
}

// A request takes at most `request_timeout`. Any time beyond that is a pause of this process,
// during which the other nodes may have had a quorum.
impl Rounds {
    pub(super) fn new(request_timeout: Duration) -> Self {
        Self {
            request_timeout,
            ..Self::default()
        }
    }

    /// Adds a reader to the next round. Also returns whether the caller must start [`run`].
    pub(super) fn join(&mut self) -> (oneshot::Receiver<Result<u64, BarrierError>>, bool) {
        let (sender, passed) = oneshot::channel();
        self.waiting.push(sender);
        let count = self.waiting.len();
        self.expected.take_if(|(expected, _)| *expected <= count);
        (passed, !std::mem::replace(&mut self.is_running, true))
    }

    /// Records a round that passed. If it had concurrent readers, returns a signal for when that
    /// many are waiting again.
    fn pass(&mut self, released: usize) -> Option<oneshot::Receiver<()>> {
        self.passed_at = Some(Instant::now());
        let readers = released + self.waiting.len();
        (readers > 1).then(|| {
            let (signal, gathered) = oneshot::channel();
            self.expected = Some((readers, signal));
            gathered
        })
    }

    pub(super) fn outage_start(&self, local_after: Duration) -> Option<Instant> {
        // A leader that lost power does not refuse the request; it never responds.
        let is_unanswered =
            |at: &Instant| (local_after..=self.request_timeout).contains(&at.elapsed());
        self.outage_since
            .or(self.requested_at.filter(is_unanswered))
    }

    pub(super) fn finish_request(&mut self, is_outage: bool) {
        let waited = self
            .requested_at
            .take()
            .map_or(Duration::ZERO, |at| at.elapsed());
        let began = Instant::now() - waited.min(self.request_timeout);
        self.outage_since = is_outage.then(|| self.outage_since.unwrap_or(began));
    }
}

/// The reason why a barrier failed. Every waiting reader receives a clone.
#[derive(Debug, Clone)]
pub(super) enum BarrierError {
    Unavailable(String),
    TimedOut(Duration),
    Stopped(String),
    Removed(u64),
}

impl From<BarrierError> for Error {
    fn from(reason: BarrierError) -> Self {
        match reason {
            BarrierError::Unavailable(reason) => Self::Unavailable(reason.into()),
            BarrierError::TimedOut(limit) => Self::TimedOut(limit),
            BarrierError::Stopped(reason) => Self::Stopped(reason.into()),
            BarrierError::Removed(node) => Self::Removed(node),
        }
    }
}

/// Runs rounds until no reader is waiting.
pub(super) async fn run<F>(rounds: &Mutex<Rounds>, round: impl Fn() -> F)
where
    F: Future<Output = Result<u64, BarrierError>>,
{
    loop {
        let waiting = {
            let mut rounds = lock(rounds);
            rounds.expected = None;
            if rounds.waiting.is_empty() {
                // Without readers there are no more attempts, so the end of the outage would go
                // unnoticed.
                (rounds.is_running, rounds.outage_since) = (false, None);
                return;
            }
            std::mem::take(&mut rounds.waiting)
        };
        let passed = round().await;
        let gathered = passed
            .as_ref()
            .ok()
            .and_then(|_| lock(rounds).pass(waiting.len()));
        for reader in waiting {
            // The reader may have timed out or been cancelled.
            let _ = reader.send(passed.clone());
        }
        if let Some(gathered) = gathered {
            let _ = timeout(READERS_WAIT, gathered).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::FutureExt;
    use futures::future::join_all;
    use tokio::time::{advance, sleep};

    use super::*;
    use crate::limits::REQUEST_TIMEOUT;

    const ROUND_TIME: Duration = Duration::from_millis(5);

    /// Returns the number of rounds that readers need for 100 reads each, and their duration.
    async fn rounds_for(readers: usize) -> (u64, Duration) {
        let (rounds, begun) = (Arc::<Mutex<Rounds>>::default(), Arc::<AtomicU64>::default());
        let reader = async |_| {
            for _ in 0..100 {
                let before = begun.load(Ordering::Relaxed);
                let (passed, is_first) = lock(&rounds).join();
                if is_first {
                    let (rounds, begun) = (Arc::clone(&rounds), Arc::clone(&begun));
                    let round = move || {
                        let number = begun.fetch_add(1, Ordering::Relaxed) + 1;
                        sleep(ROUND_TIME).map(move |()| Ok(number))
                    };
                    tokio::spawn(async move { run(&rounds, round).await });
                }
                let number = passed.await.unwrap().unwrap();
                assert!(number > before, "the round began before the read");
            }
        };
        let began = Instant::now();
        let early = join_all((0..readers / 2).map(reader));
        let late = sleep(ROUND_TIME / 2).then(|()| join_all((readers / 2..readers).map(reader)));
        tokio::join!(early, late);
        (begun.load(Ordering::Relaxed), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn readers_that_arrive_apart_come_to_share_each_round() {
        assert_eq!(rounds_for(16).await.0, 101);
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_reader_waits_for_nobody() {
        let (rounds, took) = rounds_for(1).await;
        assert_eq!(rounds, 100);
        assert!(took <= 101 * ROUND_TIME, "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_is_not_an_outage() {
        let (short, default) = (Duration::from_millis(50), Duration::from_secs(5));
        let mut rounds = Rounds {
            requested_at: Some(Instant::now()),
            ..Rounds::new(REQUEST_TIMEOUT)
        };
        advance(short).await;
        assert_eq!(rounds.outage_start(short), rounds.requested_at);

        advance(Duration::from_secs(60)).await;
        assert_eq!(rounds.outage_start(default), None);
        rounds.finish_request(true);
        assert_eq!(
            rounds.outage_start(default).unwrap().elapsed(),
            REQUEST_TIMEOUT
        );
        rounds.finish_request(false);
        assert_eq!(rounds.outage_start(short), None);
    }
}
