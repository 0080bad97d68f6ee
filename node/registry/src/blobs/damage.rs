//! Detects blobs whose object is missing or damaged, and marks them so that a push repairs them.

use roadstead_cluster::boxed;
use std::collections::HashSet;
use std::time::Duration;

use futures::StreamExt;
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read::LinkedBlob;
use roadstead_proto::Digest;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_storage::{Error as StorageError, ObjectKey};
use tokio::time::Instant;

use crate::Registry;
use crate::limits::{DAMAGE_SEARCHED_MAX, STORED_CHECK_TIMEOUT};

/// Returns the blobs below `manifests` that are marked damaged.
pub fn damaged_blobs(
    view: &dyn View,
    repository: &str,
    manifests: &[String],
) -> Result<Vec<String>, Fault> {
    let (mut pending, mut seen) = (manifests.to_vec(), HashSet::new());
    let mut damaged = Vec::new();
    while let Some(manifest) = pending.pop() {
        let contents = view.row(&keys::contents(repository, &manifest))?;
        for digest in contents.unwrap_or_default().digests {
            if seen.len() == DAMAGE_SEARCHED_MAX {
                return Ok(damaged);
            } else if !seen.insert(digest.clone()) {
                continue;
            }
            let blob = view.row(&keys::blob(&digest))?;
            if blob.is_some_and(|it| it.damaged) && view.has(&keys::link(repository, &digest))? {
                damaged.push(digest);
            } else {
                pending.push(digest);
            }
        }
    }
    Ok(damaged)
}

impl Registry {
    /// Returns whether a manifest that was just read needs a blob that is marked damaged.
    pub(crate) fn is_damaged(&self, repository: &str, digest: &str) -> Result<bool, RegistryError> {
        let damaged = self.read_rows(|view| damaged_blobs(view, repository, &[digest.to_owned()]));
        Ok(!damaged?.is_empty())
    }

    /// Like [`Self::is_damaged`], but also true for a manifest that a former upstream left behind,
    /// because the cache fetches only the blobs that are pulled.
    pub fn may_lack_blobs(&self, repository: &str, digest: &str) -> Result<bool, RegistryError> {
        let row = self.read_rows(|view| view.row(&keys::manifest(repository, digest)))?;
        Ok(row.is_some_and(|it| it.is_cached) || self.is_damaged(repository, digest)?)
    }

    /// Handles a read whose result contradicts the metadata. Rechecks the object's size before
    /// marking the blob damaged, because the store can return a wrong response for an intact
    /// object.
    pub(crate) async fn recheck_mismatch(
        &self,
        digest: &Digest,
        found: &LinkedBlob,
        key: &ObjectKey,
        source: roadstead_base::error::Source,
    ) -> RegistryError {
        // Check the marker both before and after, because a store that was briefly unavailable has
        // lost nothing.
        if let Err(error) = self.guard.recheck().await {
            return error.into();
        }
        match self.store.size(key).await {
            Ok(size) if size == found.blob.size => RegistryError::Unavailable {
                what: "the object store",
                source,
            },
            Err(error) if !error.is_damage() => RegistryError::store(error),
            _ => self.report_damaged(digest, found, source).await,
        }
    }

    /// Marks a blob as damaged. It then appears absent to clients that check before they push, and
    /// the next push of the digest repairs it.
    async fn report_damaged(
        &self,
        digest: &Digest,
        found: &LinkedBlob,
        source: roadstead_base::error::Source,
    ) -> RegistryError {
        match self.mark_damaged(digest, &found.blob.object_key).await {
            Ok(()) => RegistryError::BlobDamaged {
                digest: digest.clone(),
                source,
            },
            // The blob may be intact in a store that is unavailable. The next request checks it
            // again.
            Err(error) => error,
        }
    }

    async fn mark_damaged(&self, digest: &Digest, object_key: &str) -> Result<(), RegistryError> {
        // An unmounted store appears empty, which must not cause blobs to be marked.
        self.guard.recheck().await?;
        let mark = MarkDamaged {
            digest: digest.to_string(),
            object_key: object_key.to_owned(),
            sound: false,
        };
        let marked = self.metadata.propose(Action::MarkDamaged(mark)).await;
        marked.map(drop).map_err(RegistryError::metadata)
    }

