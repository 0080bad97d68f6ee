//! `Upload` is the state of one blob upload on the node that owns it.
//!
//! Data is written to the object store and hashed as it arrives. An offset is *acknowledged* once
//! it may be reported to a client: the bytes before it are then durable in the store, and the
//! metadata records their location. Data beyond that offset may be lost or discarded.
//!
//! Ownership of an upload is decided in `apply`, and the session actor serializes its requests.

use roadstead_cluster::boxed;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roadstead_base::error::RegistryError;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::telemetry::Metrics;
use roadstead_base::telemetry::metrics::UploadOpen;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{CommandError, Metadata, read};
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{BeginUpload, CancelUpload, CheckpointUpload, CommitUpload};
use roadstead_proto::rpc::state;
use roadstead_proto::{Algorithm, Digest, RepositoryName, UploadId};
use roadstead_storage::{BlobStore, BlobWriter, Checkpoint, ObjectKey};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

pub use self::sessions::Uploads;
use crate::limits::{UPLOAD_CHECK_INTERVAL, UPLOAD_WAIT_INTERVAL};

mod claim;
mod claim_slots;
mod open_sessions;
mod readback;
mod release;
mod relocation;
pub mod room;
mod session;
mod sessions;

/// A piece of a request body. If the channel closes without `End`, the body was interrupted.
#[derive(Debug)]
pub enum Piece {
    /// The next bytes of the body.
    Data(Bytes),
    /// The body is complete.
    End,
}

/// The chunk that a request carries.
#[derive(Debug)]
pub struct Chunk {
    /// The start offset, if the request specifies one (`Content-Range`).
    pub start: Option<u64>,
    /// The length, if the request specifies one.
    pub length: Option<u64>,
    /// The content of the chunk.
    pub body: mpsc::Receiver<Piece>,
}

/// The dependencies of an upload.
#[derive(Debug, Clone)]
pub struct Tools {
    /// The metadata that records uploads.
    pub metadata: Metadata,
    /// The store that receives the data.
    pub store: Arc<dyn BlobStore>,
    /// The guard that checks whether the store still belongs to the cluster.
    pub guard: StoreGuard,
    /// The free space monitor.
    pub space: Space,
    /// The metrics that count uploads and their bytes.
    pub metrics: Arc<Metrics>,
}

/// An upload that this node owns.
#[derive(Debug)]
pub struct Upload {
    tools: Tools,
    id: UploadId,
    repository: RepositoryName,
    object_key: ObjectKey,
    // The row's former key, if the acknowledged checkpoint is stored there and not under
    // `object_key`.
    former_key: Option<ObjectKey>,
    epoch: u64,
    // The hash algorithm applied to incoming data.
    algorithm: Algorithm,
    // `None` before the first byte.
    writer: Option<Box<dyn BlobWriter>>,
    // `None` if the saved hash state could not be restored. The digest is then computed from the
    // object.
    hasher: Option<Hasher>,
    // Whether the store has copied bytes, so that the finished object must be read back.
    is_copied: bool,
    // The number of bytes received. Invariant: at least `acknowledged.offset`.
    offset: u64,
    acknowledged: Acknowledged,
    // Counts the upload as open in the metrics until it is dropped.
    _open: UploadOpen,
}

/// The latest state that may have been reported to a client.
#[derive(Debug, Clone, Default)]
struct Acknowledged {
    offset: u64,
    hash_state: Vec<u8>,
    checkpoint: Option<Checkpoint>,
}

/// An upload error, and whether the upload can continue after it.
#[derive(Debug)]
pub struct UploadError {
    /// The error to return to the client.
    pub(crate) error: RegistryError,
    /// Whether the `Upload` is still usable. If not, it must be dropped, and the next request
    /// claims the upload at its acknowledged offset.
    pub(crate) is_usable: bool,
}

impl UploadError {
    fn usable(error: RegistryError) -> Self {
        Self {
            error,
            is_usable: true,
        }
    }

    fn broken(error: RegistryError) -> Self {
        Self {
            error,
            is_usable: false,
        }
    }
}

fn command_error(id: UploadId, error: CommandError) -> RegistryError {
    match error.reason() {
        Some(Reason::UploadUnknown) => RegistryError::UploadUnknown(id.to_string()),
        _ => error.into(),
    }
}

impl Tools {
    fn owner(&self) -> state::Owner {
        state::Owner {
            node: self.metadata.identity().node,
            boot: self.metadata.boot(),
        }
    }

    async fn propose(&self, id: UploadId, action: Action) -> Result<Outcome, RegistryError> {
        let executed = self.metadata.execute(action).await;
        executed.map_err(|error| command_error(id, error))
    }

