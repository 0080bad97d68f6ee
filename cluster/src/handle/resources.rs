//! This node's snapshot of the replicated resources, and what a restore withholds.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;

use super::Metadata;
use crate::error::Error;
use crate::metadata::accounts::resources;
use crate::metadata::accounts::resources::Snapshot;
use crate::metadata::recovery::carry;
use crate::metadata::recovery::review::Withheld;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read};
use crate::mutex::lock;

#[derive(Debug, Default)]
pub(super) struct Current {
    snapshot: ArcSwap<Snapshot>,
    /// Lets one reader update the snapshot for all.
    updating: Mutex<()>,
    /// Only a restore writes a review, and it does so before any node has the state. A review
    /// therefore never changes, and never appears in a state that was seen without one.
    withheld: OnceLock<Arc<Withheld>>,
    is_reviewed: AtomicBool,
}

impl Metadata {
    /// Returns what the pending review of a restore withholds. Without one, this reads no row.
    ///
    /// # Errors
    /// [`Error::Fault`] if the state is unreadable.
    pub fn withheld(&self) -> Result<Option<Arc<Withheld>>, Error> {
        let current = &self.shared.resources;
        if current.is_reviewed.load(Ordering::Relaxed) {
            return Ok(None);
        }
        self.read_local(|view| {
            let found = match current.withheld.get() {
                Some(known) => view.has(&keys::restore::review())?.then_some(known),
                None => Withheld::of(&carry::review(view)?.items)
                    .map(|parsed| current.withheld.get_or_init(|| Arc::new(parsed))),
            };
            // A node that is joining has no state yet.
            if found.is_none() && read::settings(view)?.is_some() {
                current.is_reviewed.store(true, Ordering::Relaxed);
            }
            Ok(found.cloned())
        })
    }

    /// Returns the resources in this node's state. They are current if the caller has passed a read
    /// barrier. Unless they have changed, this costs one point read.
    ///
    /// # Errors
    /// [`Error::Fault`] if the state is unreadable.
    pub fn resources(&self) -> Result<Arc<Snapshot>, Error> {
        let Current {
            snapshot, updating, ..
        } = &self.shared.resources;
        let known = snapshot.load_full();
        if self.read_rows(|view| resources::revision(view))? == known.revision()
            && self.withheld()?.is_some() == known.withheld().is_some()
        {
            return Ok(known);
        }
        let _updating = lock(updating);
        let updated = self.read_local(|view| snapshot.load().updated(view))?;
        let updated = Arc::new(updated.withholding(self.withheld()?));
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
}
