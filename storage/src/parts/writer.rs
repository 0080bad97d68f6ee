//! The writer: gathers bytes into parts, and sends some parts while the next is gathered.
//!
//! Requests run as tasks of their own, so that a call that is dropped leaves none half done; each
//! task keeps the key taken. Invariant: `offset` is `sent` plus what is gathered or kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::PartStore;
use super::budget::{Budget, Buffer, Kept};
use super::payload::{Part, Payload, Tail};
use super::schedule::{part_bytes, smallest_part_bytes};
use super::tail::name_of_tail;
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::key_locks::KeyLock;
use crate::limits::{BUFFER_WAIT_TIME, PART_NUMBER_MAX, PARTS_AT_ONCE};
use crate::store::BlobWriter;

/// What all writers of a store work with.
#[derive(Clone, Debug)]
pub(super) struct Means {
    pub(super) store: Arc<dyn PartStore>,
    pub(super) runtime: Handle,
    pub(super) budget: Arc<Budget>,
    pub(super) first_part_bytes: u64,
}

/// An upload in parts that the store knows of.
#[derive(Debug)]
struct Multipart {
    upload: String,
    parts: BTreeMap<u32, String>,
}

#[derive(Debug)]
pub(super) struct Writer {
    means: Means,
    offset: u64,
    // Bytes in parts that were handed over, whether the store has answered or not.
    sent: u64,
    // Bytes after them.
    gathered: Buffer,
    // The same, when they are also in the store.
    kept: Option<Kept>,
    multipart: Option<Multipart>,
    // Requests that a dropped call may have left; the next one waits for them.
    beginning: Option<JoinHandle<Result<String>>>,
    storing_tail: Option<(Tail, JoinHandle<Result<()>>)>,
    next_number: u32,
    under_way: JoinSet<Result<(u32, String)>>,
    sealing: Sealing,
    tail: Option<Tail>,
    // Tails that no checkpoint names once the latest was applied.
    replaced: Vec<String>,
    durable: Option<Payload>,
    // Whether a former writer may have begun an upload in parts that no checkpoint names.
    has_others: bool,
    is_stopped: bool,
    // How long this writer has waited for memory since it last sent a part or made a checkpoint.
    waited: Duration,
    // Dropped last: the key is free when all requests have ended.
    lock: KeyLock,
}

/// Whether the bytes are the object.
#[derive(Debug)]
enum Sealing {
    /// They may become that.
    Open,
    /// They may not: something else was written for this upload.
    Never,
    /// They are becoming that. Nothing else may follow, whatever comes of it.
    UnderWay(JoinHandle<Result<()>>),
    Sealed,
    /// They are not, but unwanted parts follow them that the service cannot skip. More bytes need a
    /// fresh key, as after sealing.
    Blocked,
}

impl Writer {
    /// A writer on a key that nothing was stored under.
    pub(super) fn new(means: Means, lock: KeyLock) -> Self {
        Self {
            offset: 0,
            sent: 0,
            gathered: means.budget.buffer(),
            kept: None,
            multipart: None,
            beginning: None,
            storing_tail: None,
            next_number: 1,
            under_way: JoinSet::new(),
            sealing: Sealing::Open,
            tail: None,
            replaced: Vec::new(),
            durable: None,
            has_others: false,
            is_stopped: false,
            waited: Duration::ZERO,
            means,
            lock,
        }
    }