    /// Reads the metadata row of an upload.
    pub(crate) async fn row(&self, id: UploadId) -> Result<state::Upload, RegistryError> {
        let upload = id.to_string();
        let row = self.metadata.read(|view| read::upload(view, &upload)).await;
        let row = row.map_err(RegistryError::metadata)?;
        row.ok_or(RegistryError::UploadUnknown(upload))
    }

    /// Returns whether an upload exists and this node owns it. Only a negative answer is confirmed
    /// with the leader, because `apply` refuses the commands of a former owner anyway.
    async fn owns(&self, id: UploadId) -> Result<bool, RegistryError> {
        let (upload, owner) = (id.to_string(), Some(self.owner()));
        let query = |view: &dyn View| {
            let row = read::upload(view, &upload)?;
            Ok(row.is_some_and(|row| row.owner == owner))
        };
        let is_owned = match self.metadata.read_rows(query) {
            Ok(false) => self.metadata.read(query).await,
            local => local,
        };
        is_owned.map_err(RegistryError::metadata)
    }

    /// Cancels an upload regardless of its owner. GC deletes its data.
    pub(crate) async fn cancel(&self, id: UploadId) -> Result<(), RegistryError> {
        let epoch = self.row(id).await?.epoch;
        let upload = id.to_string();
        self.propose(id, Action::CancelUpload(CancelUpload { upload, epoch }))
            .await
            .map(drop)
    }

    /// Handles a retried commit (end-6) for an upload that no longer exists. Succeeds if the same
    /// commit was applied before and the blob is not damaged.
    pub(crate) async fn repeat_commit(
        &self,
        id: UploadId,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        let (upload, text) = (id.to_string(), digest.to_string());
        let name = repository.to_string();
        let query = |view: &dyn View| {
            let blob = read::blob(view, &name, &text)?;
            let is_damaged = blob.is_some_and(|found| found.blob.damaged);
            Ok((read::is_committed(view, &upload, &text)?, is_damaged))
        };
        let found = self.metadata.read(query).await;
        let (is_remembered, is_damaged) = found.map_err(RegistryError::metadata)?;
        if !is_remembered {
            return Err(RegistryError::UploadUnknown(upload));
        }
        if is_damaged {
            // Report the blob as unknown, so that the client repairs it by pushing it again.
            return Err(RegistryError::BlobUnknown(digest.clone()));
        }
        let commit = CommitUpload {
            upload: id.to_string(),
            epoch: 0,
            digest: digest.to_string(),
            size: 0,
            repository: repository.to_string(),
        };
        match self.metadata.execute(Action::CommitUpload(commit)).await {
            Ok(()) => Ok(()),
            Err(error) if error.reason() == Some(Reason::BlobUnknown) => {
                Err(RegistryError::BlobUnknown(digest.clone()))
            }
            Err(error) => Err(command_error(id, error)),
        }
    }
}

impl Upload {
    /// Records a new upload (end-4). Nothing is written to the store yet.
    #[boxed]
    pub async fn begin(
        tools: &Tools,
        repository: &RepositoryName,
        algorithm: Algorithm,
    ) -> Result<Self, RegistryError> {
        let id = UploadId::new(Uuid::new_v4());
        let object_key = ObjectKey::for_upload(Uuid::new_v4());
        let begin = BeginUpload {
            upload: id.to_string(),
            repository: repository.to_string(),
            object_key: object_key.to_string(),
            algorithm: algorithm.name().to_owned(),
            owner: Some(tools.owner()),
        };
        tools.propose(id, Action::BeginUpload(begin)).await?;
        let hasher = Hasher::new(algorithm);
        Ok(Self {
            tools: tools.clone(),
            id,
            repository: repository.clone(),
            object_key,
            former_key: None,
            epoch: 1,
            algorithm,
            writer: None,
            acknowledged: Acknowledged {
                hash_state: hasher.save(),
                ..Acknowledged::default()
            },
            hasher: Some(hasher),
            is_copied: false,
            offset: 0,
            _open: tools.metrics.upload_opened(),
        })
    }

    /// Returns the upload ID.
    pub fn id(&self) -> UploadId {
        self.id
    }

    /// Returns the repository in which the upload was started.
    pub(crate) fn repository(&self) -> &RepositoryName {
        &self.repository
    }

