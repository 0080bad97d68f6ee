//! Notices background jobs that keep failing or hang.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Mutex;
use std::time::Duration;

use roadstead_cluster::milliseconds;
use roadstead_crash::bound;
use tokio::time::Instant;

use super::catalog::JOB_STUCK;
use super::limits::{JOB_FAILURE_MS, JOB_STEP_MAX};
use super::{Found, THIS_NODE, lock, raise};
use crate::base::format::age;

static JOBS: Mutex<BTreeMap<Job, State>> = Mutex::new(BTreeMap::new());

/// A background job, which reports the result of each attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Job {
    /// Every node runs it for itself.
    Node(&'static str),
    /// Only the leader runs it, so its failures end with the leadership.
    Leader(&'static str),
}

#[derive(Debug, Default)]
struct State {
    /// The first failure since the last success, and the latest error.
    failure: Option<(Instant, String)>,
    running_since: Option<Instant>,
}

impl Job {
    /// Starts an attempt that does a bounded amount of work.
    pub(crate) fn started(self) {
        lock(&JOBS).entry(self).or_default().running_since = Some(Instant::now());
    }

    /// Records that the job has advanced, or has nothing to do.
    pub(crate) fn succeeded(self) {
        lock(&JOBS).remove(&self);
    }

    /// `error` must not contain secrets.
    pub(crate) fn failed(self, error: impl Display) {
        lock(&JOBS).entry(self).or_default().fail(error.to_string());
    }

    pub(crate) fn record<T>(self, result: &Result<T, impl Display>) {
        match result {
            Ok(_) => self.succeeded(),
            Err(error) => self.failed(error),
        }
    }
}

impl State {
    fn fail(&mut self, error: String) {
        let since = self
            .failure
            .take()
            .map_or_else(Instant::now, |(since, _)| since);
        (self.failure, self.running_since) = (Some((since, error)), None);
    }

    fn problem(&self) -> Option<String> {
        let tolerated = Duration::from_millis(bound("ROADSTEAD_JOB_FAILURE_MS", JOB_FAILURE_MS));
        let time = |since: Instant| age(milliseconds(since.elapsed()));
        match (&self.failure, self.running_since) {
            (Some((since, error)), _) if since.elapsed() >= tolerated => {
                Some(format!("has not succeeded for {}: {error}", time(*since)))
            }
            (_, Some(since)) if since.elapsed() >= JOB_STEP_MAX => {
                Some(format!("has not finished a step in {}", time(since)))
            }
            _ => None,
        }
    }
}

/// Raises a condition for each job that is stuck, and clears those of the others.
pub(crate) fn raise_stuck_jobs(is_leader: bool) {
    let (mut jobs, mut found) = (lock(&JOBS), Found::default());
    jobs.retain(|job, _| is_leader || matches!(job, Job::Node(_)));
    for (&(Job::Node(name) | Job::Leader(name)), state) in jobs.iter() {
        if let Some(problem) = state.problem() {
            found
                .add(&JOB_STUCK, THIS_NODE, format!("the job `{name}` {problem}"))
                .key = name.to_owned();
        }
    }
    raise("jobs", found);
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_job_is_stuck_when_it_keeps_failing_or_hangs() {
        let mut failing = State::default();
        let hanging = State {
            failure: None,
            running_since: Some(Instant::now()),
        };
        failing.fail("first".to_owned());
        advance(Duration::from_secs(59)).await;
        failing.fail("last".to_owned());
        assert_eq!((failing.problem(), hanging.problem()), (None, None));
        advance(Duration::from_secs(1)).await;
        assert_eq!(failing.problem().unwrap(), "has not succeeded for 1m: last");
        advance(JOB_STEP_MAX).await;
        assert_eq!(hanging.problem().unwrap(), "has not finished a step in 16m");
    }
}
