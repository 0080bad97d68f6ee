//! Reads a blob's object again, to set or to clear its damage mark.

use roadstead_cluster::boxed;
use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use roadstead_base::error::with_causes;
use roadstead_base::integrity::marker::{Retry, StoreGuard};
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::garbage;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::{Algorithm, Digest};
use roadstead_storage::{BlobReader, BlobStore, Error as StorageError};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::limits::{WRONG_OBJECT_RETRY, WRONG_OBJECTS_MAX};

/// Returns the digest of an object, or `None` if the store has lost it.
#[boxed]
pub async fn hash(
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
#[boxed]
pub async fn is_intact(
    store: &dyn BlobStore,
    key: &str,
    digest: &Digest,
) -> Result<bool, StorageError> {
    Ok(hash(store, key, digest.algorithm()).await?.as_ref() == Some(digest))
}

/// Returns whether an object needs a repair. Unlike [`is_intact`], this also judges an unreadable
/// object, so it must not be the reason to delete one.
#[boxed]
pub async fn is_damaged(
    store: &dyn BlobStore,
    key: &str,
    digest: &Digest,
) -> Result<bool, StorageError> {
    match is_intact(store, key, digest).await {
        Err(error) if error.is_damage() => Ok(true),
        is_intact => Ok(!is_intact?),
    }
}

/// Reads a blob that is marked damaged, and clears the mark if it is intact. Returns whether it did.
/// Concurrent callers share one read, which continues if they stop waiting.
pub fn retry(guard: &StoreGuard, digest: &Digest, blob: &Blob) -> Retry {
    let mut retries = lock(&guard.retries);
    let key = blob.object_key.clone();
    let running = retries.entry(key.clone()).or_insert_with(|| {
        let (done, is_cleared) = oneshot::channel();
        spawn(clear_if_intact(guard.clone(), digest.clone(), key, done));
        is_cleared.unwrap_or_else(|_stopped| false).boxed().shared()
    });
    running.clone()
}

async fn clear_if_intact(
    guard: StoreGuard,
    digest: Digest,
    key: String,
    done: oneshot::Sender<bool>,
) {
    let found = hash(guard.store(), &key, digest.algorithm())
        .await
        .unwrap_or_default();
    let mark = MarkDamaged {
        digest: digest.to_string(),
        object_key: key.clone(),
        sound: true,
    };
    let is_cleared = found.as_ref() == Some(&digest)
        && guard
            .metadata()
            .execute::<()>(Action::MarkDamaged(mark))
            .await
            .is_ok();
    if is_cleared {
        tracing::info!(%digest, "blob is readable again; damage mark cleared");
    }
    // The task must not keep the metadata open while it sleeps.
    let retries = Arc::clone(&guard.retries);
    drop(guard);
    let _ = done.send(is_cleared);
    let is_wrong = found.is_some_and(|found| found != digest);
    if is_wrong && lock(&retries).len() <= WRONG_OBJECTS_MAX {
        sleep(WRONG_OBJECT_RETRY).await;
    }
    lock(&retries).remove(&key);
}

/// Marks a blob damaged, unless its object turns out to be intact: a store can send a wrong response.
#[boxed]
pub async fn suspect(guard: &StoreGuard, digest: &Digest) {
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
            && is_damaged(guard.store(), &object_key, digest).await?
        {
            // An unmounted store appears empty.
            guard.recheck().await?;
            tracing::error!(%digest, object = object_key, "object does not match its digest, or cannot be read");
            let mark = MarkDamaged {
                digest: digest.to_string(),
                object_key,
                sound: false,
            };
            metadata.propose(Action::MarkDamaged(mark)).await?;
        }
        Ok::<_, roadstead_base::error::Source>(())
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
pub fn verified(guard: &StoreGuard, digest: &Digest, reader: BlobReader) -> BlobReader {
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
            let next = chunks.try_next().await;
            if next.as_ref().is_err_and(StorageError::is_damage) {
                suspect(&blob.0, &blob.1).await;
            }
            let Some(chunk) = next? else {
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