    /// Checks the stored object of a digest before it is pushed again, because the new bytes are
    /// kept only if the blob is absent or marked damaged.
    #[boxed]
    pub async fn check_before_push(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.check_content(digest, STORED_CHECK_TIMEOUT).await
    }

    /// Checks that the stored object of a digest is still readable, and marks the blob damaged if
    /// it is not.
    ///
    /// Local files are read and hashed, for at most `limit`, because only reading reveals disk
    /// errors. The object must fail twice before it counts as damaged.
    #[boxed]
    pub async fn check_stored(
        &self,
        digest: &Digest,
        limit: Duration,
    ) -> Result<(), RegistryError> {
        self.check_object(digest, self.has_files().then_some(limit))
            .await
    }

    /// Like [`Self::check_stored`], but also hashes the object of a remote store, which may fail
    /// to read only one block of it.
    #[boxed]
    pub async fn check_content(
        &self,
        digest: &Digest,
        limit: Duration,
    ) -> Result<(), RegistryError> {
        self.check_object(digest, Some(limit)).await
    }

    async fn check_object(
        &self,
        digest: &Digest,
        hash_for: Option<Duration>,
    ) -> Result<(), RegistryError> {
        let key = keys::blob(digest.as_str());
        let query = |view: &dyn View| view.row(&key);
        let stored = self.metadata.read(query).await;
        let stored = stored.map_err(RegistryError::metadata)?;
        let Some(blob) = stored.filter(|blob| !blob.damaged) else {
            return Ok(());
        };
        let object = blob.object_key.parse().map_err(RegistryError::store)?;
        let found = if let Some(limit) = hash_for {
            self.read_through(&object, digest, limit).await
        } else {
            self.read_end(&object, blob.size).await
        };
        if matches!(found, Ok(size) if size == blob.size) {
            return Ok(());
        }
        // Check again, because the store may have been briefly unavailable.
        let limit = hash_for.unwrap_or_default();
        self.guard.recheck().await?;
        let reason = match self.read_through(&object, digest, limit).await {
            Ok(size) if size == blob.size => return Ok(()),
            Ok(size) => format!("the object has {size} bytes, expected {}", blob.size),
            Err(error) if error.is_damage() => error.to_string(),
            // This counts only for local files. In a remote store, one server may deny a request
            // that another allows.
            Err(error @ StorageError::PermissionDenied { .. }) if self.has_files() => {
                error.to_string()
            }
            Err(error) => return Err(RegistryError::store(error)),
        };
        self.mark_damaged(digest, &blob.object_key).await?;
        tracing::warn!(%digest, %object, reason, "blob marked damaged; push it again to repair it");
        Ok(())
    }

    /// Reads the last byte of an object that should have `size` bytes, and returns its actual size.
    /// A size request is not enough, because some services report the size of objects that they
    /// have lost.
    async fn read_end(&self, object: &ObjectKey, size: u64) -> Result<u64, StorageError> {
        let last = size.saturating_sub(1)..size;
        let reader = self.store.read(object, Some(last)).await?;
        let stored = reader.size();
        reader.collect(1).await?;
        Ok(stored)
    }

    /// Hashes an object, and returns its size. It counts as intact if it still delivers after `limit`.
    async fn read_through(
        &self,
        object: &ObjectKey,
        digest: &Digest,
        limit: Duration,
    ) -> Result<u64, StorageError> {
        let reader = self.store.read(object, None).await?;
        let size = reader.size();
        let mut chunks = reader.into_chunks();
        let mut hasher = Box::new(Hasher::new(digest.algorithm()));
        let started = Instant::now();
        while let Some(chunk) = chunks.next().await {
            hasher.update(&chunk?);
            if started.elapsed() >= limit {
                return Ok(size);
            }
        }
        if hasher.finish() == *digest {
            Ok(size)
        } else {
            Err(super::recheck::mismatch(digest))
        }
    }
}
