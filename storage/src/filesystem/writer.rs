//! The filesystem writer. It buffers bytes into batches and writes one batch while it fills the
//! next.
//!
//! It holds at most two batches, one being filled and one being written, plus the part of a chunk
//! that extends beyond them. Batches end at file offsets that are multiples of the batch size,
//! except for the last batch of a call that syncs, and except when so many uploads are active that
//! each may buffer only a little.
//!
//! After the first batch, each is an aligned buffer that is written with direct I/O.
//!
//! Invariant: `offset` is `submitted` plus the bytes in `aligned` and then those in `buffered`.

use std::collections::VecDeque;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use super::blocking;
use super::direct::{Buffer, Buffers};
use super::opening::Name;
use super::target::{Batch, Target};
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::key_locks::KeyLock;
use crate::limits::{
    BATCH_BYTES, BATCH_CHUNKS, DIRECT_AFTER_BYTES, SEALED_FILE_BYTES_MAX, SMALL_BATCH_BYTES,
    SMALL_CHUNK_BYTES, WRITEBACK_BYTES,
};
use crate::store::BlobWriter;

/// Identifies the driver and format in a checkpoint. Never change it; a new format needs a new tag.
const CHECKPOINT_TAG: &[u8] = b"fs1";

/// The tag of a checkpoint that sealed its object.
const SEALED_TAG: &[u8] = b"fs1 sealed";

/// Returns whether the checkpoint sealed its object. Fails if it belongs to another driver.
pub(super) fn is_sealing(checkpoint: &Checkpoint) -> Result<bool> {
    if checkpoint.payload() == SEALED_TAG {
        return Ok(true);
    }
    checkpoint.expect_payload(CHECKPOINT_TAG).map(|()| false)
}

/// Limits the memory that all uploads together may use.
#[derive(Clone, Debug)]
pub(super) struct Permits {
    /// One permit for each large batch.
    pub(super) batches: Arc<Semaphore>,
    /// One permit for each upload that uses direct I/O.
    pub(super) direct: Arc<Semaphore>,
}

/// Whether a checkpoint gives the file its final name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sealing {
    /// There has been no checkpoint yet.
    Possible,
    /// The first checkpoint will seal the upload if it is small.
    Wanted,
    Never,
    /// The rename is done or in flight.
    Sealed,
}

#[derive(Debug)]
pub(super) struct Writer {
    target: Arc<Target>,
    permits: Permits,
    permit: Option<OwnedSemaphorePermit>,
    // Released at each checkpoint, because the upload may then stay idle.
    direct: Option<Arc<Buffers>>,
    aligned: Option<Buffer>,
    buffered: VecDeque<Bytes>,
    offset: u64,
    // The file offset at which the next batch starts.
    submitted: u64,
    // The offset that this writer's latest checkpoint made durable, if there was one.
    durable: Option<u64>,
    in_flight: Option<JoinHandle<Result<()>>>,
    // A background fsync, and the offset at which the latest one started.
    writeback: Option<JoinHandle<Result<()>>>,
    writeback_offset: u64,
    sealing: Sealing,
    is_stopped: bool,
    // Dropped last. The key is unlocked once all tasks that use the file have ended.
    lock: KeyLock,
}

impl Writer {
    pub(super) fn new(lock: KeyLock, target: Target, permits: Permits) -> Self {
        let offset = target.offset;
        let sealing = match target.name {
            Name::New => Sealing::Possible,
            Name::Partial => Sealing::Never,
            Name::Final => Sealing::Sealed,
        };
        Self {
            target: Arc::new(target),
            permits,
            permit: None,
            direct: None,
            aligned: None,
            buffered: VecDeque::new(),
            offset,
            submitted: offset,
            durable: None,
            in_flight: None,
            writeback: None,
            writeback_offset: offset,
            sealing,
            is_stopped: false,
            lock,
        }
    }

    /// Waits for the task in flight. If this call is cancelled, the next one waits for the same
    /// task.
    async fn settle(&mut self) -> Result<()> {
        if self.is_stopped {
            let subject = self.target.partial().display().to_string();
            return Err(Error::Stopped { subject });
        }
        let Some(work) = &mut self.in_flight else {
            return Ok(());
        };
        let result = blocking::joined("write", work.await);
        self.in_flight = None;
        // After a failed write or fsync, the kernel may discard the data and mark its pages clean,
        // so no later success can be trusted.
        self.is_stopped = result.is_err();
        result
    }

    /// Starts writing the buffered bytes, up to the last file offset that is a multiple of the
    /// batch size. The kernel caches aligned writes in larger units, which are cheaper to send
    /// later.
    async fn start_batch(&mut self) -> Result<()> {
        if let Some(aligned) = &self.aligned {
            let end = self.submitted + aligned.bytes().len() as u64;
            self.start_until(end, Target::write).await?;
            // A direct write leaves nothing to flush.
            self.writeback_offset = end;
            return Ok(());
        }
        let aligned = self.offset - self.offset % BATCH_BYTES as u64;
        let is_past = aligned > self.submitted;
        let end = if is_past { aligned } else { self.offset };
        self.start_until(end, Target::write).await?;
        self.start_writeback().await
    }

    /// Flushes to disk while more data arrives, so that the final fsync has little left to do.
    async fn start_writeback(&mut self) -> Result<()> {
        let is_due = self.submitted - self.writeback_offset >= WRITEBACK_BYTES;
        if is_due && self.writeback.as_ref().is_none_or(JoinHandle::is_finished) {
            self.join_writeback().await?;
            self.writeback_offset = self.submitted;
            let target = Arc::clone(&self.target);
            self.writeback = Some(tokio::task::spawn_blocking(move || target.sync_data()));
        }
        Ok(())
    }

