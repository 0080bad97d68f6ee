//! Background workers that run only on the leader.
//!
//! Leadership can move while a step runs, so two nodes may briefly run the same worker. Steps must
//! tolerate that: they are idempotent, or `apply` checks their commands again.

use std::time::Duration;

use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_storage::Backoff;
use tokio::time::timeout;

use super::polling::next_poll;
use crate::conditions::Job;
use crate::error::{Source, with_causes};

/// Delay before the first retry of a failed step. It doubles with each further failure.
const RETRY_MIN: Duration = Duration::from_millis(250);

/// A job that the leader runs in steps.
pub trait LeaderWorker: Send + 'static {
    /// Identifies the worker in logs.
    const NAME: &'static str;

    /// Longest delay before a failed step is retried.
    const RETRY_MAX: Duration = Duration::from_secs(5);

    /// Whether the status of the worker has its own condition, so that it is not reported as a job.
    const HAS_OWN_CONDITION: bool = false;

    /// Whether a step can take hours, so that its duration does not show that it hangs.
    const HAS_LONG_STEPS: bool = false;

    /// Called before the first step of each term. Another leader may have made progress since the
    /// previous step, so cached positions must be discarded here.
    fn elected(&mut self) {}

    /// Completes when a failed step should be retried before its delay has passed.
    fn woken(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Does a bounded amount of work and returns the delay before the next step. See [`next_poll`].
    fn step(&mut self) -> impl Future<Output = Result<Duration, Source>> + Send;
}

/// Runs `worker` whenever this node is the leader, until Raft stops.
pub async fn run(metadata: Metadata, worker: impl LeaderWorker) {
    let metadata = &metadata;
    let leading = || async move {
        metadata.leading().await.ok()?;
        Some(metadata.status().term)
    };
    drive(metadata.board(), leading, worker).await;
}

/// Runs the steps of `worker`, with back-off after failures. `leading` waits for leadership and
/// returns the term, or `None` when Raft has stopped.
async fn drive<W: LeaderWorker, F>(board: &Board, mut leading: impl FnMut() -> F, mut worker: W)
where
    F: Future<Output = Option<u64>>,
{
    let job = (!W::HAS_OWN_CONDITION).then(|| Job::of_leader(board, W::NAME));
    let mut last_term = None;
    let backoff = Backoff::new(RETRY_MIN, W::RETRY_MAX);
    let mut failures = 0_u32;
    while let Some(term) = leading().await {
        if last_term.replace(term) != Some(term) {
            worker.elected();
        }
        if let Some(job) = job.as_ref().filter(|_| !W::HAS_LONG_STEPS) {
            job.started();
        }
        let result = worker.step().await.map_err(|error| with_causes(&*error));
        if let Some(job) = &job {
            job.record(&result);
        }
        match result {
            Ok(delay) => {
                if std::mem::take(&mut failures) > 0 {
                    tracing::info!(worker = W::NAME, "background worker recovered");
                }
                next_poll(delay).await;
            }
            Err(error) => {
                // Log only once per outage.
                if failures == 0 {
                    tracing::warn!(
                        worker = W::NAME,
                        error,
                        "background worker failed; retrying"
                    );
                }
                let delay = backoff.delay(failures);
                failures = failures.saturating_add(1);
                // Either outcome ends the delay.
                let _ = timeout(delay, worker.woken()).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::{Arc, Mutex};

    use tokio::time::Instant;

    use super::*;

    struct Scripted {
        succeeds: std::vec::IntoIter<bool>,
        started: Instant,
        calls: Arc<Mutex<Vec<String>>>,
    }

    impl LeaderWorker for Scripted {
        const NAME: &'static str = "test";
        const RETRY_MAX: Duration = Duration::from_millis(600);

        fn elected(&mut self) {
            self.calls.lock().unwrap().push("elected".to_owned());
        }

        async fn step(&mut self) -> Result<Duration, Source> {
            let at = self.started.elapsed().as_millis();
            self.calls.lock().unwrap().push(at.to_string());
            match self.succeeds.next() {
                Some(true) => Ok(Duration::from_secs(2)),
                _ => Err("unavailable".into()),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failures_back_off_and_each_term_is_announced() {
        let calls = Arc::default();
        let worker = Scripted {
            succeeds: vec![false, false, false, true, false, true].into_iter(),
            started: Instant::now(),
            calls: Arc::clone(&calls),
        };
        let mut terms = [1, 1, 1, 1, 3, 3].into_iter();
        drive(&Board::default(), || ready(terms.next()), worker).await;
        let calls = calls.lock().unwrap();
        assert_eq!([&calls[0], &calls[5]], ["elected"; 2]);
        let times = Vec::from_iter(calls.iter().filter_map(|call| call.parse::<u64>().ok()));
        let delays = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
        let expected = [187..=314, 375..=601, 450..=601, 2000..=2001, 187..=314];
        assert_eq!(delays.len(), expected.len());
        let is_expected = expected.iter().zip(&delays).all(|(it, ms)| it.contains(ms));
        assert!(is_expected, "{delays:?}");
    }
}
