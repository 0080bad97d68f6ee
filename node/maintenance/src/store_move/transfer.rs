//! Copies one object to the other store, under the same key.
//!
//! An object appears in the destination only after its digest has matched. An object that is
//! already there is never trusted: an earlier leader may have been interrupted, or may still write.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::TryStreamExt;
use roadstead_base::runtime::byte_rate::RateLimiter;
use roadstead_proto::Digest;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::state::Blob;
use roadstead_registry::blobs::object;
use roadstead_storage::{BlobReader, BlobStore, BlobWriter, Error as StoreError, ObjectKey};
use tokio::sync::Semaphore;

use super::Error;
use super::label::Side;
use super::limits::{LARGE_COPIES_CONCURRENT, SMALL_BYTES_MAX};
use super::pair::Pair;

/// What an object must contain.
#[derive(Clone, Debug)]
pub(super) struct Content {
    pub(super) key: ObjectKey,
    pub(super) size: u64,
    /// `None` if the metadata no longer records it.
    pub(super) digest: Option<Digest>,
}

impl Content {
    /// Opens the object. Returns `None` if it is missing or has another size.
    async fn open(&self, store: &dyn BlobStore) -> Result<Option<BlobReader>, StoreError> {
        let blob = Blob {
            object_key: self.key.to_string(),
            size: self.size,
            ..Blob::default()
        };
        unless_damaged(object::open(store, &blob, None).await)
    }
}

fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        result => result.map(Some),
    }
}

/// The copies in one direction.
pub(super) struct Transfer {
    pub(super) from: Arc<dyn BlobStore>,
    pub(super) to: Arc<dyn BlobStore>,
    /// The bytes read so far.
    pub(super) bytes: Arc<AtomicU64>,
    limiter: Option<RateLimiter>,
    large: Semaphore,
    /// The first object that [`Self::copy_as_is`] could not read.
    unreadable: OnceLock<ObjectKey>,
}

impl Transfer {
    /// A rate of 0 means no limit.
    pub(super) fn new(pair: &Pair, destination: Side, bytes_per_second: u64) -> Self {
        Self {
            from: Arc::clone(pair.side(destination.other())),
            to: Arc::clone(pair.side(destination)),
            bytes: Arc::default(),
            limiter: (bytes_per_second > 0).then(|| RateLimiter::new(bytes_per_second)),
            large: Semaphore::new(LARGE_COPIES_CONCURRENT),
            unreadable: OnceLock::new(),
        }
    }

    /// Returns whether the destination has the content afterwards. It does not if the object is
    /// missing or damaged in the other store.
    pub(super) async fn copy(&self, content: &Content) -> Result<bool, Error> {
        let _permit = match content.size {
            ..=SMALL_BYTES_MAX => None,
            _ => self.large.acquire().await.ok(),
        };
        match self.write(content).await? {
            Some(is_copied) => Ok(is_copied),
            None => self.repair(content).await,
        }
    }

    /// Like [`Self::copy`], for a key that the destination has used before.
    pub(super) async fn repair(&self, content: &Content) -> Result<bool, Error> {
        let is_there = self.is_intact(self.to.as_ref(), content, Error::destination);
        if is_there.await? {
            return Ok(true);
        }
        // A damaged copy is deleted only for an intact one.
        let keys = std::slice::from_ref(&content.key);
        let cleared = match self.size_in_destination(&content.key).await? {
            None => self.to.discard_unfinished(keys).await,
            Some(_)
                if self
                    .is_intact(self.from.as_ref(), content, Error::origin)
                    .await? =>
            {
                self.to.delete(keys).await
            }
            Some(_) => return Ok(false),
        };
        let cleared: Result<(), _> = cleared.into_iter().collect();
        cleared.map_err(Error::destination)?;
        let busy = || Error::Destination(format!("another node is writing {}", content.key));
        self.write(content).await?.ok_or_else(busy)
    }

    /// Copies an object whose content the metadata does not describe, if it exists.
    pub(super) async fn copy_as_is(&self, key: &ObjectKey) -> Result<(), Error> {
        let size = unless_damaged(self.from.size(key).await).map_err(Error::origin)?;
        if let Some(size) = size {
            let (key, digest) = (key.clone(), None);
            if self.copy(&Content { key, size, digest }).await? {
                return Ok(());
            }
        }
        if !matches!(self.from.size(key).await, Err(StoreError::NotFound { .. })) {
            self.unreadable.get_or_init(|| key.clone());
        }
        Ok(())
    }