    /// Waits for the background fsync. This must precede any acknowledgement, because the kernel
    /// reports a write error to only one fsync.
    async fn join_writeback(&mut self) -> Result<()> {
        let Some(writeback) = &mut self.writeback else {
            return Ok(());
        };
        let result = blocking::joined("fsync", writeback.await);
        self.writeback = None;
        self.is_stopped |= result.is_err();
        result
    }

    /// Waits for earlier tasks, then starts `work` on all buffered bytes.
    async fn start<W>(&mut self, work: W) -> Result<()>
    where
        W: FnOnce(&Target, Batch) -> Result<()> + Send + 'static,
    {
        self.join_writeback().await?;
        self.start_until(self.offset, work).await?;
        self.direct = None;
        Ok(())
    }

    async fn start_until<W>(&mut self, end: u64, work: W) -> Result<()>
    where
        W: FnOnce(&Target, Batch) -> Result<()> + Send + 'static,
    {
        self.settle().await?;
        let aligned = self.aligned.take();
        let aligned_bytes = aligned.as_ref().map_or(0, |it| it.bytes().len());
        let batch = Batch {
            position: self.submitted,
            aligned,
            chunks: self.take(end - self.submitted - aligned_bytes as u64),
            _permit: self.permit.take(),
        };
        self.submitted = end;
        let target = Arc::clone(&self.target);
        self.in_flight = Some(tokio::task::spawn_blocking(move || work(&target, batch)));
        Ok(())
    }

    /// Removes and returns the first `left` bytes of the chunks, splitting one if necessary.
    fn take(&mut self, mut left: u64) -> VecDeque<Bytes> {
        let mut taken = VecDeque::new();
        while left > 0
            && let Some(mut chunk) = self.buffered.pop_front()
        {
            if chunk.len() as u64 > left {
                self.buffered.push_front(chunk.split_off(left as usize));
            }
            left -= chunk.len() as u64;
            taken.push_back(chunk);
        }
        taken
    }

    fn buffer(&mut self, bytes: Bytes) {
        self.offset += bytes.len() as u64;
        if bytes.len() < SMALL_CHUNK_BYTES {
            self.buffered.push_back(Bytes::copy_from_slice(&bytes));
        } else {
            self.buffered.push_back(bytes);
        }
    }

    /// Moves the chunks into an aligned buffer, if the next batch can be written directly.
    fn align(&mut self) {
        if self.aligned.is_none()
            && !self.buffered.is_empty()
            && self.submitted >= DIRECT_AFTER_BYTES
            && self.submitted.is_multiple_of(BATCH_BYTES as u64)
        {
            let direct = self.direct.take();
            self.direct = direct.or_else(|| Buffers::acquire(&self.permits.direct));
            self.aligned = self.direct.as_ref().and_then(Buffers::take);
        }
        while let Some(aligned) = &mut self.aligned
            && !aligned.is_full()
            && let Some(chunk) = self.buffered.front_mut()
        {
            aligned.fill(chunk);
            if chunk.is_empty() {
                self.buffered.pop_front();
            }
        }
    }

    /// Returns whether the buffered bytes must be written now. Tries to acquire a permit for a
    /// large batch once they fill a small one.
    fn is_batch_full(&mut self) -> bool {
        self.align();
        if let Some(aligned) = &self.aligned {
            return aligned.is_full();
        }
        let bytes = self.offset - self.submitted;
        if bytes >= BATCH_BYTES as u64 || self.buffered.len() >= BATCH_CHUNKS {
            return true;
        }
        if bytes < SMALL_BATCH_BYTES as u64 || self.permit.is_some() {
            return false;
        }
        self.permit = Arc::clone(&self.permits.batches).try_acquire_owned().ok();
        self.permit.is_none()
    }
}

#[async_trait]
impl BlobWriter for Writer {
    fn offset(&self) -> u64 {
        self.offset
    }

    fn is_sealed(&self) -> bool {
        self.sealing == Sealing::Sealed
    }

    fn expect_finish(&mut self) {
        if self.sealing == Sealing::Possible {
            self.sealing = Sealing::Wanted;
        }
    }

    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        if self.is_sealed() && !self.is_stopped {
            let key = self.lock.key().to_string();
            return Err(Error::Sealed { key });
        }
        while self.is_stopped || self.is_batch_full() {
            // The batch is full here only if an earlier call was cancelled before it started the
            // batch.
            self.start_batch().await?;
        }
        if bytes.is_empty() {
            return Ok(());
        }
        self.buffer(bytes);
        while self.is_batch_full() {
            self.start_batch().await?;
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.settle().await?;
        let offset = self.offset;
        if self.sealing == Sealing::Wanted && (1..=SEALED_FILE_BYTES_MAX).contains(&offset) {
            self.start(move |target, batch| target.finish(batch, offset))
                .await?;
            self.sealing = Sealing::Sealed;
            self.settle().await?;
        }
        if self.is_sealed() {
            return Checkpoint::new(offset, SEALED_TAG);
        }
        self.sealing = Sealing::Never;
        if self.durable != Some(offset) {
            self.start(Target::checkpoint).await?;
            self.settle().await?;
            self.durable = Some(offset);
        }
        Checkpoint::new(self.offset, CHECKPOINT_TAG)
    }

    async fn finish(mut self: Box<Self>) -> Result<u64> {
        let size = self.offset;
        if self.is_sealed() {
            self.start(move |target, _nothing| target.check_sealed(size))
                .await?;
        } else if self.durable == Some(size) {
            self.start(move |target, _nothing| target.publish(size))
                .await?;
        } else {
            self.start(move |target, batch| target.finish(batch, size))
                .await?;
        }
        self.settle().await?;
        Ok(self.offset)
    }
}
