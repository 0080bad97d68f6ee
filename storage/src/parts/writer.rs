//! The multipart writer. It buffers bytes into parts, and sends several parts while it fills the
//! next.
//!
//! Requests run as separate tasks, so that cancelling a call does not interrupt them. Each task
//! keeps the key locked.
//!
//! Invariant: `offset` is `sent` plus the bytes after the last part, which are spilled, buffered,
//! cached or stored in the tail.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};

use super::PartStore;
use super::budget::{Budget, Buffer, Idle};
use super::payload::{Part, Payload, Tail};
use super::schedule::{part_bytes, smallest_part_bytes};
use super::tail::name_of_tail;
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::key_locks::KeyLock;
use crate::limits::{CONCURRENT_PARTS, PART_NUMBER_MAX};
use crate::store::BlobWriter;

mod spill;

/// The state that all writers of a store share.
#[derive(Clone, Debug)]
pub(super) struct WriterContext {
    pub(super) store: Arc<dyn PartStore>,
    pub(super) runtime: Handle,
    pub(super) budget: Arc<Budget>,
    pub(super) first_part_bytes: u64,
}

/// A multipart upload that has been started in the store.
#[derive(Debug)]
struct Multipart {
    upload: String,
    parts: BTreeMap<u32, String>,
}

/// The result of a request that took a buffer's contents.
#[derive(Debug, Default)]
struct Sent {
    // `None` for a spill.
    part: Option<Part>,
    buffer: Option<Idle>,
}

#[derive(Debug)]
pub(super) struct Writer {
    context: WriterContext,
    offset: u64,
    // Bytes in submitted parts, whether or not the store has acknowledged them.
    sent: u64,
    // The objects that hold the first bytes after the submitted parts, in order.
    spills: Vec<Tail>,
    // The waits that the caller has reported since the last part or checkpoint.
    waits: u32,
    // The buffers of stored parts. Reusing them saves a page fault for every 4 KiB.
    recycled: Vec<Idle>,
    // The buffered bytes after the submitted parts and the spills.
    buffered: Buffer,
    // Caches the buffered bytes once they are also stored as a tail.
    kept: Option<Idle>,
    multipart: Option<Multipart>,
    // Requests that a cancelled call may have left in flight. The next call waits for them.
    beginning: Option<JoinHandle<Result<String>>>,
    storing_tail: Option<(Tail, JoinHandle<Result<()>>)>,
    next_number: u32,
    in_flight: JoinSet<Result<Sent>>,
    sealing: Sealing,
    tail: Option<Tail>,
    // Tails that become obsolete once the latest checkpoint is applied.
    replaced: Vec<String>,
    durable: Option<Payload>,
    // Whether a previous writer may have started a multipart upload that no checkpoint refers to.
    has_others: bool,
    is_stopped: bool,
    is_copied: bool,
    // Dropped last. The key is unlocked once all requests have ended.
    lock: KeyLock,
}

/// Whether the upload is sealed, which means stored as the final object with a single request.
#[derive(Debug)]
enum Sealing {
    /// The upload can still be sealed.
    Open,
    /// The upload cannot be sealed, because parts or a tail were written for it.
    Never,
    /// The sealing request is in flight. No more bytes may follow, whatever its result.
    InFlight(JoinHandle<Result<()>>),
    Sealed,
    /// The upload is not sealed, but unwanted parts follow the checkpoint and the service cannot
    /// skip them. More bytes need a fresh key, as after sealing.
    Blocked,
}

impl Writer {
    /// Creates a writer for an unused key.
    pub(super) fn new(context: WriterContext, lock: KeyLock) -> Self {
        Self {
            offset: 0,
            sent: 0,
            spills: Vec::new(),
            waits: 0,
            recycled: Vec::new(),
            buffered: context.budget.buffer(),
            kept: None,
            multipart: None,
            beginning: None,
            storing_tail: None,
            next_number: 1,
            in_flight: JoinSet::new(),
            sealing: Sealing::Open,
            tail: None,
            replaced: Vec::new(),
            durable: None,
            has_others: false,
            is_stopped: false,
            is_copied: false,
            context,
            lock,
        }
    }

