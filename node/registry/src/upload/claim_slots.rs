//! Tracks the uploads that this node is claiming, so that two local requests do not take the same
//! upload from each other.
//!
//! Between nodes, the epoch in the metadata decides. This module only avoids needless copies.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex};

use roadstead_base::runtime::mutex::lock;
use roadstead_proto::UploadId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::limits::CLAIMS_MAX;

/// The set of uploads that are being claimed. Clones share the set.
#[derive(Debug, Clone)]
pub(super) struct Claims {
    // Each claim in progress, with a channel that closes when it ends.
    in_progress: Arc<Mutex<HashMap<UploadId, watch::Receiver<()>>>>,
    permits: Arc<Semaphore>,
}

/// A guard that grants the exclusive right to claim an upload on this node.
#[derive(Debug)]
pub(super) struct ClaimGuard {
    id: UploadId,
    claims: Claims,
    _permit: Option<OwnedSemaphorePermit>,
    // Dropped after the ID has been removed from the set, which wakes the waiting requests.
    _end: watch::Sender<()>,
}

impl Claims {
    /// Creates an empty set.
    pub(super) fn new() -> Self {
        Self {
            in_progress: Arc::default(),
            permits: Arc::new(Semaphore::new(CLAIMS_MAX)),
        }
    }

    /// Waits until an upload may be claimed. Returns `None` if another request has claimed it
    /// meanwhile, or has tried to.
    pub(super) async fn begin(&self, id: UploadId) -> Option<ClaimGuard> {
        // Wait before taking a permit, so that requests waiting for the same upload do not block
        // other claims.
        if let Some(mut other) = self.other(id) {
            // An error means that the sender was dropped, which is the expected signal.
            let _ = other.changed().await;
            return None;
        }
        // The semaphore is never closed, so this always yields a permit.
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
        match lock(&self.in_progress).entry(id) {
            Entry::Occupied(_) => None,
            Entry::Vacant(free) => {
                let (end, ended) = watch::channel(());
                free.insert(ended);
                Some(ClaimGuard {
                    id,
                    claims: self.clone(),
                    _permit: permit,
                    _end: end,
                })
            }
        }
    }

    fn other(&self, id: UploadId) -> Option<watch::Receiver<()>> {
        lock(&self.in_progress).get(&id).cloned()
    }
}

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        lock(&self.claims.in_progress).remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use uuid::Uuid;

    use super::*;

    fn id(number: usize) -> UploadId {
        UploadId::new(Uuid::from_u128(number as u128))
    }

    #[tokio::test]
    async fn second_claim_of_an_upload_waits_and_retries() {
        let claims = Claims::new();
        let claiming = claims.begin(id(1)).await.expect("nobody else does");
        let mut another = Box::pin(claims.begin(id(1)));
        assert!(another.as_mut().now_or_never().is_none());
        let other = claims.begin(id(2)).now_or_never().flatten();
        assert!(other.is_some(), "another upload has nothing to do with it");
        drop(claiming);
        assert!(another.await.is_none(), "it is claimed by now");
        let again = claims.begin(id(1)).now_or_never().flatten();
        assert!(again.is_some());
        drop((again, other));
        assert!(
            lock(&claims.in_progress).is_empty(),
            "nothing is left behind"
        );
    }

    #[tokio::test]
    async fn claims_beyond_the_limit_wait_for_a_permit() {
        let claims = Claims::new();
        let mut in_progress = Vec::new();
        for number in 0..CLAIMS_MAX {
            in_progress.push(claims.begin(id(number)).await.expect("there is a place"));
        }
        let mut next = Box::pin(claims.begin(id(CLAIMS_MAX)));
        assert!(next.as_mut().now_or_never().is_none());
        in_progress.pop();
        assert!(next.await.is_some());
    }
}
