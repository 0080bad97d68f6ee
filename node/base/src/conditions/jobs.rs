//! Notices background jobs that keep failing or hang.

use std::fmt::Display;
use std::time::Duration;

use roadstead_cluster::conditions::{Board, JobState};
use roadstead_cluster::milliseconds;
use roadstead_crash::bound;
use tokio::time::Instant;

use super::catalog::JOB_STUCK;
use super::limits::{JOB_FAILURE_MS, JOB_STEP_MAX};
use super::{Found, THIS_NODE, raise};
use crate::format::duration;

/// A background job, which reports the result of each attempt.
#[derive(Debug, Clone)]
pub struct Job {
    board: Board,
    name: &'static str,
    is_leader_only: bool,
}

impl Job {
    /// A job that every node runs for itself.
    pub fn of_node(board: &Board, name: &'static str) -> Self {
        Self {
            board: board.clone(),
            name,
            is_leader_only: false,
        }
    }

    /// A job whose failures end with the leadership.
    pub fn of_leader(board: &Board, name: &'static str) -> Self {
        Self {
            is_leader_only: true,
            ..Self::of_node(board, name)
        }
    }

    fn update(&self, change: impl FnOnce(&mut JobState)) {
        let mut facts = self.board.facts();
        let state = facts.jobs.entry(self.name).or_default();
        state.is_leader_only = self.is_leader_only;
        change(state);
    }

    /// Starts an attempt that does a bounded amount of work.
    pub(crate) fn started(&self) {
        self.update(|state| state.running_since = Some(Instant::now()));
    }

    /// Records that the job has advanced, or has nothing to do.
    pub fn succeeded(&self) {
        self.board.facts().jobs.remove(self.name);
    }

    /// `error` must not contain secrets.
    pub fn failed(&self, error: impl Display) {
        self.update(|state| {
            let since = state.failure.take().map(|(since, _)| since);
            state.failure = Some((since.unwrap_or_else(Instant::now), error.to_string()));
            state.running_since = None;
        });
    }

    pub fn record<T>(&self, result: &Result<T, impl Display>) {
        match result {
            Ok(_) => self.succeeded(),
            Err(error) => self.failed(error),
        }
    }
}

fn problem(state: &JobState) -> Option<String> {
    let tolerated = Duration::from_millis(bound("ROADSTEAD_JOB_FAILURE_MS", JOB_FAILURE_MS));
    let time = |since: Instant| duration(milliseconds(since.elapsed()));
    match (&state.failure, state.running_since) {
        (Some((since, error)), _) if since.elapsed() >= tolerated => {
            Some(format!("has not succeeded for {}: {error}", time(*since)))
        }
        (_, Some(since)) if since.elapsed() >= JOB_STEP_MAX => {
            Some(format!("has not finished a step in {}", time(since)))
        }
        _ => None,
    }
}

/// Raises a condition for each job that is stuck, and clears those of the others.
pub fn raise_stuck_jobs(board: &Board, is_leader: bool) {
    let mut found = Found::default();
    let mut facts = board.facts();
    facts.jobs.retain(|_, job| is_leader || !job.is_leader_only);
    for (&name, state) in &facts.jobs {
        if let Some(problem) = problem(state) {
            let cause = format!("the job `{name}` {problem}");
            found.add(&JOB_STUCK, THIS_NODE, cause).key = name.to_owned();
        }
    }
    drop(facts);
    raise(board, "jobs", found);
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_job_is_stuck_when_it_keeps_failing_or_hangs() {
        let board = Board::default();
        let failing = Job::of_node(&board, "failing");
        let problem_of = |name: &str| problem(&board.facts().jobs[name]);
        Job::of_node(&board, "hanging").started();
        failing.failed("first");
        advance(Duration::from_secs(59)).await;
        failing.failed("last");
        assert_eq!((problem_of("failing"), problem_of("hanging")), (None, None));
        advance(Duration::from_secs(1)).await;
        assert_eq!(
            problem_of("failing").unwrap(),
            "has not succeeded for 1 minute: last"
        );
        advance(JOB_STEP_MAX).await;
        assert_eq!(
            problem_of("hanging").unwrap(),
            "has not finished a step in 16 minutes"
        );
    }
}
