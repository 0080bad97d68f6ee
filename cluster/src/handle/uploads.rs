//! Asks a peer to release an upload, and handles the same request from peers.

use crate::boxed;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::{Metadata, Release};
use crate::limits::REQUEST_TIMEOUT;
use crate::mutex::lock;

impl Metadata {
    /// Requests that the owner of an upload release it, so that its data need not be copied. The
    /// upload's row shows whether the owner did.
    #[boxed]
    pub async fn request_release(&self, owner: u64, upload: &str) {
        if owner == self.shared.identity.node {
            return;
        }
        let Some(peer) = self.peer_of(owner) else {
            return;
        };
        let calls = &self.shared.calls;
        let owner_there = (owner, peer);
        let limit = self.allow(REQUEST_TIMEOUT);
        let result = calls.release_upload(&owner_there, upload.to_owned(), limit);
        if let Err(status) = result.await {
            tracing::debug!(%status, upload, owner, "upload release request failed");
        }
    }

    /// Sets the handler that releases an upload when a peer requests it.
    pub fn on_release(
        &self,
        release: impl Fn(String) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        self.set_release(Some(Arc::new(release)));
    }

    /// Replaces the release handler. Shutdown clears it, because it may hold a `Metadata` that
    /// would keep the databases open.
    pub(super) fn set_release(&self, release: Option<Release>) {
        *lock(&self.shared.release) = release;
    }

    pub(crate) async fn release_here(&self, upload: String) {
        let release = { lock(&self.shared.release).clone() };
        if let Some(release) = release {
            release(upload).await;
        }
    }
}
