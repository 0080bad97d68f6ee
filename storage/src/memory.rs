//! The `inmemory` driver: the simplest implementation of the trait's guarantees.
//!
//! It is the reference for other drivers, and is meant for tests and evaluation. Its memory use is
//! unbounded, and its contents are lost when the process exits.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use url::Url;

use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::limits::{MARKER_BYTES_MAX, READ_CHUNK_BYTES};
use crate::marker::Marker;
use crate::mutex::lock;
use crate::path::ObjectKey;
use crate::store::{BlobReader, BlobStore, BlobWriter, ObjectInfo, range_within};

#[cfg(test)]
mod tests;

const NAME: &str = "inmemory";
/// Identifies the driver and format in every checkpoint. Never change it; a new format needs a new
/// tag.
const CHECKPOINT_TAG: &[u8] = b"mem1";
/// The tag of a checkpoint that sealed its object.
const SEALED_TAG: &[u8] = b"mem1 sealed";

/// A store in process memory. Clones share their objects, as nodes share a store.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    entries: Arc<Mutex<BTreeMap<ObjectKey, Entry>>>,
    // The largest upload, in bytes, that a checkpoint seals. `None` disables sealing.
    seals_up_to: Option<usize>,
}

#[derive(Debug)]
enum Entry {
    // Only the map and at most one writer hold the `Arc`, so its count shows whether a writer is
    // open.
    Unfinished(Arc<Mutex<BytesMut>>),
    Finished(Bytes),
}

type Entries<'a> = MutexGuard<'a, BTreeMap<ObjectKey, Entry>>;
type Writer = Box<dyn BlobWriter>;

impl Memory {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty store that seals like one that cannot append: a checkpoint of at most
    /// `bytes_max` bytes stores the final object, unless the upload was taken over.
    pub fn sealing(bytes_max: usize) -> Self {
        Self {
            seals_up_to: Some(bytes_max),
            ..Self::default()
        }
    }

    fn entries(&self) -> Entries<'_> {
        lock(&self.entries)
    }

    fn object(&self, key: &ObjectKey) -> Result<Bytes> {
        match self.entries().get(key) {
            Some(Entry::Finished(bytes)) => Ok(bytes.clone()),
            Some(Entry::Unfinished(_)) | None => Err(Error::not_found(key.as_str())),
        }
    }

    /// Stores the bytes under the key as an unfinished write, and returns a writer for it.
    fn writer(&self, mut entries: Entries<'_>, key: &ObjectKey, bytes: BytesMut) -> MemoryWriter {
        let bytes = Arc::new(Mutex::new(bytes));
        entries.insert(key.clone(), Entry::Unfinished(Arc::clone(&bytes)));
        MemoryWriter {
            store: self.clone(),
            key: key.clone(),
            bytes,
            seals_up_to: None,
            sealed_size: None,
        }
    }

    /// Returns a writer for an object that a previous writer sealed.
    fn sealed_writer(&self, key: &ObjectKey, size: u64) -> MemoryWriter {
        MemoryWriter {
            store: self.clone(),
            key: key.clone(),
            bytes: Arc::default(),
            seals_up_to: None,
            sealed_size: Some(size),
        }
    }
}

fn has_writer(unfinished: &Arc<Mutex<BytesMut>>) -> bool {
    Arc::strong_count(unfinished) > 1
}

/// Returns whether the checkpoint sealed its object.
fn is_sealing(checkpoint: &Checkpoint) -> bool {
    checkpoint.payload() == SEALED_TAG
}

fn expect_own(checkpoint: &Checkpoint) -> Result<()> {
    if is_sealing(checkpoint) {
        return Ok(());
    }
    checkpoint.expect_payload(CHECKPOINT_TAG)
}

/// Returns a copy of the bytes that the checkpoint covers, from an unfinished or finished object.
fn prefix(stored: &[u8], checkpoint: &Checkpoint) -> Result<BytesMut> {
    expect_own(checkpoint)?;
    usize::try_from(checkpoint.offset())
        .ok()
        .and_then(|offset| stored.get(..offset))
        .map(BytesMut::from)
        .ok_or_else(|| {
            Error::invalid_checkpoint(format!(
                "expected {} stored bytes, found {}",
                checkpoint.offset(),
                stored.len()
            ))
        })
}

#[async_trait]
impl BlobStore for Memory {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn create(&self, key: &ObjectKey) -> Result<Writer> {
        let entries = self.entries();
        if entries.contains_key(key) {
            return Err(Error::already_exists(key.as_str()));
        }
        let mut writer = self.writer(entries, key, BytesMut::new());
        writer.seals_up_to = self.seals_up_to;
        Ok(Box::new(writer))
    }

