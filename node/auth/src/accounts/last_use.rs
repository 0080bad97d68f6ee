//! Records the use of robot accounts and personal tokens, without delaying the request.

use std::sync::Arc;
use std::time::Instant;

use roadstead_base::runtime::task::spawn;
use roadstead_cluster::{Metadata, milliseconds, unix_ms};
use roadstead_proto::rpc::metadata::RecordUse;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::record_use::Owner;
use tokio::sync::Semaphore;

use crate::authenticator::cache::Cache;
use crate::limits::{LAST_USE_PRECISION, LAST_USE_RETRY_DELAY, LAST_USES_PENDING_MAX};

#[derive(Clone)]
pub(crate) struct Recorder {
    metadata: Metadata,
    /// When this node last proposed a record, by credential ID.
    attempts: Arc<Cache<String, Instant>>,
    pending: Arc<Semaphore>,
}

impl Recorder {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self {
            metadata,
            attempts: Arc::default(),
            pending: Arc::new(Semaphore::new(LAST_USES_PENDING_MAX)),
        }
    }

    /// Records a use unless the stored time is recent. After a failure, a later use tries again.
    pub(crate) fn record(&self, stored_ms: u64, id: &str, owner: impl FnOnce() -> Owner) {
        if unix_ms().saturating_sub(stored_ms) < milliseconds(LAST_USE_PRECISION) {
            return;
        }
        let mut attempts = self.attempts.lock();
        if attempts
            .get(id)
            .is_some_and(|at| at.elapsed() < LAST_USE_RETRY_DELAY)
        {
            return;
        }
        let Ok(permit) = Arc::clone(&self.pending).try_acquire_owned() else {
            return;
        };
        attempts.put(id.to_owned(), Instant::now());
        let action = Action::RecordUse(RecordUse {
            owner: Some(owner()),
            credential_id: id.to_owned(),
        });
        let (
            Self {
                metadata, attempts, ..
            },
            id,
        ) = (self.clone(), id.to_owned());
        spawn(async move {
            if let Err(error) = metadata.propose(action).await {
                tracing::debug!(%error, "failed to record the use of a credential");
            } else if metadata.read(|_| Ok(())).await.is_ok() {
                // A rotation resets the stored time, and the next use must then be recorded.
                attempts.lock().pop(&id);
            }
            drop(permit);
        });
    }
}