    /// Appends the data of a chunk. If the body is interrupted, the bytes received so far are kept.
    #[boxed(?Send)]
    pub async fn append(&mut self, chunk: Chunk) -> Result<(), UploadError> {
        let Chunk {
            start,
            length,
            mut body,
        } = chunk;
        self.seek(start).await?;
        let (begin, mut last_check) = (self.offset, Instant::now());
        let mut waited = Duration::ZERO;
        loop {
            match self.receive(&mut body, &mut waited).await? {
                Some(Piece::Data(data)) => self.write(data).await?,
                Some(Piece::End) => break,
                None => return Err(self.interrupt(RegistryError::BodyBroken).await),
            }
            if last_check.elapsed() >= UPLOAD_CHECK_INTERVAL {
                last_check = Instant::now();
                self.check_owned().await?;
            }
        }
        let actual = self.offset - begin;
        match length {
            Some(expected) if expected != actual => {
                self.rewind().await?;
                Err(UploadError::usable(RegistryError::SizeMismatch {
                    expected,
                    actual,
                }))
            }
            _ => {
                // Clients that send several chunks specify their ranges.
                if start.is_none() && begin == 0 {
                    self.expect_finish();
                }
                Ok(())
            }
        }
    }

    /// Waits for the next piece of a body. `waited` sums these waits, and the writer is told of
    /// each full interval, so that a slow or stalled client cannot keep the store's buffers.
    async fn receive(
        &mut self,
        body: &mut mpsc::Receiver<Piece>,
        waited: &mut Duration,
    ) -> Result<Option<Piece>, UploadError> {
        loop {
            if *waited >= UPLOAD_WAIT_INTERVAL {
                *waited = Duration::ZERO;
                if let Some(writer) = &mut self.writer
                    && let Err(error) = writer.yield_memory().await
                {
                    return Err(Box::pin(self.fail_body(error)).await);
                }
            }
            let began = Instant::now();
            let piece = timeout(UPLOAD_WAIT_INTERVAL - *waited, body.recv()).await;
            *waited += began.elapsed();
            if let Ok(piece) = piece {
                return Ok(piece);
            }
        }
    }

    /// Handles an error of the writer while a body is being received.
    async fn fail_body(&mut self, error: roadstead_storage::Error) -> UploadError {
        match error {
            roadstead_storage::Error::NoMemory { .. } => {
                self.interrupt(RegistryError::store(error)).await
            }
            _ => self.handle_write_error(error).await,
        }
    }

    /// Lets the store seal the upload.
    fn expect_finish(&mut self) {
        if let Some(writer) = &mut self.writer {
            writer.expect_finish();
        }
    }

    /// Flushes the received part of an interrupted body to the store. More data may never arrive,
    /// and other uploads need the memory that the writer holds.
    async fn interrupt(&mut self, reason: RegistryError) -> UploadError {
        let stored = match &mut self.writer {
            Some(writer) => writer.checkpoint().await.map(drop),
            None => Ok(()),
        };
        match stored {
            Ok(()) => UploadError::usable(reason),
            Err(error) => self.handle_write_error(error).await,
        }
    }

    /// Moves to the start of a chunk, which must be the current offset or the acknowledged one.
    async fn seek(&mut self, start: Option<u64>) -> Result<(), UploadError> {
        let acknowledged = self.acknowledged.offset;
        match start.unwrap_or(acknowledged) {
            start if start == self.offset => Ok(()),
            start if start == acknowledged => self.rewind().await,
            found => {
                // The client may have sent the missing chunks to another owner.
                self.check_owned().await?;
                let offset = acknowledged;
                Err(UploadError::usable(RegistryError::RangeOutOfOrder {
                    found,
                    offset,
                }))
            }
        }
    }