    /// Fails if [`Self::copy_as_is`] has left out an object that exists.
    pub(super) fn check_complete(&self) -> Result<(), Error> {
        let unreadable = |key| Err(Error::Origin(format!("{key} is unreadable")));
        self.unreadable.get().map_or(Ok(()), unreadable)
    }

    /// Copies a small object that may change, if it exists.
    pub(super) async fn replace(&self, key: &ObjectKey) -> Result<(), Error> {
        let reading = async {
            self.from
                .read(key, None)
                .await?
                .collect(SMALL_BYTES_MAX)
                .await
        };
        let read = match reading.await {
            // It must not look absent in the destination.
            Err(error @ StoreError::Unreadable { .. }) => Err(error),
            read => unless_damaged(read),
        };
        match read.map_err(Error::origin)? {
            Some(bytes) => self.put(key, bytes).await,
            None => Ok(()),
        }
    }

    pub(super) async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<(), Error> {
        self.to.put(key, bytes).await.map_err(Error::destination)
    }

    pub(super) async fn size_in_destination(&self, key: &ObjectKey) -> Result<Option<u64>, Error> {
        unless_damaged(self.to.size(key).await).map_err(Error::destination)
    }

    /// Returns `None` if the destination reports that the key is in use.
    async fn write(&self, content: &Content) -> Result<Option<bool>, Error> {
        let in_use = |error| match error {
            StoreError::AlreadyExists { .. } | StoreError::Busy { .. } => Ok(None),
            error => Err(Error::destination(error)),
        };
        let reader = content.open(self.from.as_ref()).await;
        let Some(reader) = reader.map_err(Error::origin)? else {
            // An interrupted pass may have copied the object before the other store lost it.
            let is_there = self.is_intact(self.to.as_ref(), content, Error::destination);
            return is_there.await.map(Some);
        };
        let mut writer = match self.to.create(&content.key).await {
            Ok(writer) => writer,
            Err(error) => return in_use(error),
        };
        let streamed = self.stream(reader, content, Some(&mut writer), Error::origin);
        let streamed = streamed.await;
        if !matches!(streamed, Ok(true)) {
            drop(writer);
            // A full store needs the space. If this fails, the next attempt repeats it.
            let keys = std::slice::from_ref(&content.key);
            self.to.discard_unfinished(keys).await;
            return streamed.map(Some);
        }
        if let Err(error) = writer.finish().await {
            return in_use(error);
        }
        // In a shared directory, a former leader may have replaced the unfinished file.
        let is_whole = !self.to.is_local()
            || self.size_in_destination(&content.key).await? == Some(content.size);
        Ok(is_whole.then_some(true))
    }

    async fn is_intact(
        &self,
        store: &dyn BlobStore,
        content: &Content,
        failed: fn(StoreError) -> Error,
    ) -> Result<bool, Error> {
        match content.open(store).await.map_err(failed)? {
            Some(reader) => self.stream(reader, content, None, failed).await,
            None => Ok(false),
        }
    }

    /// Reads an object to its end, and returns whether it is intact. `failed` converts read errors.
    async fn stream(
        &self,
        reader: BlobReader,
        content: &Content,
        mut writer: Option<&mut Box<dyn BlobWriter>>,
        failed: fn(StoreError) -> Error,
    ) -> Result<bool, Error> {
        let mut hasher = content
            .digest
            .as_ref()
            .map(|it| Hasher::new(it.algorithm()));
        let mut chunks = reader.into_chunks();
        loop {
            let chunk = match unless_damaged(chunks.try_next().await).map_err(failed)? {
                None => return Ok(false),
                Some(None) => return Ok(hasher.map(Hasher::finish) == content.digest),
                Some(Some(chunk)) => chunk,
            };
            if let Some(limiter) = &self.limiter {
                limiter.take(chunk.len()).await;
            }
            if let Some(writer) = &mut writer {
                let written = writer.write(chunk.clone()).await;
                written.map_err(Error::destination)?;
            }
            if let Some(hasher) = &mut hasher {
                hasher.update(&chunk);
            }
            self.bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        }
    }
}
