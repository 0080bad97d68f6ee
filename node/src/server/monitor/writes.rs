//! What the recent writes to the store say about it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_storage::{Action, Observer, Outcome};
use tokio::time::Instant;

use crate::base::conditions::catalog::UPLOADS_REFUSED;
use crate::base::conditions::{Found, THIS_NODE};
use crate::base::mutex::lock;
use crate::base::telemetry::Metrics;
use crate::server::limits::REFUSAL_REPORT_TIME;

/// Notes failed writes to the store, and passes every measurement on to the metrics.
#[derive(Debug)]
pub(in crate::server) struct Writes {
    metrics: Arc<Metrics>,
    /// The probe of the store clears it once a write succeeds.
    pub(super) has_failed: AtomicBool,
    /// When an upload last got no buffer memory.
    refused_at: Mutex<Option<Instant>>,
}

impl Writes {
    pub(in crate::server) fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            metrics,
            has_failed: AtomicBool::new(false),
            refused_at: Mutex::default(),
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
            (Create | Write | Checkpoint | Finish | Put, Outcome::Failed(kind))
                if kind != "busy" =>
            {
                self.has_failed.store(true, Ordering::Relaxed);
            }
            _ => {}
        }
        self.metrics.observe(driver, action, duration, outcome);
    }
}

#[cfg(test)]
mod tests {
    use roadstead_storage::Error;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refused_upload_is_reported_for_a_while_and_is_no_store_failure() {
        let writes = Writes::new(Arc::default());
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
