//! How the work on an upload ends before it is a blob: it is cancelled, let go of for another
//! owner, or the store does not take it.

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{CancelUpload, ReleaseUpload};
use tokio::time::timeout;

use super::{Failure, Upload};
use crate::error::RegistryError;
use crate::integrity::divergence;
use crate::registry::limits::CANCEL_WAIT;

impl Upload {
    /// Ends the work on bytes that the store did not take. Where it is full, what was not
    /// acknowledged makes room at once: it is cut off what was, and the upload can go on with that,
    /// or all of it is deleted. Otherwise that waits for the collector, and not the client, and
    /// whoever goes on begins under a fresh key: a service elsewhere may still come to what it has
    /// refused.
    pub(super) async fn lost(&mut self, error: roadstead_storage::Error) -> Failure {
        use roadstead_storage::Error as E;
        let is_acknowledged = self.acknowledged.checkpoint.is_some() && self.former_key.is_none();
        let is_full = matches!(error, E::NoSpace { .. });
        // Without memory nothing was sent.
        let is_settled = if is_full {
            self.tools.store.is_local()
        } else {
            matches!(error, E::NoMemory { .. })
        };
        let error = RegistryError::store(error);
        if is_settled && is_acknowledged {
            // A writer that has failed is not asked where it is.
            drop(self.writer.take());
            if self.rewind().await.is_ok() {
                return Failure::usable(error);
            }
        } else if is_full && !is_acknowledged {
            self.make_room().await;
        }
        Failure::broken(error)
    }

    /// Deletes at once what was written, unless the store takes long. The collector does so again
    /// before it forgets the key.
    async fn make_room(&mut self) {
        drop(self.writer.take());
        // Whoever cancels an upload waits for it, and not for longer than for a busy one.
        if timeout(CANCEL_WAIT / 2, self.delete_written())
            .await
            .is_err()
        {
            tracing::debug!(upload = %self.id, "deferring deletion of upload data");
        }
    }

    /// Not where others use the store: from a backup or a copy that knows the upload, they may have
    /// made a blob of it.
    async fn delete_written(&self) {
        if let Err(error) = divergence::allow_delete(&self.tools.guard).await {
            tracing::debug!(%error, upload = %self.id, "deferring deletion of upload data");
            return;
        }
        let keys = std::slice::from_ref(&self.object_key);
        for deleted in self.tools.store.delete(keys).await {
            if let Err(error) = deleted {
                tracing::debug!(%error, upload = %self.id, "deferring deletion of upload data");
            }
        }
    }

    /// Leaves an upload that was not finished to whoever tries again, without a copy if it can go
    /// on.
    pub(super) async fn let_go(self, failure: Failure) -> RegistryError {
        let id = self.id;
        if failure.is_usable
            && let Err(error) = self.release().await
        {
            tracing::debug!(%error, upload = %id, "cannot release upload; resuming will copy it");
        }
        failure.error
    }

    /// end-14: forgets the upload, and removes its bytes, which nobody could ever read.
    pub async fn cancel(mut self) -> Result<(), RegistryError> {
        let cancel = CancelUpload {
            upload: self.id.to_string(),
            epoch: self.epoch,
        };
        self.tools
            .propose(self.id, Action::CancelUpload(cancel))
            .await?;
        self.make_room().await;
        Ok(())
    }

    /// Lets go at what was acknowledged, so that the next owner goes on without copying.
    pub async fn release(mut self) -> Result<(), RegistryError> {
        let Some(acknowledged) = self.acknowledged.checkpoint.take() else {
            // There is nothing durable to hand over.
            return Ok(());
        };
        // After this nothing of the writer is under way any more.
        let newest = match self.writer.take() {
            Some(mut writer) => Some(writer.checkpoint().await.map_err(RegistryError::store)?),
            None => None,
        };
        // It may know more than the acknowledged one of the same offset, such as what is used up.
        let newest = newest.filter(|newest| newest.offset() == self.acknowledged.offset);
        let checkpoint = match (newest, &self.former_key) {
            (Some(newest), _) => newest,
            (None, None) => acknowledged,
            // Nothing under this key was acknowledged: the next owner takes over the former.
            (None, Some(_)) => return Ok(()),
        };
        let release = ReleaseUpload {
            upload: self.id.to_string(),
            epoch: self.epoch,
            offset: self.acknowledged.offset,
            hash_state: self.acknowledged.hash_state.into(),
            checkpoint: checkpoint.encode().into(),
        };
        self.tools
            .propose(self.id, Action::ReleaseUpload(release))
            .await
            .map(drop)
    }
}
