//! Opens multipart writers: on a fresh key, from a checkpoint, or by taking over another key.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Handle;

use super::PartStore;
use super::budget::{Budget, Buffer};
use super::payload::{Part, Payload};
use super::schedule::copies;
use super::tail;
use super::writer::{Writer, WriterContext, joined};
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::key_locks::{KeyLock, KeyLocks};
use crate::limits::CONCURRENT_PARTS;
use crate::path::ObjectKey;
use crate::store::BlobWriter;

/// Size of the parts that pass through the node when the service cannot copy.
const RELAYED_PART_BYTES: u64 = 16 << 20;

/// Opens the writers of one store.
#[derive(Debug)]
pub(crate) struct Opener {
    context: WriterContext,
    locks: Arc<KeyLocks>,
}

impl Opener {
    /// Creates an opener whose writers run their requests on `runtime`, whichever thread calls
    /// them. `first_part_bytes` is the size of an upload's first parts.
    pub(crate) fn new(
        store: Arc<dyn PartStore>,
        runtime: Handle,
        budget: Arc<Budget>,
        first_part_bytes: u64,
    ) -> Self {
        let context = WriterContext {
            store,
            runtime,
            budget,
            first_part_bytes,
        };
        Self {
            context,
            locks: Arc::default(),
        }
    }

    /// Waits for the outstanding requests of a dropped writer on the key.
    pub(crate) async fn settled(&self, key: &ObjectKey) {
        self.locks.settled(key).await;
    }

    async fn take(&self, key: &ObjectKey) -> Result<KeyLock> {
        tail::check(key)?;
        let lock = self.locks.take(key).await;
        lock.ok_or_else(|| Error::Busy {
            key: key.to_string(),
        })
    }

    pub(crate) async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        let lock = self.take(key).await?;
        Ok(Box::new(Writer::new(self.context.clone(), lock)))
    }

    pub(crate) async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        let store = Arc::clone(&self.context.store);
        let payload = Payload::of(checkpoint, store.tag())?;
        let lock = self.take(key).await?;
        let name = key.to_string();
        let checked = payload.clone();
        let lookup = async move { next_number(&*store, &name, &checked).await };
        let checked = self.context.runtime.spawn(lookup).await;
        let next_number = joined("resume upload", checked)?;
        let writer = Writer::resumed(self.context.clone(), lock, payload, next_number);
        Ok(Box::new(writer))
    }

    pub(crate) async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        if from == to {
            return Err(Error::invalid_key(
                to.as_str(),
                "the source and destination keys are the same",
            ));
        }
        let payload = Payload::of(checkpoint, self.context.store.tag())?;
        let lock = self.take(to).await?;
        let mut taking = TakingOver {
            has_begun: false,
            store: Arc::clone(&self.context.store),
            budget: Arc::clone(&self.context.budget),
            from: from.to_string(),
            to: to.to_string(),
            payload,
        };
        let lease = lock.lease();
        let moved = self.context.runtime.spawn(async move {
            let moved = taking.run().await;
            if moved.is_err() && taking.has_begun {
                // Each attempt uses a new key. If this fails too, garbage collection aborts the upload.
                let _ = taking.store.abort_others(&taking.to, None).await;
            }
            drop(lease);
            moved
        });
        let Moved { copied, rest } = joined("take over upload", moved.await)?;
        let mut writer = Writer::taken_over(self.context.clone(), lock, copied, rest);
        // The data must be durable under the fresh key before the takeover returns.
        writer.checkpoint().await?;
        Ok(Box::new(writer))
    }
}

