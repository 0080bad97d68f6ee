//! This node's snapshot of the replicated resources.

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;

use super::Metadata;
use super::group::until;
use crate::error::Error;
use crate::metadata::resources::{self, Snapshot};
use crate::mutex::lock;

#[derive(Debug, Default)]
pub(super) struct Current {
    snapshot: ArcSwap<Snapshot>,
    /// Lets one reader update the snapshot for all.
    updating: Mutex<()>,
}

impl Metadata {
    /// Returns the resources in this node's state. They are current if the caller has passed a read
    /// barrier. Unless they have changed, this costs one point read.
    ///
    /// # Errors
    /// [`Error::Fault`] if the state is unreadable.
    pub fn resources(&self) -> Result<Arc<Snapshot>, Error> {
        let Current { snapshot, updating } = &self.shared.resources;
        let known = snapshot.load_full();
        if self.read_rows(|view| resources::revision(view))? == known.revision() {
            return Ok(known);
        }
        let _updating = lock(updating);
        let updated = Arc::new(self.read_local(|view| snapshot.load().updated(view))?);
        snapshot.store(Arc::clone(&updated));
        Ok(updated)
    }

    /// Completes once this node has applied another entry. It never completes after Raft has stopped.
    pub fn next_applied(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut applied = self.raft.watch_apply_progress();
        let before = applied.get();
        async move {
            if applied.wait_until(|it| *it != before).await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Waits until this node's resources have another revision than `revision`.
    ///
    /// # Errors
    /// As [`Self::resources`], or [`Error::Stopped`] once Raft has stopped.
    pub async fn resources_after(&self, revision: u64) -> Result<Arc<Snapshot>, Error> {
        let changed = until(self.raft.data_metrics(), |_| {
            let current = self.read_rows(|view| resources::revision(view));
            (!current.is_ok_and(|it| it == revision)).then_some(())
        });
        changed.await?;
        self.resources()
    }
}