    /// Creates a writer that resumes from a checkpoint whose data is in the store. `next_number`
    /// must be higher than the number of every part that was ever sent.
    pub(super) fn resumed(
        context: WriterContext,
        lock: KeyLock,
        payload: Payload,
        next_number: u32,
    ) -> Self {
        let mut writer = Self::new(context, lock);
        writer.offset = payload.bytes + payload.tail_bytes();
        writer.sent = payload.bytes;
        writer.next_number = next_number;
        let rules = writer.context.store.rules();
        writer.sealing = if payload.is_sealed {
            Sealing::Sealed
        } else if rules.needs_all_parts && next_number > payload.next_number + rules.number_gap {
            Sealing::Blocked
        } else {
            Sealing::Never
        };
        writer.has_others = payload.upload.is_empty() && !payload.is_sealed;
        if !payload.upload.is_empty() {
            let parts = payload.parts.iter();
            writer.multipart = Some(Multipart {
                upload: payload.upload.clone(),
                parts: parts.map(|part| (part.number, part.tag.clone())).collect(),
            });
        }
        writer.tail = payload.tail.clone();
        writer.durable = Some(payload);
        writer
    }

    /// Creates a writer for a fresh key that starts with the data of another upload: the parts that
    /// were copied, and the bytes that follow them.
    pub(super) fn taken_over(
        context: WriterContext,
        lock: KeyLock,
        copied: Option<(String, Vec<Part>, u64)>,
        rest: Buffer,
    ) -> Self {
        let mut writer = Self::new(context, lock);
        if let Some((upload, parts, bytes)) = copied {
            writer.is_copied = true;
            writer.sent = bytes;
            writer.next_number = parts.last().map_or(1, |part| part.number + 1);
            let parts = parts.into_iter().map(|part| (part.number, part.tag));
            writer.multipart = Some(Multipart {
                upload,
                parts: parts.collect(),
            });
        }
        writer.offset = writer.sent + rest.len();
        writer.buffered = rest;
        writer.sealing = Sealing::Never;
        writer
    }

    fn key(&self) -> &str {
        self.lock.key().as_str()
    }

    /// Fails with [`Error::Stopped`] after an earlier error.
    fn check(&self) -> Result<()> {
        if self.is_stopped {
            let subject = self.key().to_owned();
            return Err(Error::Stopped { subject });
        }
        Ok(())
    }

    fn stop<T>(&mut self, result: Result<T>) -> Result<T> {
        self.is_stopped |= result.is_err();
        result
    }

    /// Spawns a request that runs to completion even if the caller stops waiting.
    fn start<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> JoinHandle<Result<T>> {
        let lease = self.lock.lease();
        self.context.runtime.spawn(async move {
            let result = request.await;
            drop(lease);
            result
        })
    }

    /// Returns the minimum and the preferred size of the next part.
    fn part_bytes(&self) -> (u64, u64) {
        if let Some(bytes) = self.context.store.rules().equal_bytes {
            return (bytes, bytes);
        }
        // Use the part count, because part numbers have a gap for each change of owner.
        let stored = self.multipart.as_ref().map_or(0, |found| found.parts.len());
        let count = u32::try_from(stored + self.in_flight.len() + 1).unwrap_or(PART_NUMBER_MAX);
        let smallest = smallest_part_bytes(count);
        if self.buffered.has_spare() {
            return (smallest, smallest);
        }
        let most = self.context.budget.part_bytes_max();
        let preferred = part_bytes(count, self.context.first_part_bytes, most);
        (smallest, preferred.max(smallest))
    }

    /// Records the result of one part or spill.
    fn record(&mut self, response: Result<Result<Sent>, tokio::task::JoinError>) -> Result<()> {
        let result = joined("upload part", response).map(|Sent { part, buffer }| {
            if let (Some(multipart), Some(part)) = (&mut self.multipart, part) {
                multipart.parts.insert(part.number, part.tag);
            }
            self.recycled.extend(buffer);
        });
        self.stop(result)
    }

    /// Records the requests that have ended, and waits while the maximum number is in flight.
    async fn wait_for_slot(&mut self) -> Result<()> {
        while let Some(response) = self.in_flight.try_join_next() {
            self.record(response)?;
        }
        while self.in_flight.len() >= CONCURRENT_PARTS
            && let Some(response) = self.in_flight.join_next().await
        {
            self.record(response)?;
        }
        Ok(())
    }

    /// Returns a buffer for the next part. A slow upload recycles nothing, because a recycled buffer
    /// holds the memory of a whole part from its first byte.
    fn next_buffer(&mut self) -> Buffer {
        if self.is_slow() {
            self.recycled.clear();
        }
        let recycled = std::iter::from_fn(|| self.recycled.pop()).find_map(Idle::take);
        recycled.unwrap_or_else(|| self.context.budget.buffer())
    }

