//! Rewinds an upload to its acknowledged offset, and moves it to a new key.
//!
//! A key is never written twice. If it may hold data from an earlier attempt, or the store cannot
//! append to it, the upload claims a new key, which is recorded before it is written. Until a
//! checkpoint or the commit on the new key is applied, the row keeps the former key and checkpoint,
//! so a crash in between loses nothing that was acknowledged.

use roadstead_base::error::RegistryError;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state;
use roadstead_storage::Checkpoint;

use super::claim::{cancel_lost, claim_of, claimed_row, parse_key};
use super::{Upload, UploadError};

impl Upload {
    /// Discards the data that was not acknowledged.
    pub(super) async fn rewind(&mut self) -> Result<(), UploadError> {
        let Some(checkpoint) = self.acknowledged.checkpoint.clone() else {
            return self.start_over().await;
        };
        if let Some(mut writer) = self.writer.take() {
            // Wait for writes in flight, so that none arrives late and overwrites later data.
            self.checked(writer.checkpoint().await).await?;
        }
        if self.former_key.is_some() {
            self.take_over(&checkpoint).await?;
        } else {
            let resumed = self.tools.store.resume(&self.object_key, &checkpoint).await;
            self.writer = Some(self.checked(resumed).await?);
        }
        self.hasher = Hasher::restore(&self.acknowledged.hash_state);
        self.offset = self.acknowledged.offset;
        Ok(())
    }

    /// Restarts at offset zero under a new key, for an upload with no acknowledged data.
    async fn start_over(&mut self) -> Result<(), UploadError> {
        drop(self.writer.take());
        self.claim_fresh_key().await?;
        self.hasher = Some(Hasher::new(self.algorithm));
        self.offset = 0;
        Ok(())
    }

    /// Continues under a new key from the end of a sealed writer, whose object is complete and
    /// cannot be appended to.
    ///
    /// The row must name the key that holds the data before the data is moved. Data left by an
    /// interrupted body was never recorded, so the row may still name the key of an earlier
    /// attempt.
    pub(super) async fn continue_after_seal(&mut self) -> Result<(), UploadError> {
        if self.offset != self.acknowledged.offset {
            self.checkpoint().await?;
        }
        let Some(mut writer) = self.writer.take() else {
            return Err(UploadError::broken(RegistryError::internal(
                "cannot move an upload without a writer",
            )));
        };
        // This returns the checkpoint that sealed the writer, at no cost.
        let checkpoint = self.checked(writer.checkpoint().await).await?;
        drop(writer);
        self.take_over(&checkpoint).await
    }

    /// Moves the data before `checkpoint` from the key that holds it to a new key.
    async fn take_over(&mut self, checkpoint: &Checkpoint) -> Result<(), UploadError> {
        let former = self.former_key.as_ref().unwrap_or(&self.object_key).clone();
        let row = self.claim_fresh_key().await?;
        if row.former_key != former.as_str() {
            let reason = format!(
                "cannot move upload {}: it does not own key {former}",
                self.id
            );
            return Err(UploadError::broken(RegistryError::internal(reason)));
        }
        let store = &self.tools.store;
        let taken = store.take_over(&former, checkpoint, &self.object_key).await;
        let taken = self.checked(taken).await?;
        if self.writer.insert(taken).is_copied() {
            self.require_read_back();
        }
        self.former_key = Some(former);
        Ok(())
    }

    /// Claims a key that was never used, like every claim of an upload that was not released.
    async fn claim_fresh_key(&mut self) -> Result<state::Upload, UploadError> {
        let claim = claim_of(&self.tools, self.id, self.epoch);
        let claimed = self
            .tools
            .propose(self.id, Action::ClaimUpload(claim))
            .await;
        let row =
            claimed_row(claimed.map_err(UploadError::broken)?).map_err(UploadError::broken)?;
        self.object_key = parse_key(&row.object_key).map_err(UploadError::broken)?;
        self.epoch = row.epoch;
        Ok(row)
    }

    /// Ends the session. Also cancels the upload if the store has lost its data, as after an abort.
    pub(super) async fn store_failed(&self, error: roadstead_storage::Error) -> UploadError {
        UploadError::broken(match error {
            roadstead_storage::Error::NotFound { .. } => {
                Box::pin(cancel_lost(&self.tools, self.id, self.epoch, &error)).await
            }
            error => RegistryError::store(error),
        })
    }

    async fn checked<T>(&self, result: roadstead_storage::Result<T>) -> Result<T, UploadError> {
        match result {
            Ok(value) => Ok(value),
            Err(error) => Err(self.store_failed(error).await),
        }
    }
}
