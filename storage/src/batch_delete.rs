//! Deletes batches of keys with a timeout, and splits batches that one key makes fail.
//!
//! Some services fail or stall a whole request when they cannot delete one of its keys. After such
//! a request, each key gets its own request for a while, so that the other keys are still deleted.

use std::collections::HashSet;
use std::slice;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, timeout};

use crate::{BlobStore, Error, ObjectKey, Result};

/// Timeout of the first attempt to delete a key from a remote store.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// Longest timeout of a retry.
const RETRY_TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// How long keys are deleted individually after a whole batch has failed.
const SPLIT_TIME: Duration = Duration::from_secs(300);

/// Whether the keys may have been tried before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// Uses [`TIMEOUT`], so that stalled keys do not delay the keys queued behind them.
    First,
    /// The timeout doubles while retries fail, so that a slow store can finish.
    Retry,
}

/// Deletes batches and adapts to how the store handled earlier ones.
#[derive(Debug)]
pub struct BatchDeleter {
    retry_timeout: Duration,
    split_until: Instant,
}

impl Default for BatchDeleter {
    fn default() -> Self {
        Self {
            retry_timeout: TIMEOUT,
            split_until: Instant::now(),
        }
    }
}

impl BatchDeleter {
    /// Deletes `keys` and returns one result for each. A timeout is a transient error.
    pub async fn delete(
        &mut self,
        store: &dyn BlobStore,
        keys: &[ObjectKey],
        attempt: Attempt,
    ) -> Vec<Result<()>> {
        self.delete_with_finished(store, keys, &HashSet::new(), attempt)
            .await
    }

    /// Like [`Self::delete`], but uses [`BlobStore::delete_finished`] for the keys in `finished`.
    pub async fn delete_with_finished(
        &mut self,
        store: &dyn BlobStore,
        keys: &[ObjectKey],
        finished: &HashSet<ObjectKey>,
        attempt: Attempt,
    ) -> Vec<Result<()>> {
        if store.is_local() {
            // The filesystem driver detects stalled calls itself and reports each key separately.
            return store.delete(keys).await;
        }
        let limit = match attempt {
            Attempt::First => TIMEOUT,
            Attempt::Retry => self.retry_timeout,
        };
        let results = self.delete_or_split(store, keys, finished, limit).await;
        if !all_transient(&results) {
            self.reset_timeout();
        } else if attempt == Attempt::Retry {
            self.retry_timeout = (limit * 2).min(RETRY_TIMEOUT_MAX);
        }
        results
    }

    /// Resets the retry timeout to [`TIMEOUT`].
    pub fn reset_timeout(&mut self) {
        self.retry_timeout = TIMEOUT;
    }

    async fn delete_or_split(
        &mut self,
        store: &dyn BlobStore,
        keys: &[ObjectKey],
        finished: &HashSet<ObjectKey>,
        limit: Duration,
    ) -> Vec<Result<()>> {
        if keys.len() > 1 && Instant::now() >= self.split_until {
            let results = delete_within(store, keys, finished, limit).await;
            if !all_transient(&results) {
                return results;
            }
            self.split_until = Instant::now() + SPLIT_TIME;
        }
        let deletes = keys
            .iter()
            .map(|key| delete_within(store, slice::from_ref(key), finished, limit));
        join_all(deletes).await.into_iter().flatten().collect()
    }
}

async fn delete_within(
    store: &dyn BlobStore,
    keys: &[ObjectKey],
    finished: &HashSet<ObjectKey>,
    limit: Duration,
) -> Vec<Result<()>> {
    let timed_out = |key: &ObjectKey| {
        Err(Error::Unavailable {
            subject: format!("delete {key}"),
            source: format!("timed out after {} s", limit.as_secs()).into(),
        })
    };
    let results = timeout(limit, delete_by_kind(store, keys, finished)).await;
    results.unwrap_or_else(|_elapsed| keys.iter().map(timed_out).collect())
}

/// Deletes the finished keys and the others, and returns the results in the order of `keys`.
async fn delete_by_kind(
    store: &dyn BlobStore,
    keys: &[ObjectKey],
    finished: &HashSet<ObjectKey>,
) -> Vec<Result<()>> {
    let (objects, others): (Vec<_>, Vec<_>) =
        keys.iter().cloned().partition(|key| finished.contains(key));
    if objects.is_empty() {
        return store.delete(keys).await;
    }
    if others.is_empty() {
        return store.delete_finished(keys).await;
    }
    let (objects, others) = futures::join!(store.delete_finished(&objects), store.delete(&others));
    let (mut objects, mut others) = (objects.into_iter(), others.into_iter());
    let result = |key: &ObjectKey| {
        if finished.contains(key) {
            objects.next()
        } else {
            others.next()
        }
    };
    keys.iter().map_while(result).collect()
}

fn all_transient(results: &[Result<()>]) -> bool {
    results
        .iter()
        .all(|result| result.as_ref().is_err_and(Error::is_transient))
}
