//! Claims an upload that this node has no session for, at its acknowledged offset.
//!
//! `apply` decides by the epoch which claim succeeds. If the former owner released the upload,
//! writing continues under the same key. Otherwise the data is copied to a new key that has never
//! been written.

use roadstead_base::error::RegistryError;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{CancelUpload, ClaimUpload};
use roadstead_proto::rpc::state;
use roadstead_proto::{RepositoryName, UploadId};
use roadstead_storage::{BlobWriter, Checkpoint, ObjectKey};
use uuid::Uuid;

use super::{Acknowledged, Tools, Upload};

impl Upload {
    /// Claims the upload that `row` describes.
    ///
    /// # Errors
    /// Returns [`RegistryError::UploadMoving`] if another node claimed it first.
    pub(crate) async fn claim(
        tools: &Tools,
        id: UploadId,
        repository: &RepositoryName,
        row: &state::Upload,
    ) -> Result<Self, RegistryError> {
        let claim = claim_of(tools, id, row.epoch);
        let row = claimed_row(tools.propose(id, Action::ClaimUpload(claim)).await?)?;
        let object_key = parse_key(&row.object_key)?;
        let checkpoint = decode_checkpoint(&row)?;
        let former_key = match &checkpoint {
            Some(_) if !row.former_key.is_empty() => Some(parse_key(&row.former_key)?),
            _ => None,
        };
        let writer = match &checkpoint {
            Some(checkpoint) => {
                let former_key = former_key.as_ref();
                match open_writer(tools, &object_key, checkpoint, former_key).await {
                    Err(error) if is_lost(&error) => {
                        return Err(cancel_lost(tools, id, row.epoch, &error).await);
                    }
                    opened => Some(opened.map_err(RegistryError::store)?),
                }
            }
            None => None,
        };
        let is_taken_over = former_key.is_some();
        let algorithm = row.algorithm.parse().unwrap_or_default();
        let hasher = if row.offset == 0 {
            Some(Hasher::new(algorithm))
        } else {
            Hasher::restore(&row.hash_state)
        };
        let hash_state = row.hash_state.to_vec();
        let mut upload = Self {
            tools: tools.clone(),
            id,
            repository: repository.clone(),
            object_key,
            former_key,
            epoch: row.epoch,
            algorithm,
            writer,
            hasher,
            is_copied: false,
            offset: row.offset,
            acknowledged: Acknowledged {
                offset: row.offset,
                hash_state,
                checkpoint,
            },
            _open: tools.metrics.upload_opened(),
        };
        if is_taken_over {
            upload.require_read_back();
            // The checkpoint refers to the former key, so record one for the new key.
            upload.checkpoint().await.map_err(|failure| failure.error)?;
        }
        Ok(upload)
    }
}

/// Opens a writer that continues from the checkpoint, which is under the former key if there is
/// one.
async fn open_writer(
    tools: &Tools,
    object_key: &ObjectKey,
    checkpoint: &Checkpoint,
    former_key: Option<&ObjectKey>,
) -> roadstead_storage::Result<Box<dyn BlobWriter>> {
    match former_key {
        None => tools.store.resume(object_key, checkpoint).await,
        Some(former) => tools.store.take_over(former, checkpoint, object_key).await,
    }
}

/// Returns whether the error means that the acknowledged data was removed from the store.
fn is_lost(error: &roadstead_storage::Error) -> bool {
    use roadstead_storage::Error as E;
    matches!(
        error,
        E::NotFound { .. } | E::AlreadyExists { .. } | E::InvalidCheckpoint { .. }
    )
}

/// Cancels an upload whose data is lost, so that its client starts a new one. Does not cancel it if
/// the store fails the marker check or another node has claimed the upload since.
pub(super) async fn cancel_lost(
    tools: &Tools,
    id: UploadId,
    epoch: u64,
    error: &roadstead_storage::Error,
) -> RegistryError {
    if let Err(alarm) = tools.guard.recheck().await {
        return alarm.into();
    }
    let upload = id.to_string();
    let cancel = Action::CancelUpload(CancelUpload { upload, epoch });
    match tools.propose(id, cancel).await {
        Ok(_) | Err(RegistryError::UploadUnknown(_)) => {
            tracing::error!(%error, upload = %id, "upload data lost; cancelling the upload");
            RegistryError::UploadUnknown(id.to_string())
        }
        Err(error) => error,
    }
}

/// Builds a claim by this node, with a new object key.
pub(super) fn claim_of(tools: &Tools, id: UploadId, epoch_seen: u64) -> ClaimUpload {
    ClaimUpload {
        upload: id.to_string(),
        epoch_seen,
        owner: Some(tools.owner()),
        fresh_key: ObjectKey::for_upload(Uuid::new_v4()).to_string(),
    }
}

pub(super) fn claimed_row(outcome: Outcome) -> Result<state::Upload, RegistryError> {
    match outcome {
        Outcome::Claimed(claimed) => Ok(claimed.upload.unwrap_or_default()),
        _ => Err(RegistryError::internal(
            "unexpected response to an upload claim",
        )),
    }
}

pub(super) fn parse_key(text: &str) -> Result<ObjectKey, RegistryError> {
    text.parse()
        .map_err(|error: roadstead_storage::Error| RegistryError::Internal(error.into()))
}

fn decode_checkpoint(row: &state::Upload) -> Result<Option<Checkpoint>, RegistryError> {
    if row.checkpoint.is_empty() {
        return Ok(None);
    }
    let decoded = Checkpoint::decode(&row.checkpoint);
    decoded
        .map(Some)
        .map_err(|error| RegistryError::Internal(error.into()))
}
