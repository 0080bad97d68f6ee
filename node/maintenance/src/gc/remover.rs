//! Removes keys from the object store. Every delete of the deleter and the sweeper goes through
//! here, and therefore through the archive flush and the ownership check.

use std::collections::HashSet;

use roadstead_base::conditions::Job;
use roadstead_base::error::with_causes;
use roadstead_base::integrity::divergence;
use roadstead_storage::batch_delete::{Attempt, BatchDeleter};
use roadstead_storage::{Error as StoreError, ObjectKey};
use tokio::time::Instant;

use super::CollectionError;
use super::limits::REPEAT_INTERVAL;
use super::worker::Tools;
use super::worker::throttle::Step;

/// The data to remove under a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// The object and any unfinished write.
    Everything,
    /// Only an unfinished write. An object under the same key is kept.
    Unfinished,
}

/// The result of removing one key from the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalResult {
    Removed,
    Refused,
    /// The store did not respond, so the key may or may not exist.
    Unknown,
}

/// Sends one worker's deletes to the store, and adapts to how earlier ones failed.
#[derive(Debug, Default)]
pub(super) struct Remover {
    batches: BatchDeleter,
    // When failed deletes were last logged.
    last_warning: Option<Instant>,
}

impl Remover {
    /// Removes unreferenced keys from the store, after checking that this cluster is still the
    /// store's only owner. `_step` proves that the throttle allowed the work. The store need
    /// not search the keys in `finished` for unfinished writes.
    pub(super) async fn remove(
        &mut self,
        tools: &Tools,
        _step: &Step,
        keys: impl Iterator<Item = &str>,
        finished: &HashSet<ObjectKey>,
        removal: Removal,
        attempt: Attempt,
    ) -> Result<Vec<RemovalResult>, CollectionError> {
        let keys: Vec<Option<ObjectKey>> = keys.map(|key| key.parse().ok()).collect();
        let valid: Vec<ObjectKey> = keys.iter().flatten().cloned().collect();
        // The archived state must not refer to deleted objects. On a full store, however, deleting
        // is the only way to make space for the archive.
        match tools.metadata.archived().await {
            Ok(()) | Err(roadstead_cluster::Error::Unarchived { full: Some(_), .. }) => {}
            Err(error) => return Err(error.into()),
        }
        divergence::allow_delete(&tools.guard).await?;
        let responses = match removal {
            Removal::Everything => {
                let store = tools.store.as_ref();
                let batches = &mut self.batches;
                batches
                    .delete_with_finished(store, &valid, finished, attempt)
                    .await
            }
            Removal::Unfinished => tools.store.discard_unfinished(&valid).await,
        };
        let mut responses = responses.into_iter();
        let (mut results, mut refused) = (Vec::with_capacity(keys.len()), None);
        for key in keys {
            // An invalid key was not sent to the store. Its record stays for an operator to
            // investigate.
            let result = key.and_then(|_key| responses.next());
            results.push(match &result {
                Some(Ok(())) => RemovalResult::Removed,
                Some(result) if is_transient(result) => RemovalResult::Unknown,
                _ => RemovalResult::Refused,
            });
            refused = refused.or(result.and_then(Result::err));
        }
        if !valid.is_empty() {
            let result = refused.as_ref().map_or(Ok(()), |it| Err(with_causes(it)));
            Job::of_leader(tools.metadata.board(), "object deletion").record(&result);
        }
        if let Some(error) = refused
            && self.should_warn()
        {
            let count = results
                .iter()
                .filter(|result| **result != RemovalResult::Removed)
                .count();
            let error = with_causes(&error);
            tracing::warn!(error, count, "failed to delete objects; will retry");
        }
        Ok(results)
    }

    /// Restores the initial retry timeout, and lets the next failure be logged.
    pub(super) fn reset(&mut self) {
        self.batches.reset_timeout();
        self.last_warning = None;
    }

    /// Returns whether failed deletes should be logged now, which is at most once per interval.
    fn should_warn(&mut self) -> bool {
        let now = Instant::now();
        let is_due = |last_warning: Instant| now.duration_since(last_warning) >= REPEAT_INTERVAL;
        let is_due = self.last_warning.is_none_or(is_due);
        if is_due {
            self.last_warning = Some(now);
        }
        is_due
    }
}

fn is_transient(result: &Result<(), StoreError>) -> bool {
    result.as_ref().is_err_and(StoreError::is_transient)
}