    /// Waits until all parts are stored. If this call is cancelled, the next one waits for the same
    /// parts.
    async fn settle(&mut self) -> Result<()> {
        while let Some(response) = self.in_flight.join_next().await {
            self.record(response)?;
        }
        Ok(())
    }

    /// Restores the tail to the buffer, from the cache or else from the store.
    async fn restore_tail(&mut self) -> Result<()> {
        if let Some(buffer) = self.kept.take().and_then(Idle::take) {
            self.buffered = buffer;
        }
        let missing = self.offset - self.sent - self.unsent();
        if missing == 0 {
            return Ok(());
        }
        let Some(tail) = self.tail.clone() else {
            return Ok(());
        };
        let mut buffer = self.context.budget.buffer();
        buffer.reserve(tail.bytes).await?;
        let store = Arc::clone(&self.context.store);
        let reading = self.start(async move { store.get(&tail.name, 0..tail.bytes).await });
        let read = joined("read upload tail", reading.await);
        let bytes = self.stop(read)?;
        buffer.push(&bytes)?;
        self.buffered = buffer;
        Ok(())
    }

    /// Sends the spilled and buffered bytes as the next part. Waits while the maximum number of
    /// parts is in flight.
    async fn send_part(&mut self) -> Result<()> {
        self.gather().await?;
        self.wait_for_slot().await?;
        if self.next_number > PART_NUMBER_MAX {
            let source = format!(
                "the upload reached the limit of {PART_NUMBER_MAX} parts; raise the driver's \
                 chunksize or buffermemory"
            );
            let subject = format!("write {}", self.key());
            let source = source.into();
            return self.stop(Err(Error::NoSpace { subject, source }));
        }
        let upload = self.begin().await?;
        // There is no await from here on, so a cancelled call has done either all of this or none
        // of it.
        let (store, key) = (Arc::clone(&self.context.store), self.key().to_owned());
        let (number, recycles) = (self.next_number, !self.is_slow());
        let mut fresh = self.next_buffer();
        let (mut bytes, lease) = (self.buffered.share(), self.lock.lease());
        if let Some(equal) = store.rules().equal_bytes {
            fresh.push(&bytes.split_off(bytes.len().min(equal as usize)))?;
        }
        let buffer = std::mem::replace(&mut self.buffered, fresh);
        self.waits = 0;
        self.next_number += 1;
        self.sent += bytes.len() as u64;
        let request = async move {
            let tag = store.put_part(&key, &upload, number, bytes).await;
            let buffer = recycles.then_some(buffer).and_then(Buffer::recycle);
            drop(lease);
            let part = Some(Part { number, tag: tag? });
            Ok(Sent { part, buffer })
        };
        self.in_flight.spawn_on(request, &self.context.runtime);
        Ok(())
    }

    /// Returns the multipart upload ID, starting the upload if necessary.
    async fn begin(&mut self) -> Result<String> {
        if let Some(multipart) = &self.multipart {
            return Ok(multipart.upload.clone());
        }
        self.sealing = Sealing::Never;
        if self.beginning.is_none() {
            let (store, key) = (Arc::clone(&self.context.store), self.key().to_owned());
            self.beginning = Some(self.start(async move { store.begin(&key).await }));
        }
        let begun = match &mut self.beginning {
            Some(beginning) => joined("start multipart upload", beginning.await),
            None => Err(Error::corrupt(
                self.key(),
                "multipart upload was not started",
            )),
        };
        self.beginning = None;
        let upload = self.stop(begun)?;
        self.multipart = Some(Multipart {
            upload: upload.clone(),
            parts: BTreeMap::new(),
        });
        Ok(upload)
    }

    /// Waits for the sealing request, if one is in flight.
    async fn settle_sealing(&mut self) -> Result<()> {
        if let Sealing::InFlight(request) = &mut self.sealing {
            let result = joined("write object", request.await);
            self.sealing = Sealing::Sealed;
            self.stop(result)?;
        }
        Ok(())
    }

    /// Stores the buffered bytes as the final object.
    async fn seal(&mut self) -> Result<()> {
        let (store, key) = (Arc::clone(&self.context.store), self.key().to_owned());
        let fresh = self.context.budget.buffer();
        let mut buffer = std::mem::replace(&mut self.buffered, fresh);
        let request = async move {
            let stored = store.put(&key, buffer.share()).await;
            drop(buffer);
            stored
        };
        self.sent = self.offset;
        self.sealing = Sealing::InFlight(self.start(request));
        self.settle_sealing().await
    }

