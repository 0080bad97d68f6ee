//! Whoever sees a wrong hash reads the object again, and marks the blob damaged.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_cluster::garbage;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::{Algorithm, Digest};
use roadstead_storage::{BlobReader, BlobStore, Error as StorageError};

use crate::base::error::with_causes;
use crate::base::integrity::marker::StoreGuard;

/// Returns the digest of an object, or `None` if the store has lost it.
pub(crate) async fn hash(
    store: &dyn BlobStore,
    key: &str,
    algorithm: Algorithm,
) -> Result<Option<Digest>, StorageError> {
    let hashing = async {
        let mut chunks = store.read(&key.parse()?, None).await?.into_chunks();
        let mut hasher = Box::new(Hasher::new(algorithm));
        while let Some(chunk) = chunks.try_next().await? {
            hasher.update(&chunk);
        }
        Ok(hasher.finish())
    };
    match hashing.await {
        Err(StorageError::NotFound { .. } | StorageError::Corrupt { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether an object has the content of a digest.
pub(crate) async fn is_intact(
    store: &dyn BlobStore,
    key: &str,
    digest: &Digest,
) -> Result<bool, StorageError> {
    Ok(hash(store, key, digest.algorithm()).await?.as_ref() == Some(digest))
}

/// Marks a blob damaged, unless its object turns out to be intact: a store can send a wrong response.
pub(crate) async fn suspect(guard: &StoreGuard, digest: &Digest) {
    let checking = async {
        let metadata = guard.metadata();
        let blob = metadata
            .read(|view| garbage::blob(view, digest.as_str()))
            .await?;
        if let Some(Blob {
            object_key,
            damaged: false,
            ..
        }) = blob
            && !is_intact(guard.store(), &object_key, digest).await?
        {
            // An unmounted store appears empty.
            guard.recheck().await?;
            tracing::error!(%digest, object = object_key, "object does not match its digest");
            let mark = MarkDamaged {
                digest: digest.to_string(),
                object_key,
                sound: false,
            };
            metadata.propose(Action::MarkDamaged(mark)).await?;
        }
        Ok::<_, crate::base::error::Source>(())
    };
    if let Err(error) = Box::pin(checking).await {
        tracing::warn!(%digest, error = with_causes(&*error), "cannot recheck a blob that had the wrong hash");
    }
}

pub(crate) fn mismatch(digest: &Digest) -> StorageError {
    StorageError::Corrupt {
        subject: format!("read {digest}"),
        reason: "the content does not match the digest".to_owned(),
    }
}

/// Makes a reader of a whole blob fail instead of returning the last chunk of wrong content.
pub(crate) fn verified(guard: &StoreGuard, digest: &Digest, reader: BlobReader) -> BlobReader {
    let size = reader.size();
    let blob = Arc::new((guard.clone(), digest.clone()));
    let start = (
        reader.into_chunks(),
        Box::new(Hasher::new(digest.algorithm())),
        size,
    );
    let chunks = stream::try_unfold(Some(start), move |state| {
        let blob = Arc::clone(&blob);
        async move {
            let Some((mut chunks, mut hasher, left)) = state else {
                return Ok(None);
            };
            let Some(chunk) = chunks.try_next().await? else {
                return Ok(None);
            };
            hasher.update(&chunk);
            let left = left.saturating_sub(chunk.len() as u64);
            if left > 0 {
                return Ok(Some((chunk, Some((chunks, hasher, left)))));
            } else if hasher.finish() == blob.1 {
                return Ok(Some((chunk, None)));
            }
            suspect(&blob.0, &blob.1).await;
            Err(mismatch(&blob.1))
        }
    });
    BlobReader::new(size, 0..size, chunks.boxed())
}