    async fn write(&mut self, data: Bytes) -> Result<(), UploadError> {
        let broken = |error| UploadError::broken(RegistryError::store(error));
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| writer.is_sealed())
        {
            if data.is_empty() {
                return Ok(());
            }
            self.continue_after_seal().await?;
        }
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                let created = self.tools.store.create(&self.object_key).await;
                self.writer.insert(created.map_err(broken)?)
            }
        };
        let length = data.len() as u64;
        // The driver writes in the background, so hashing overlaps with the write.
        if let Err(error) = writer.write(data.clone()).await {
            return Err(self.fail_body(error).await);
        }
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&data);
        }
        self.offset += length;
        self.tools.metrics.upload_bytes_received(length);
        Ok(())
    }

    /// Makes all received data durable, records it, and returns the offset to report to the client.
    #[boxed(?Send)]
    pub async fn acknowledge(&mut self) -> Result<u64, UploadError> {
        if self.offset != self.acknowledged.offset {
            self.checkpoint().await?;
        } else {
            self.check_owned().await?;
        }
        Ok(self.offset)
    }

    /// Checks that this node still owns the upload, which may have expired, been cancelled or been
    /// claimed.
    async fn check_owned(&self) -> Result<(), UploadError> {
        let row = self.tools.row(self.id).await.map_err(UploadError::broken)?;
        if row.epoch != self.epoch {
            return Err(UploadError::broken(RegistryError::UploadMoving));
        }
        Ok(())
    }

    /// Makes all received data durable under this upload's own key, and records the checkpoint.
    async fn checkpoint(&mut self) -> Result<(), UploadError> {
        let Some(writer) = &mut self.writer else {
            return Err(UploadError::broken(RegistryError::internal(
                "the upload has data but no writer",
            )));
        };
        let checkpoint = match writer.checkpoint().await {
            Ok(checkpoint) => checkpoint,
            Err(error) => return Err(self.handle_write_error(error).await),
        };
        let hasher = self.hasher.as_ref().filter(|_| !self.is_copied);
        let hash_state = hasher.map(Hasher::save).unwrap_or_default();
        let at = CheckpointUpload {
            upload: self.id.to_string(),
            epoch: self.epoch,
            offset: self.offset,
            hash_state: hash_state.clone().into(),
            checkpoint: checkpoint.encode().into(),
        };
        let proposed = self
            .tools
            .propose(self.id, Action::CheckpointUpload(at))
            .await;
        proposed.map_err(UploadError::broken)?;
        self.acknowledged = Acknowledged {
            offset: self.offset,
            hash_state,
            checkpoint: Some(checkpoint),
        };
        // The same command reclaimed the former key.
        self.former_key = None;
        let applied = writer.checkpoint_applied().await;
        applied.map_err(|error| UploadError::broken(RegistryError::store(error)))
    }

    /// Switches to the algorithm of the expected digest, provided that no data has been received
    /// yet.
    pub(crate) fn expect(&mut self, algorithm: Algorithm) {
        if self.offset == 0 {
            self.algorithm = algorithm;
            self.hasher = Some(Hasher::new(algorithm));
        }
    }

    /// Finishes the object and, if it matches `digest`, links it as a blob of the repository
    /// (end-6).
    #[boxed(?Send)]
    pub async fn commit(mut self, digest: &Digest) -> Result<(), RegistryError> {
        let hasher = self.hasher.take();
        let hasher = hasher.filter(|hasher| hasher.algorithm() == digest.algorithm());
        let hashed = hasher.map(Hasher::finish);
        if let Some(actual) = &hashed
            && actual != digest
        {
            return self.refuse_content(digest, actual.clone()).await;
        }
        if let Err(upload_error) = self.finish().await {
            return Err(self.release_after_error(upload_error).await);
        }
        if hashed.is_none() || self.is_copied {
            match self.read_back(digest.algorithm()).await {
                Ok(actual) if actual == *digest => {}
                Ok(actual) if hashed.is_none() => return self.refuse_content(digest, actual).await,
                Ok(_) => {
                    return self
                        .refuse_object(crate::blobs::recheck::mismatch(digest))
                        .await;
                }
                Err(error) if error.is_damage() => return self.refuse_object(error).await,
                Err(error) => return Err(RegistryError::store(error)),
            }
        }
        // The request may have taken long, and the store may have changed since it began. For
        // example, an unmounted file system exposes the directory beneath it.
        self.tools.guard.check()?;
        let commit = CommitUpload {
            upload: self.id.to_string(),
            epoch: self.epoch,
            digest: digest.to_string(),
            size: self.offset,
            repository: self.repository.to_string(),
        };
        self.tools
            .propose(self.id, Action::CommitUpload(commit))
            .await
            .map(drop)
    }

    async fn refuse_content(self, expected: &Digest, actual: Digest) -> Result<(), RegistryError> {
        let expected = expected.clone();
        match self.cancel().await {
            // The upload is unknown if the command was retried after its response was lost.
            Ok(()) | Err(RegistryError::UploadUnknown(_)) => {
                Err(RegistryError::DigestMismatch { expected, actual })
            }
            Err(error) => Err(error),
        }
    }

    async fn finish(&mut self) -> Result<(), UploadError> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            // An empty blob still needs an object.
            None => {
                let created = self.tools.store.create(&self.object_key).await;
                created.map_err(|error| UploadError::broken(RegistryError::store(error)))?
            }
        };
        let size = match writer.finish().await {
            Ok(size) => size,
            Err(error) => {
                let lost = self.handle_write_error(error).await;
                // If the upload has expired meanwhile, that explains the missing data and is the
                // error to report.
                self.check_owned().await?;
                return Err(lost);
            }
        };
        if size == self.offset {
            Ok(())
        } else {
            let (id, offset) = (self.id, self.offset);
            Err(UploadError::broken(RegistryError::internal(format!(
                "upload {id} has {size} bytes, not {offset}"
            ))))
        }
    }
}

#[cfg(test)]
mod tests;