    /// A writer that goes on from a checkpoint; the store has what it names. `next_number` is above
    /// the number of every part that was ever sent.
    pub(super) fn resumed(means: Means, lock: KeyLock, payload: Payload, next_number: u32) -> Self {
        let mut writer = Self::new(means, lock);
        writer.offset = payload.bytes + payload.tail_bytes();
        writer.sent = payload.bytes;
        writer.next_number = next_number;
        let rules = writer.means.store.rules();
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

    /// A writer on a fresh key that begins with the bytes of a former one: parts that the store has
    /// copied, and what comes after them.
    pub(super) fn taken_over(
        means: Means,
        lock: KeyLock,
        copied: Option<(String, Vec<Part>, u64)>,
        rest: Buffer,
    ) -> Self {
        let mut writer = Self::new(means, lock);
        if let Some((upload, parts, bytes)) = copied {
            writer.sent = bytes;
            writer.next_number = parts.last().map_or(1, |part| part.number + 1);
            let parts = parts.into_iter().map(|part| (part.number, part.tag));
            writer.multipart = Some(Multipart {
                upload,
                parts: parts.collect(),
            });
        }
        writer.offset = writer.sent + rest.len();
        writer.gathered = rest;
        writer.sealing = Sealing::Never;
        writer
    }

    fn key(&self) -> &str {
        self.lock.key().as_str()
    }

    /// Refuses to go on after an error.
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

    /// Runs a request to its end, even if nobody waits for it.
    fn start<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> JoinHandle<Result<T>> {
        let tenure = self.lock.tenure();
        self.means.runtime.spawn(async move {
            let result = request.await;
            drop(tenure);
            result
        })
    }

    /// The smallest and the preferred size of the next part.
    fn part_bytes(&self) -> (u64, u64) {
        if let Some(bytes) = self.means.store.rules().equal_bytes {
            return (bytes, bytes);
        }
        // By count: part numbers have a gap for each change of owner.
        let stored = self.multipart.as_ref().map_or(0, |found| found.parts.len());
        let count = u32::try_from(stored + self.under_way.len() + 1).unwrap_or(PART_NUMBER_MAX);
        let smallest = smallest_part_bytes(count);
        if self.gathered.has_spare() {
            return (smallest, smallest);
        }
        let most = self.means.budget.part_bytes_max();
        let preferred = part_bytes(count, self.means.first_part_bytes, most);
        (smallest, preferred.max(smallest))
    }

    /// Takes in the answer of one part.
    fn record(
        &mut self,
        answer: Result<Result<(u32, String)>, tokio::task::JoinError>,
    ) -> Result<()> {
        let result = joined("upload part", answer).map(|(number, tag)| {
            if let Some(multipart) = &mut self.multipart {
                multipart.parts.insert(number, tag);
            }
        });
        self.stop(result)
    }

    /// Waits until all parts are stored. Can be dropped: the next call waits for the same.
    async fn settle(&mut self) -> Result<()> {
        while let Some(answer) = self.under_way.join_next().await {
            self.record(answer)?;
        }
        Ok(())
    }

    /// Brings back the bytes of a tail that was kept or has to be read.
    async fn recall(&mut self) -> Result<()> {
        if let Some(buffer) = self.kept.take().and_then(Kept::take) {
            self.gathered = buffer;
        }
        let missing = self.offset - self.sent - self.gathered.len();
        if missing == 0 {
            return Ok(());
        }
        let Some(tail) = self.tail.clone() else {
            return Ok(());
        };
        let mut buffer = self.means.budget.buffer();
        let began = Instant::now();
        let reserved = buffer.reserve(tail.bytes, self.patience()).await;
        self.waited += began.elapsed();
        reserved?;
        let store = Arc::clone(&self.means.store);
        let reading = self.start(async move { store.get(&tail.name, 0..tail.bytes).await });
        let read = joined("read upload tail", reading.await);
        let bytes = self.stop(read)?;
        buffer.push(&bytes)?;
        self.gathered = buffer;
        Ok(())
    }

    /// How long this writer may still wait for memory. Who has waited too long, all in all, is
    /// told; nothing is lost by that.
    fn patience(&self) -> Duration {
        BUFFER_WAIT_TIME.saturating_sub(self.waited)
    }

    /// Sends what is gathered as the next part; waits while enough others are on their way.
    async fn send_part(&mut self) -> Result<()> {
        while self.under_way.len() >= PARTS_AT_ONCE
            && let Some(answer) = self.under_way.join_next().await
        {
            self.record(answer)?;
        }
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
        // From here on nothing waits, so that a dropped call has done all of it or nothing.
        let (store, key) = (Arc::clone(&self.means.store), self.key().to_owned());
        let number = self.next_number;
        let mut fresh = self.means.budget.buffer();
        let (mut bytes, tenure) = (self.gathered.share(), self.lock.tenure());
        if let Some(equal) = store.rules().equal_bytes {
            fresh.push(&bytes.split_off(bytes.len().min(equal as usize)))?;
        }
        let buffer = std::mem::replace(&mut self.gathered, fresh);
        self.waited = Duration::ZERO;
        self.next_number += 1;
        self.sent += bytes.len() as u64;
        let request = async move {
            let tag = store.put_part(&key, &upload, number, bytes).await;
            drop((buffer, tenure));
            Ok((number, tag?))
        };
        self.under_way.spawn_on(request, &self.means.runtime);
        Ok(())
    }

    /// The id of the upload in parts, which is begun if there is none.
    async fn begin(&mut self) -> Result<String> {
        if let Some(multipart) = &self.multipart {
            return Ok(multipart.upload.clone());
        }
        self.sealing = Sealing::Never;
        if self.beginning.is_none() {
            let (store, key) = (Arc::clone(&self.means.store), self.key().to_owned());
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

    /// Waits for the request that makes the bytes the object.
    async fn settle_sealing(&mut self) -> Result<()> {
        if let Sealing::UnderWay(request) = &mut self.sealing {
            let result = joined("write object", request.await);
            self.sealing = Sealing::Sealed;
            self.stop(result)?;
        }
        Ok(())
    }

    /// Stores the bytes as the object.
    async fn seal(&mut self) -> Result<()> {
        let (store, key) = (Arc::clone(&self.means.store), self.key().to_owned());
        let fresh = self.means.budget.buffer();
        let mut buffer = std::mem::replace(&mut self.gathered, fresh);
        let request = async move {
            let stored = store.put(&key, buffer.share()).await;
            drop(buffer);
            stored
        };
        self.sent = self.offset;
        self.sealing = Sealing::UnderWay(self.start(request));
        self.settle_sealing().await
    }

    /// Makes what is gathered durable without ending a part that is far from full.
    async fn store_rest(&mut self) -> Result<()> {
        let (smallest, preferred) = self.part_bytes();
        while self.gathered.len() >= smallest.max(preferred / 2) {
            self.send_part().await?;
        }
        self.settle().await?;
        self.tail = None;
        if self.gathered.is_empty() {
            return Ok(());
        }
        if self.storing_tail.is_none() {
            let name = name_of_tail(self.key());
            let (bytes, size) = (self.gathered.share(), self.gathered.len());
            let (store, to) = (Arc::clone(&self.means.store), name.clone());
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

    /// Waits for a tail that nobody was told of, and which what follows makes useless.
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

    /// Removes tails in the background: nobody waits for that, and the sweep takes what remains.
    fn remove(&mut self, names: Vec<String>) {
        if names.is_empty() {
            return;
        }
        let store = Arc::clone(&self.means.store);
        self.start(async move {
            if let Err(error) = store.remove(names).await {
                tracing::debug!(%error, "failed to delete obsolete upload tails");
            }
            Ok(())
        });
    }

    /// Ends what former writers have begun beside the object. Only once that is there, and by its
    /// own id: nothing else tells for certain which upload it is made of.
    fn end_others(&self) {
        let (store, key) = (Arc::clone(&self.means.store), self.key().to_owned());
        let kept = self.multipart.as_ref().map(|kept| kept.upload.clone());
        self.start(async move {
            if let Err(error) = store.end_others(&key, kept.as_deref()).await {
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

/// The answer of a task. One that ended without an answer may have done anything.
pub(crate) fn joined<T>(
    action: &str,
    answer: Result<Result<T>, tokio::task::JoinError>,
) -> Result<T> {
    answer.unwrap_or_else(|error| {
        Err(Error::Unavailable {
            subject: action.to_owned(),
            source: error.into(),
        })
    })
}

impl Drop for Writer {
    fn drop(&mut self) {
        // They end by themselves: a request that is cut off may have been done or not.
        self.under_way.detach_all();
    }
}

#[async_trait]
impl BlobWriter for Writer {
    fn offset(&self) -> u64 {
        self.offset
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
        self.recall().await?;
        let (smallest, preferred) = self.part_bytes();
        while self.gathered.len() >= preferred {
            self.send_part().await?;
        }
        let more = bytes.len() as u64;
        if !self.gathered.try_reserve(more) {
            // What is gathered is of more use in the store than here.
            if self.gathered.len() >= smallest {
                self.send_part().await?;
            }
            let (began, patience) = (Instant::now(), self.patience());
            let reserved = self.gathered.reserve(more, patience).await;
            self.waited += began.elapsed();
            reserved?;
        }
        self.gathered.push(&bytes)?;
        self.offset += more;
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.check()?;
        if let (Sealing::Blocked, Some(durable)) = (&self.sealing, &self.durable) {
            return durable.checkpoint(self.means.store.tag());
        }
        self.settle_sealing().await?;
        self.settle().await?;
        let durable = self.durable.as_ref();
        // A tail that a dropped call has sent as a part since is in the way of the next checkpoint.
        let is_durable = durable
            .is_some_and(|at| at.bytes == self.sent && at.bytes + at.tail_bytes() == self.offset);
        if !is_durable && self.offset > 0 && !matches!(self.sealing, Sealing::Sealed) {
            self.recall().await?;
            if matches!(self.sealing, Sealing::Open) {
                self.seal().await?;
            } else {
                self.store_rest().await?;
            }
        }
        if !self.gathered.is_empty() {
            // The store has them, and others may need the memory.
            let fresh = self.means.budget.buffer();
            self.kept = Some(std::mem::replace(&mut self.gathered, fresh).keep());
        }
        self.waited = Duration::ZERO;
        let payload = self.payload();
        let checkpoint = payload.checkpoint(self.means.store.tag())?;
        // Only now does no checkpoint need the former tail any more, once this one was applied.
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
        self.recall().await?;
        if self.multipart.is_none() {
            self.seal().await?;
        } else {
            while !self.gathered.is_empty() {
                self.send_part().await?;
            }
            self.settle().await?;
            let parts = self
                .multipart
                .as_ref()
                .map(Multipart::parts)
                .unwrap_or_default();
            let upload = self.begin().await?;
            let (store, key) = (Arc::clone(&self.means.store), self.key().to_owned());
            let size = self.offset;
            let completing =
                self.start(async move { store.complete(&key, &upload, &parts, size).await });
            let completed = joined("complete multipart upload", completing.await);
            self.stop(completed)?;
        }
        if self.has_others {
            self.end_others();
        }
        let mut leftovers = std::mem::take(&mut self.replaced);
        leftovers.extend(self.tail.take().map(|tail| tail.name));
        let durable = self.durable.take().and_then(|durable| durable.tail);
        leftovers.extend(durable.map(|tail| tail.name));
        self.remove(leftovers);
        Ok(self.offset)
    }
}
