//! Fences a node when the object store shows that its metadata is out of date.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::Metadata;
use crate::error::Error;

#[derive(Debug, Default)]
pub(super) struct Fence {
    is_superseded: AtomicBool,
    /// Why the node must exit.
    outdated: watch::Sender<Option<String>>,
}

impl Fence {
    /// Completes after [`Metadata::halt`].
    pub(super) fn halted(&self) -> impl Future<Output = Error> + Send + use<> {
        let mut updates = self.outdated.subscribe();
        async move {
            let reason = updates.wait_for(Option::is_some).await;
            match reason.ok().and_then(|reason| reason.clone()) {
                Some(reason) => Error::Outdated(reason),
                None => std::future::pending().await,
            }
        }
    }
}

impl Metadata {
    /// Records whether a later incarnation owns the store, and returns whether that is a change.
    /// A superseded node confirms no read and proposes nothing that it would acknowledge. It still
    /// reports its status and can be backed up.
    pub fn set_superseded(&self, is_superseded: bool) -> bool {
        let flag = &self.shared.fence.is_superseded;
        flag.swap(is_superseded, Ordering::AcqRel) != is_superseded
    }

    /// Checks that no later incarnation is known to own the store.
    ///
    /// # Errors
    /// [`Error::Superseded`].
    pub fn check_owner(&self) -> Result<(), Error> {
        if self.shared.fence.is_superseded.load(Ordering::Acquire) {
            return Err(Error::Superseded);
        }
        Ok(())
    }

    /// Makes [`Self::failed`] complete with [`Error::Outdated`], which stops the node.
    pub fn halt(&self, reason: String) {
        self.shared.fence.outdated.send_replace(Some(reason));
    }
}
