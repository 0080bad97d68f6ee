//! Reads back an object whose bytes the store has copied. A store can report a successful copy and
//! still make a bad object, as SeaweedFS 4.18 does in an encrypted bucket.

use futures::TryStreamExt;
use roadstead_base::error::RegistryError;
use roadstead_proto::{Algorithm, Digest, Hasher};
use roadstead_storage::Error as StorageError;

use super::Upload;

impl Upload {
    /// Has the commit read the object back. No hash state is recorded from now on, so a later owner
    /// of any release does the same.
    pub(super) fn require_read_back(&mut self) {
        self.is_copied = true;
        self.acknowledged.hash_state.clear();
    }

    /// Computes the digest of the finished object.
    pub(super) async fn read_back(&self, algorithm: Algorithm) -> Result<Digest, StorageError> {
        let mut chunks = self
            .tools
            .store
            .read(&self.object_key, None)
            .await?
            .into_chunks();
        let mut hasher = Box::new(Hasher::new(algorithm));
        while let Some(chunk) = chunks.try_next().await? {
            hasher.update(&chunk);
        }
        Ok(hasher.finish())
    }

    /// Cancels an upload whose object is damaged, with an error after which clients start again.
    pub(super) async fn refuse_object(self, error: StorageError) -> Result<(), RegistryError> {
        tracing::error!(%error, upload = %self.id, "the store damaged an upload; cancelling it");
        Box::pin(self.cancel()).await?;
        Err(RegistryError::Unavailable {
            what: "the data of this upload",
            source: error.into(),
        })
    }
}