    async fn resume(&self, key: &ObjectKey, checkpoint: &Checkpoint) -> Result<Writer> {
        expect_own(checkpoint)?;
        let entries = self.entries();
        let kept = match entries.get(key) {
            None => return Err(Error::not_found(key.as_str())),
            // Sealed and finished objects are stored alike, so the checkpoint decides whether this
            // one can be resumed.
            Some(Entry::Finished(object)) if is_sealing(checkpoint) => {
                let size = prefix(object, checkpoint)?.len() as u64;
                return Ok(Box::new(self.sealed_writer(key, size)));
            }
            Some(Entry::Finished(_)) => return Err(Error::already_exists(key.as_str())),
            Some(Entry::Unfinished(bytes)) if has_writer(bytes) => {
                return Err(Error::Busy {
                    key: key.to_string(),
                });
            }
            Some(Entry::Unfinished(bytes)) => prefix(&lock(bytes), checkpoint)?,
        };
        Ok(Box::new(self.writer(entries, key, kept)))
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Writer> {
        if from == to {
            return Err(Error::invalid_key(
                to.as_str(),
                "the source and destination keys are the same",
            ));
        }
        let entries = self.entries();
        match entries.get(to) {
            Some(Entry::Finished(_)) => return Err(Error::already_exists(to.as_str())),
            Some(Entry::Unfinished(bytes)) if has_writer(bytes) => {
                return Err(Error::Busy {
                    key: to.to_string(),
                });
            }
            Some(Entry::Unfinished(_)) | None => {}
        }
        let copied = match entries.get(from) {
            None => return Err(Error::not_found(from.as_str())),
            Some(Entry::Finished(bytes)) => prefix(bytes, checkpoint)?,
            Some(Entry::Unfinished(bytes)) => prefix(&lock(bytes), checkpoint)?,
        };
        Ok(Box::new(self.writer(entries, to, copied)))
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let object = self.object(key)?;
        let size = object.len() as u64;
        let range = range_within(range, size)?;
        // Both bounds are at most the length of a slice, so the casts are lossless.
        let mut rest = object.slice(range.start as usize..range.end as usize);
        let chunks = std::iter::from_fn(move || {
            let length = rest.len().min(READ_CHUNK_BYTES);
            (length > 0).then(|| Ok(rest.split_to(length)))
        });
        Ok(BlobReader::new(size, range, stream::iter(chunks).boxed()))
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        Ok(self.object(key)?.len() as u64)
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let mut entries = self.entries();
        keys.iter()
            .map(|key| {
                entries.remove(key);
                Ok(())
            })
            .collect()
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let mut entries = self.entries();
        keys.iter()
            .map(|key| {
                if let Some(Entry::Unfinished(_)) = entries.get(key) {
                    entries.remove(key);
                }
                Ok(())
            })
            .collect()
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        let found: Vec<_> = self
            .entries()
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|(key, _)| key.as_str().starts_with(prefix))
            .map(|(key, entry)| {
                let (size, unfinished) = match entry {
                    Entry::Finished(bytes) => (bytes.len(), false),
                    Entry::Unfinished(bytes) => (lock(bytes).len(), true),
                };
                Ok(ObjectInfo {
                    key: key.clone(),
                    size: size as u64,
                    unfinished,
                })
            })
            .collect();
        stream::iter(found).boxed()
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        self.entries().insert(key.clone(), Entry::Finished(bytes));
        Ok(())
    }

    async fn redirect_url(&self, _: &ObjectKey, _: Duration) -> Result<Option<Url>> {
        Ok(None)
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        match self.read(&ObjectKey::marker(), None).await {
            Ok(reader) => Ok(Some(Marker::decode(
                &reader.collect(MARKER_BYTES_MAX).await?,
            )?)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        let text = Bytes::from(marker.encode());
        self.entries()
            .insert(ObjectKey::marker(), Entry::Finished(text));
        Ok(())
    }

    async fn check(&self) -> Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct MemoryWriter {
    store: Memory,
    key: ObjectKey,
    bytes: Arc<Mutex<BytesMut>>,
    // `None` if this writer can never seal: an upload that was taken over is never sealed, and one
    // that was resumed unsealed was too large.
    seals_up_to: Option<usize>,
    // The size of the object once it is sealed. `bytes` is then empty.
    sealed_size: Option<u64>,
}

impl MemoryWriter {
    /// Replaces the unfinished write with a finished object, and returns its size.
    fn publish(&self) -> Result<u64> {
        let mut entries = self.store.entries();
        match entries.get_mut(&self.key) {
            Some(entry) if entry.is_unfinished(&self.bytes) => {
                let whole = lock(&self.bytes).split().freeze();
                let size = whole.len() as u64;
                *entry = Entry::Finished(whole);
                Ok(size)
            }
            // The key was deleted during the write. Any entry that exists now belongs to another
            // write.
            Some(_) | None => Err(Error::not_found(self.key.as_str())),
        }
    }
}

#[async_trait]
impl BlobWriter for MemoryWriter {
    fn offset(&self) -> u64 {
        self.sealed_size
            .unwrap_or_else(|| lock(&self.bytes).len() as u64)
    }

    fn is_sealed(&self) -> bool {
        self.sealed_size.is_some()
    }

    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        if self.is_sealed() {
            return Err(Error::Sealed {
                key: self.key.to_string(),
            });
        }
        lock(&self.bytes).extend_from_slice(&bytes);
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        let offset = self.offset();
        let is_small = |bytes_max: usize| offset <= bytes_max as u64;
        if !self.is_sealed() && self.seals_up_to.is_some_and(is_small) {
            self.sealed_size = Some(self.publish()?);
        }
        let tag = match self.sealed_size {
            Some(_) => SEALED_TAG,
            None => CHECKPOINT_TAG,
        };
        Checkpoint::new(offset, tag)
    }

    async fn finish(self: Box<Self>) -> Result<u64> {
        match self.sealed_size {
            Some(size) => Ok(size),
            None => self.publish(),
        }
    }
}

impl Entry {
    fn is_unfinished(&self, write: &Arc<Mutex<BytesMut>>) -> bool {
        matches!(self, Self::Unfinished(bytes) if Arc::ptr_eq(bytes, write))
    }
}
