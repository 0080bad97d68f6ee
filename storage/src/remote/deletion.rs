//! Deletes objects. MinIO can refuse to delete an unreadable one until it has been overwritten.

use bytes::Bytes;
use tokio::time::sleep;

use super::{DeleteScope, Reads};
use crate::error::{Error, Result};
use crate::limits::UNDELETABLE_AFTER;
use crate::path::ObjectKey;

pub(super) async fn delete(
    reads: &Reads,
    keys: Vec<ObjectKey>,
    scope: DeleteScope,
) -> Vec<Result<()>> {
    let deleting = reads.backend.delete(keys.clone(), scope);
    if scope == DeleteScope::Unfinished {
        return deleting.await;
    }
    // A batch reports each refusal immediately, but a single delete is retried until its caller's timeout.
    let overtaking = async {
        let [key] = keys.as_slice() else { return None };
        sleep(UNDELETABLE_AFTER).await;
        delete_unreadable(reads, key, scope).await
    };
    let mut results = tokio::select! {
        results = deleting => results,
        Some(result) = overtaking => return vec![result],
    };
    for (key, result) in keys.iter().zip(&mut results) {
        if matches!(
            result,
            Err(Error::Unavailable { .. } | Error::Throttled { .. })
        ) {
            match delete_unreadable(reads, key, scope).await {
                Some(repeated) => *result = repeated,
                // In an outage, each further key would only add its timeouts.
                None => break,
            }
        }
    }
    results
}

/// Returns `None` unless the object is unreadable and can be overwritten.
async fn delete_unreadable(
    reads: &Reads,
    key: &ObjectKey,
    scope: DeleteScope,
) -> Option<Result<()>> {
    reads.check(key.as_str(), None).await.err()?;
    reads.backend.put(key.as_str(), Bytes::new()).await.ok()?;
    reads.backend.delete(vec![key.clone()], scope).await.pop()
}