/// Verifies that the checkpoint can be resumed, and returns a part number that has never been used.
async fn next_number(store: &dyn PartStore, name: &str, payload: &Payload) -> Result<u32> {
    if payload.is_sealed {
        let stored = store.size(name).await?;
        if stored != payload.bytes {
            return Err(more_than_stored(payload.bytes, stored));
        }
        return Ok(payload.next_number);
    }
    if payload.upload.is_empty() {
        // The upload consists of at most a tail. No object may exist under the key itself.
        match store.size(name).await {
            Ok(_) => return Err(Error::already_exists(name)),
            Err(Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        check_tail(store, payload).await?;
        return Ok(payload.next_number);
    }
    let after = payload.next_number.saturating_sub(1);
    match store.highest_part(name, &payload.upload, after).await {
        // Skip some numbers, because requests that got no response may still be in flight.
        Ok(highest) => {
            check_tail(store, payload).await?;
            Ok(highest.map_or(after, |highest| highest.max(after)) + store.rules().number_gap + 1)
        }
        Err(Error::NotFound { subject, source }) => match store.size(name).await {
            Ok(_) => Err(Error::already_exists(name)),
            Err(Error::NotFound { .. }) => Err(Error::NotFound { subject, source }),
            Err(error) => Err(error),
        },
        Err(error) => Err(error),
    }
}

async fn check_tail(store: &dyn PartStore, payload: &Payload) -> Result<()> {
    if let Some(tail) = &payload.tail {
        let stored = store.size(&tail.name).await?;
        if stored != tail.bytes {
            return Err(more_than_stored(tail.bytes, stored));
        }
    }
    Ok(())
}

fn more_than_stored(named: u64, stored: u64) -> Error {
    Error::invalid_checkpoint(format!("expected {named} stored bytes, found {stored}"))
}

/// The result of a takeover: the copied parts, and the bytes that follow them.
struct Moved {
    copied: Option<(String, Vec<Part>, u64)>,
    rest: Buffer,
}

struct TakingOver {
    store: Arc<dyn PartStore>,
    budget: Arc<Budget>,
    from: String,
    to: String,
    payload: Payload,
    /// Whether a multipart upload exists under the new key.
    has_begun: bool,
}

impl TakingOver {
    async fn run(&mut self) -> Result<Moved> {
        match self.store.size(&self.to).await {
            Ok(_) => return Err(Error::already_exists(&self.to)),
            Err(Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        let offset = self.payload.bytes + self.payload.tail_bytes();
        let from = if self.payload.parts.is_empty() {
            0
        } else {
            self.payload.bytes
        };
        // Copy first: it may take long, and other uploads should not wait meanwhile for the memory
        // that the remaining bytes need.
        let copied = if from > 0 {
            Some(self.copy(from).await?)
        } else {
            None
        };
        let rest = self.rest(from, offset).await?;
        Ok(Moved { copied, rest })
    }

    /// Reads the bytes that are not in any part: the sealed object or the tail.
    async fn rest(&self, from: u64, offset: u64) -> Result<Buffer> {
        let mut buffer = self.budget.buffer();
        if from == offset {
            return Ok(buffer);
        }
        buffer.reserve(offset - from).await?;
        let bytes = match &self.payload.tail {
            None => self.of_object(0..offset).await?,
            Some(tail) => match self.store.get(&tail.name, 0..tail.bytes).await {
                Ok(bytes) => bytes,
                // The previous writer has finished the object and deleted its tail.
                Err(Error::NotFound { .. }) => self.of_object(from..offset).await?,
                Err(error) => return Err(error),
            },
        };
        if bytes.len() as u64 != offset - from {
            return Err(more_than_stored(offset, from + bytes.len() as u64));
        }
        buffer.push(&bytes)?;
        Ok(buffer)
    }

    async fn of_object(&self, range: Range<u64>) -> Result<Bytes> {
        let stored = self.store.size(&self.from).await?;
        if stored < range.end {
            return Err(more_than_stored(range.end, stored));
        }
        self.store.get(&self.from, range).await
    }

    /// Completes the source upload, which fences the previous writer, then copies its first `bytes`
    /// bytes into a new multipart upload.
    async fn copy(&mut self, bytes: u64) -> Result<(String, Vec<Part>, u64)> {
        let Payload { upload, parts, .. } = &self.payload;
        match self.store.fence(&self.from, upload, parts, bytes).await {
            Ok(()) => {}
            // The upload was already completed, by an earlier takeover or by the previous writer
            // with more data.
            Err(Error::NotFound { .. }) => {
                let stored = self.store.size(&self.from).await?;
                if stored < bytes {
                    return Err(more_than_stored(bytes, stored));
                }
            }
            Err(error) => return Err(error),
        }
        let upload = self.store.begin(&self.to).await?;
        self.has_begun = true;
        let parts = match self.copy_in_store(&upload, bytes).await? {
            Some(parts) => parts,
            None => self.copy_through_node(&upload, bytes).await?,
        };
        Ok((upload, parts, bytes))
    }

    /// Copies the parts on the server side. Returns `None` if the service cannot copy.
    async fn copy_in_store(&self, upload: &str, bytes: u64) -> Result<Option<Vec<Part>>> {
        let rules = self.store.rules();
        let ranges = copies(bytes, rules.equal_bytes.unwrap_or(rules.copy_bytes_max));
        let requests = (1..).zip(ranges).map(|(number, range)| async move {
            let to = (self.to.as_str(), upload, number);
            let tag = self.store.copy_part(&self.from, range, to).await;
            tag.map(|tag| Some(Part { number, tag: tag? }))
        });
        let requests = stream::iter(requests.collect::<Vec<_>>());
        let parts: Vec<_> = requests.buffered(CONCURRENT_PARTS).try_collect().await?;
        Ok(parts.into_iter().collect())
    }

    async fn copy_through_node(&self, upload: &str, bytes: u64) -> Result<Vec<Part>> {
        let mut parts = Vec::new();
        for (number, range) in (1..).zip(copies(bytes, RELAYED_PART_BYTES)) {
            let mut reservation = self.budget.buffer();
            reservation.reserve(range.end - range.start).await?;
            let content = self.store.get(&self.from, range).await?;
            let tag = self
                .store
                .put_part(&self.to, upload, number, content)
                .await?;
            parts.push(Part { number, tag });
        }
        Ok(parts)
    }
}
