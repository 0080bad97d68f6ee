//! The ways in which work on an upload ends without a commit: cancellation, release to another
//! owner, and store failures.

use roadstead_base::error::RegistryError;
use roadstead_base::integrity::divergence;
use roadstead_cluster::boxed;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{CancelUpload, ReleaseUpload};
use tokio::time::timeout;

use super::{Upload, UploadError};
use crate::limits::CANCEL_WAIT;

impl Upload {
    /// Handles a failed write to the store.
    ///
    /// If the store is full, unacknowledged data is freed immediately: either the upload is
    /// truncated to its acknowledged offset and can continue, or all of its data is deleted.
    /// Otherwise cleanup is left to GC so that the client does not wait for it, and the next owner
    /// continues under a new key, because a remote store may still complete a write that it
    /// reported as failed.
    pub(super) async fn handle_write_error(
        &mut self,
        error: roadstead_storage::Error,
    ) -> UploadError {
        use roadstead_storage::Error as E;
        if matches!(error, E::NotFound { .. }) {
            return self.store_failed(error).await;
        }
        let is_acknowledged = self.acknowledged.checkpoint.is_some() && self.former_key.is_none();
        let is_full = matches!(error, E::NoSpace { .. });
        // If no buffer memory was available, nothing was sent.
        let is_settled = if is_full {
            self.tools.store.is_local()
        } else {
            matches!(error, E::NoMemory { .. })
        };
        let error = RegistryError::store(error);
        if is_settled && is_acknowledged {
            // Drop the failed writer, so that `rewind` does not request a checkpoint from it.
            drop(self.writer.take());
            if self.rewind().await.is_ok() {
                return UploadError::usable(error);
            }
        } else if is_full && !is_acknowledged {
            self.discard_data().await;
        }
        UploadError::broken(error)
    }

    /// Deletes the written data immediately, unless the store is slow. GC deletes it again before
    /// it removes the key's record.
    async fn discard_data(&mut self) {
        drop(self.writer.take());
        // A cancel request waits for this, so stay below the time that it would wait for a busy
        // upload.
        if timeout(CANCEL_WAIT / 2, self.delete_written())
            .await
            .is_err()
        {
            tracing::debug!(upload = %self.id, "deferring deletion of upload data");
        }
    }

    /// Deletes the upload's object, unless another cluster uses the store. That cluster may have
    /// committed the upload as a blob, from a backup or copy of the metadata.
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

    /// Gives up an unfinished upload after an error. Releases it if it is still usable, so that a
    /// retry needs no copy.
    pub(super) async fn release_after_error(self, failure: UploadError) -> RegistryError {
        let id = self.id;
        if failure.is_usable
            && let Err(error) = self.release().await
        {
            tracing::debug!(%error, upload = %id, "cannot release upload; resuming will copy it");
        }
        failure.error
    }

    /// Cancels the upload and deletes its data, which no client can ever read (end-14).
    #[boxed(?Send)]
    pub async fn cancel(mut self) -> Result<(), RegistryError> {
        let cancel = CancelUpload {
            upload: self.id.to_string(),
            epoch: self.epoch,
        };
        self.tools
            .propose(self.id, Action::CancelUpload(cancel))
            .await?;
        self.discard_data().await;
        Ok(())
    }

    /// Releases the upload at its acknowledged offset, so that the next owner continues without
    /// copying.
    pub(crate) async fn release(mut self) -> Result<(), RegistryError> {
        let Some(acknowledged) = self.acknowledged.checkpoint.take() else {
            // There is nothing durable to hand over.
            return Ok(());
        };
        // After this checkpoint, the writer has no writes in flight.
        let newest = match self.writer.take() {
            Some(mut writer) => Some(writer.checkpoint().await.map_err(RegistryError::store)?),
            None => None,
        };
        // At the same offset, the newer checkpoint may still record more than the acknowledged one,
        // such as which resources are used up.
        let newest = newest.filter(|newest| newest.offset() == self.acknowledged.offset);
        let checkpoint = match (newest, &self.former_key) {
            (Some(newest), _) => newest,
            (None, None) => acknowledged,
            // Nothing under this key was acknowledged, so the next owner takes over the former key.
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
