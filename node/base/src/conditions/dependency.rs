//! Judges an outside service by its real calls. A probe would show only that it answers.

use std::fmt::Display;
use std::sync::Mutex;
use std::time::Duration;

use roadstead_cluster::conditions::Board;
use roadstead_crash::bound;
use tokio::time::Instant;

use super::catalog::DEPENDENCY_FAILING;
use super::limits::{DEPENDENCY_FAILURES, DEPENDENCY_QUIET_MS};
use super::{Found, THIS_NODE, raise, raise_for};
use crate::runtime::mutex::lock;

/// One use of an outside service. Report no failure that is the client's fault, and no secret.
///
/// Each call has a `demand`, such as the size of an upload. A success proves nothing about calls that
/// demand more: a small object may fit into a quota that refuses every layer.
#[derive(Debug)]
pub struct Dependency {
    board: Board,
    /// Says what fails, and what follows from that.
    summary: String,
    remedy: String,
    quiet: Duration,
    failures: Mutex<Option<Failures>>,
}

#[derive(Debug)]
struct Failures {
    count: u32,
    least_demand: u64,
    last_at: Instant,
}

impl Dependency {
    pub fn new(board: &Board, summary: impl Into<String>, remedy: impl Into<String>) -> Self {
        let quiet_ms = bound("ROADSTEAD_DEPENDENCY_QUIET_MS", DEPENDENCY_QUIET_MS);
        Self {
            board: board.clone(),
            summary: summary.into(),
            remedy: remedy.into(),
            quiet: Duration::from_millis(quiet_ms),
            failures: Mutex::default(),
        }
    }

    /// Keeps the condition raised between calls that are this far apart.
    pub fn called_every(mut self, interval: Duration) -> Self {
        self.quiet += interval;
        self
    }

    pub fn succeeded(&self, demand: u64) {
        let mut failures = lock(&self.failures);
        let ended = failures.take_if(|failures| demand >= failures.least_demand);
        if ended.is_some_and(|ended| ended.count >= DEPENDENCY_FAILURES) {
            raise(&self.board, &self.summary, Found::default());
        }
    }

    /// Records a failure that may pass by itself.
    pub fn failed(&self, demand: u64, error: impl Display) {
        self.count(1, demand, &error);
    }

    /// Records a refusal that will be repeated until someone acts.
    pub fn refused(&self, demand: u64, error: impl Display) {
        self.count(DEPENDENCY_FAILURES, demand, &error);
    }

    fn count(&self, weight: u32, demand: u64, error: &dyn Display) {
        let mut failures = lock(&self.failures);
        let mut next = Failures {
            count: weight,
            least_demand: demand,
            last_at: Instant::now(),
        };
        if let Some(earlier) = failures.take()
            && earlier.last_at.elapsed() < self.quiet
        {
            next.count = earlier.count.saturating_add(weight);
            next.least_demand = earlier.least_demand.min(demand);
        }
        if failures.insert(next).count >= DEPENDENCY_FAILURES {
            let mut found = Found::default();
            let cause = format!("{}: {error}", self.summary);
            let condition = found.add(&DEPENDENCY_FAILING, THIS_NODE, cause);
            condition.key.clone_from(&self.summary);
            let minutes = self.quiet.as_secs().div_ceil(60);
            condition.remedy = format!(
                "{}; this warning ends when real use succeeds on that node, or {minutes} min after the last failure",
                self.remedy
            );
            raise_for(&self.board, &self.summary, found, self.quiet);
        }
    }
}

/// Settings that were changed or removed no longer fail.
impl Drop for Dependency {
    fn drop(&mut self) {
        self.succeeded(u64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::conditions::expire;

    #[tokio::test(start_paused = true)]
    async fn failures_last_until_an_equal_call_succeeds_or_all_is_quiet() {
        let board = Board::default();
        let is_raised = || {
            expire(&board);
            board.facts().raised.values().flatten().count() == 1
        };
        let store = Dependency::new(&board, "uploads fail", "");
        for _ in 0..DEPENDENCY_FAILURES {
            assert!(!is_raised());
            store.failed(100, "reset");
            store.succeeded(99);
        }
        assert!(is_raised());
        store.succeeded(100);
        assert!(!is_raised());

        store.refused(100, "quota");
        assert!(is_raised());
        advance(store.quiet).await;
        store.failed(100, "reset");
        assert!(!is_raised());
        store.refused(100, "quota");
        drop(store);
        assert!(!is_raised());
    }
}
