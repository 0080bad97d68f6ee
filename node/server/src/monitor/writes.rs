//! What the recent calls to the store say about it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_base::conditions::catalog::UPLOADS_REFUSED;
use roadstead_base::conditions::{Dependency, Found, THIS_NODE};
use roadstead_base::error::with_causes;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::telemetry::Metrics;
use roadstead_cluster::conditions::Board;
use roadstead_storage::{Action, Error, Observer, Outcome};
use tokio::time::Instant;

use crate::limits::REFUSAL_REPORT_TIME;

/// Notes failed writes to the store, and passes every measurement on to the metrics.
#[derive(Debug)]
pub(crate) struct Writes {
    metrics: Arc<Metrics>,
    /// The probe of the store clears it once a write succeeds.
    pub(super) has_failed: AtomicBool,
    /// When an upload last got no buffer memory.
    refused_at: Mutex<Option<Instant>>,
    uploads: Dependency,
    takeovers: Dependency,
    reads: Dependency,
}

impl Writes {
    pub(crate) fn new(board: &Board, metrics: Arc<Metrics>) -> Self {
        let remedy =
            "check the store's quota, free space, permissions and network, and read its log";
        Self {
            uploads: Dependency::new(board, "uploads to the store fail", remedy),
            takeovers: Dependency::new(board, "interrupted uploads cannot be resumed", remedy),
            reads: Dependency::new(board, "reads from the store fail", remedy),
            metrics,
            has_failed: AtomicBool::new(false),
            refused_at: Mutex::default(),
        }
    }

    /// Forgets the calls that failed in an outage, which has its own condition.
    pub(super) fn forget_failures(&self) {
        for calls in [&self.uploads, &self.takeovers, &self.reads] {
            calls.succeeded(u64::MAX);
        }
    }

    /// Reports a recent refusal. A success does not clear it, because some uploads of an overload
    /// always succeed.
    pub(super) fn check(&self, found: &mut Found) {
        if lock(&self.refused_at).is_some_and(|at| at.elapsed() < REFUSAL_REPORT_TIME) {
            let cause = "uploads recently got 503 because the upload buffers stayed full";
            found.add(&UPLOADS_REFUSED, THIS_NODE, cause);
        }
    }
}

impl Observer for Writes {
    fn observe(&self, driver: &'static str, action: Action, duration: Duration, outcome: Outcome) {
        use Action::{Checkpoint, Create, Finish, Put, Write};
        match (action, outcome) {
            (_, Outcome::Failed("no_memory")) => *lock(&self.refused_at) = Some(Instant::now()),
            // These say nothing about the store. A move expects to meet objects that it has copied.
            (_, Outcome::Failed("busy" | "already_exists")) => {}
            (Create | Write | Checkpoint | Finish | Put, Outcome::Failed(_)) => {
                self.has_failed.store(true, Ordering::Relaxed);
            }
            _ => {}
        }
        self.metrics.observe(driver, action, duration, outcome);
    }

    fn observe_result(&self, action: Action, offset: u64, error: Option<&Error>) {
        let calls = match action {
            // These may succeed without a request to the store.
            Action::Create | Action::Write | Action::Checkpoint if error.is_none() => return,
            Action::Create | Action::Write | Action::Checkpoint | Action::Finish => &self.uploads,
            Action::TakeOver => &self.takeovers,
            Action::Read | Action::ReadBody => &self.reads,
            _ => return,
        };
        match error {
            None => calls.succeeded(offset),
            Some(Error::NoSpace { source, .. }) => calls.refused(
                offset,
                format!("it is full, or its quota is reached: {source}"),
            ),
            Some(
                error @ (Error::Unavailable { .. }
                | Error::Throttled { .. }
                | Error::PermissionDenied { .. }),
            ) => calls.failed(offset, with_causes(error)),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {

    use tokio::time::advance;

    use super::*;

    #[test]
    fn an_existing_object_starts_no_probe() {
        let writes = Writes::new(&Board::default(), Arc::default());
        for (kind, has_failed) in [("already_exists", false), ("unavailable", true)] {
            writes.observe("s3", Action::Put, Duration::ZERO, Outcome::Failed(kind));
            assert_eq!(writes.has_failed.load(Ordering::Relaxed), has_failed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_upload_is_reported_for_a_while_and_is_no_store_failure() {
        let writes = Writes::new(&Board::default(), Arc::default());
        let raised = || {
            let mut found = Found::default();
            writes.check(&mut found);
            Vec::from_iter(found.0.into_iter().map(|condition| condition.name))
        };
        assert!(raised().is_empty());
        let subject = String::new();
        let refusal = Outcome::Failed(Error::NoMemory { subject }.kind());
        writes.observe("s3", Action::Write, Duration::ZERO, refusal);
        advance(REFUSAL_REPORT_TIME / 2).await;
        assert_eq!(raised(), ["uploads_refused"]);
        assert!(!writes.has_failed.load(Ordering::Relaxed));
        advance(REFUSAL_REPORT_TIME / 2).await;
        assert!(raised().is_empty());
    }
}