    /// Makes the buffered bytes durable. They are sent as a part if it would be at least half full
    /// and meet the minimum size, and are otherwise stored as a tail.
    async fn store_rest(&mut self) -> Result<()> {
        let (smallest, preferred) = self.part_bytes();
        while self.buffered.len() >= smallest.max(preferred / 2) {
            self.send_part().await?;
        }
        self.settle().await?;
        self.tail = None;
        if self.buffered.is_empty() {
            return Ok(());
        }
        if self.storing_tail.is_none() {
            let name = name_of_tail(self.key());
            let (bytes, size) = (self.buffered.share(), self.buffered.len());
            let (store, to) = (Arc::clone(&self.context.store), name.clone());
            let storing = self.start(async move { store.put(&to, bytes).await });
            self.storing_tail = Some((Tail { name, bytes: size }, storing));
        }
        self.tail = self.settle_tail().await?;
        Ok(())
    }

    /// Waits for the request that stores a tail, if there is one.
    async fn settle_tail(&mut self) -> Result<Option<Tail>> {
        let Some((_, storing)) = &mut self.storing_tail else {
            return Ok(None);
        };
        let stored = joined("write upload tail", storing.await);
        let tail = self.storing_tail.take().map(|(tail, _)| tail);
        self.stop(stored)?;
        Ok(tail)
    }

    /// Waits for a tail that a cancelled checkpoint left in flight, and marks it as obsolete. No
    /// checkpoint refers to it, and the next operation supersedes it.
    async fn forget_tail(&mut self) -> Result<()> {
        let useless = self.settle_tail().await?;
        self.replaced.extend(useless.map(|tail| tail.name));
        Ok(())
    }

    fn payload(&self) -> Payload {
        let (upload, parts) = match &self.multipart {
            Some(multipart) => (multipart.upload.clone(), multipart.parts()),
            None => (String::new(), Vec::new()),
        };
        Payload {
            is_sealed: matches!(self.sealing, Sealing::Sealed),
            upload,
            next_number: self.next_number,
            bytes: self.sent,
            parts,
            tail: self.tail.clone(),
        }
    }

    /// Deletes tails in the background. The sweep deletes any that remain.
    fn remove(&mut self, names: Vec<String>) {
        if names.is_empty() {
            return;
        }
        let store = Arc::clone(&self.context.store);
        self.start(async move {
            if let Err(error) = store.remove(names).await {
                tracing::debug!(%error, "failed to delete obsolete upload tails");
            }
            Ok(())
        });
    }

    /// Aborts, in the background, the multipart uploads that previous writers started on this key.
    /// Call this only once the object exists. The object's own upload is excluded by ID, because
    /// nothing else reliably identifies it.
    fn abort_others(&self) {
        let (store, key) = (Arc::clone(&self.context.store), self.key().to_owned());
        let kept = self.multipart.as_ref().map(|kept| kept.upload.clone());
        self.start(async move {
            if let Err(error) = store.abort_others(&key, kept.as_deref()).await {
                tracing::debug!(%error, key, "failed to abort stale multipart uploads");
            }
            Ok(())
        });
    }
}

impl Multipart {
    fn parts(&self) -> Vec<Part> {
        let parts = self.parts.iter();
        parts
            .map(|(number, tag)| Part {
                number: *number,
                tag: tag.clone(),
            })
            .collect()
    }
}

/// Returns the result of a task. A task that ended without a result has an unknown outcome, which
/// is reported as [`Error::Unavailable`].
pub(crate) fn joined<T>(
    action: &str,
    response: Result<Result<T>, tokio::task::JoinError>,
) -> Result<T> {
    response.unwrap_or_else(|error| {
        Err(Error::Unavailable {
            subject: action.to_owned(),
            source: error.into(),
        })
    })
}

impl Drop for Writer {
    fn drop(&mut self) {
        // Let the requests finish, because an aborted request may or may not take effect.
        self.in_flight.detach_all();
    }
}

#[async_trait]
impl BlobWriter for Writer {
    fn offset(&self) -> u64 {
        self.offset
    }

    fn is_copied(&self) -> bool {
        self.is_copied
    }

    fn is_sealed(&self) -> bool {
        !matches!(self.sealing, Sealing::Open | Sealing::Never)
    }

    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        self.check()?;
        if bytes.is_empty() {
            return Ok(());
        }
        if self.is_sealed() {
            let key = self.key().to_owned();
            return Err(Error::Sealed { key });
        }
        self.forget_tail().await?;
        self.restore_tail().await?;
        let (smallest, preferred) = self.part_bytes();
        // Spilling is costly, so a part with spills is sent as early as possible.
        let full = if self.spills.is_empty() {
            preferred
        } else {
            smallest
        };
        while self.unsent() >= full {
            self.send_part().await?;
        }
        let more = bytes.len() as u64;
        if !self.buffered.try_reserve(more) {
            // Free memory by sending the buffered bytes, if they are enough for a part.
            if self.unsent() >= smallest {
                self.send_part().await?;
            }
            // Wait for enough to complete a part. If all waiting uploads shared the freed memory
            // chunk by chunk, none could send one. A sender that makes the node wait would leave
            // that memory unused.
            let wanted = match self.waits {
                0 => more.max(smallest.saturating_sub(self.unsent())),
                _ => more,
            };
            self.buffered.reserve(wanted).await?;
        }
        self.buffered.push(&bytes)?;
        self.offset += more;
        Ok(())
    }

    async fn yield_memory(&mut self) -> Result<()> {
        self.check()?;
        self.waits = self.waits.saturating_add(1);
        if !self.is_slow() || self.buffered.is_empty() || self.buffered.try_hold_slowly() {
            return Ok(());
        }
        self.forget_tail().await?;
        let (smallest, _) = self.part_bytes();
        if self.unsent() >= smallest {
            self.send_part().await
        } else {
            self.spill().await
        }
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.check()?;
        if let (Sealing::Blocked, Some(durable)) = (&self.sealing, &self.durable) {
            return durable.checkpoint(self.context.store.tag());
        }
        self.settle_sealing().await?;
        self.settle().await?;
        let durable = self.durable.as_ref();
        // Compare `sent` too: if a cancelled call has since sent the tail as a part, the next
        // checkpoint must no longer include that tail.
        let is_durable = durable
            .is_some_and(|at| at.bytes == self.sent && at.bytes + at.tail_bytes() == self.offset);
        if !is_durable && self.offset > 0 && !matches!(self.sealing, Sealing::Sealed) {
            self.restore_tail().await?;
            self.gather().await?;
            if matches!(self.sealing, Sealing::Open) {
                self.seal().await?;
            } else {
                self.store_rest().await?;
            }
        }
        let rest = std::mem::replace(&mut self.buffered, self.context.budget.buffer());
        if !rest.is_empty() {
            // The store has these bytes, so let other uploads evict them.
            self.kept = Some(rest.keep());
        }
        self.recycled.clear();
        self.waits = 0;
        let payload = self.payload();
        let checkpoint = payload.checkpoint(self.context.store.tag())?;
        // The previous tail becomes obsolete only now, and may be deleted only after this
        // checkpoint is applied.
        let former = self.durable.take().and_then(|durable| durable.tail);
        let former = former.filter(|former| payload.tail.as_ref() != Some(former));
        self.replaced.extend(former.map(|tail| tail.name));
        self.durable = Some(payload);
        Ok(checkpoint)
    }

    async fn checkpoint_applied(&mut self) -> Result<()> {
        let replaced = std::mem::take(&mut self.replaced);
        self.remove(replaced);
        Ok(())
    }

    async fn finish(mut self: Box<Self>) -> Result<u64> {
        self.check()?;
        self.settle_sealing().await?;
        if matches!(self.sealing, Sealing::Sealed) {
            return Ok(self.offset);
        }
        self.forget_tail().await?;
        self.restore_tail().await?;
        self.gather().await?;
        if self.multipart.is_none() {
            self.seal().await?;
        } else {
            while !self.buffered.is_empty() {
                self.send_part().await?;
            }
            self.settle().await?;
            let parts = self
                .multipart
                .as_ref()
                .map(Multipart::parts)
                .unwrap_or_default();
            let upload = self.begin().await?;
            let (store, key) = (Arc::clone(&self.context.store), self.key().to_owned());
            let size = self.offset;
            let completing =
                self.start(async move { store.complete(&key, &upload, &parts, size).await });
            let completed = joined("complete multipart upload", completing.await);
            self.stop(completed)?;
        }
        if self.has_others {
            self.abort_others();
        }
        let mut leftovers = std::mem::take(&mut self.replaced);
        leftovers.extend(self.tail.take().map(|tail| tail.name));
        let durable = self.durable.take().and_then(|durable| durable.tail);
        leftovers.extend(durable.map(|tail| tail.name));
        self.remove(leftovers);
        Ok(self.offset)
    }
}
