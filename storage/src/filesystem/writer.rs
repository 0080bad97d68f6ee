//! The filesystem writer. It buffers bytes into batches and writes one batch while it fills the
//! next.
//!
//! It holds at most two batches, one being filled and one being written, plus the part of a chunk
//! that extends beyond them. Batches end at file offsets that are multiples of the batch size,
//! except for the last batch of a call that syncs, and except when so many uploads are active that
//! each may buffer only a little.
//!
//! Invariant: `offset` is `submitted` plus the number of buffered bytes.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use roadstead_crash::{Point, point};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use super::blocking;
use super::directories;
use super::opening::{Opened, Opening};
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::key_locks::KeyLock;
use crate::limits::{
    BATCH_BYTES, BATCH_CHUNKS, SMALL_BATCH_BYTES, SMALL_CHUNK_BYTES, WRITEBACK_BYTES,
};
use crate::store::BlobWriter;

/// Identifies the driver and format in every checkpoint. Never change it; a new format needs a new
/// tag.
pub(super) const CHECKPOINT_TAG: &[u8] = b"fs1";

/// The file being written, shared with tasks on the blocking pool.
#[derive(Debug)]
pub(super) struct Target {
    file: File,
    opening: Opening,
    offset: u64,
    is_name_durable: AtomicBool,
}

impl Target {
    pub(super) fn new(opening: Opening, opened: Opened) -> Self {
        let Opened {
            file,
            offset,
            is_name_durable,
        } = opened;
        Self {
            file,
            opening,
            offset,
            is_name_durable: AtomicBool::new(is_name_durable),
        }
    }

    fn partial(&self) -> &Path {
        &self.opening.paths.partial
    }

    fn write(&self, batch: Batch) -> Result<()> {
        point(Point::ObjectWrite);
        write_at(&self.file, &batch.chunks, batch.position)
            .map_err(|error| Error::from_io("write", self.partial(), error))?;
        point(Point::ObjectWritten);
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        self.file
            .sync_data()
            .map_err(|error| Error::from_io("fsync", self.partial(), error))
    }

    fn checkpoint(&self, batch: Batch) -> Result<()> {
        self.write(batch)?;
        self.sync_data()?;
        point(Point::ObjectSynced);
        if !self.is_name_durable.load(Ordering::Relaxed) {
            self.sync_directory()?;
            self.is_name_durable.store(true, Ordering::Relaxed);
        }
        point(Point::ObjectCheckpointed);
        Ok(())
    }

    fn finish(&self, batch: Batch, size: u64) -> Result<()> {
        self.write(batch)?;
        self.file
            .sync_all()
            .map_err(|error| Error::from_io("fsync", self.partial(), error))?;
        self.publish(size)
    }

    /// Checks the file's size and durably renames it to the object. This is the last step of
    /// `finish`, and the only one if a checkpoint has already synced every byte.
    fn publish(&self, size: u64) -> Result<()> {
        let found = self.file.metadata();
        let found = found.map_err(|error| Error::from_io("stat", self.partial(), error))?;
        if found.len() != size {
            // The file was modified externally.
            let reason = format!("wrote {size} bytes, but the file has {}", found.len());
            return Err(Error::corrupt(self.partial().display().to_string(), reason));
        }
        point(Point::ObjectRename);
        // The data is already durable, so the final name never refers to incomplete content.
        fs::rename(self.partial(), &self.opening.paths.object)
            .map_err(|error| Error::from_io("finish", self.partial(), error))?;
        point(Point::ObjectRenamed);
        self.sync_directory()?;
        point(Point::ObjectFinished);
        Ok(())
    }

    fn sync_directory(&self) -> Result<()> {
        match self.partial().parent() {
            Some(directory) => directories::sync(directory),
            None => Ok(()),
        }
    }
}

/// Chunks to write at one position in the file.
#[derive(Debug)]
struct Batch {
    position: u64,
    chunks: VecDeque<Bytes>,
    // Released when the batch has been written.
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
pub(super) struct Writer {
    target: Arc<Target>,
    // Permits for large batches, shared by all writers.
    permits: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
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
    is_stopped: bool,
    // Dropped last. The key is unlocked once all tasks that use the file have ended.
    _lock: KeyLock,
}

impl Writer {
    pub(super) fn new(lock: KeyLock, target: Target, permits: Arc<Semaphore>) -> Self {
        let offset = target.offset;
        Self {
            target: Arc::new(target),
            permits,
            permit: None,
            buffered: VecDeque::new(),
            offset,
            submitted: offset,
            durable: None,
            in_flight: None,
            writeback: None,
            writeback_offset: offset,
            is_stopped: false,
            _lock: lock,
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
        self.start_until(self.offset, work).await
    }

    async fn start_until<W>(&mut self, end: u64, work: W) -> Result<()>
    where
        W: FnOnce(&Target, Batch) -> Result<()> + Send + 'static,
    {
        self.settle().await?;
        let batch = Batch {
            position: self.submitted,
            chunks: self.take_until(end),
            _permit: self.permit.take(),
        };
        self.submitted = end;
        let target = Arc::clone(&self.target);
        self.in_flight = Some(tokio::task::spawn_blocking(move || work(&target, batch)));
        Ok(())
    }

    /// Removes and returns the buffered bytes up to file offset `end`, splitting a chunk that
    /// crosses it.
    fn take_until(&mut self, end: u64) -> VecDeque<Bytes> {
        let mut left = end - self.submitted;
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

    /// Returns whether the buffered bytes must be written now. Tries to acquire a permit for a
    /// large batch once they fill a small one.
    fn is_batch_full(&mut self) -> bool {
        let bytes = self.offset - self.submitted;
        if bytes >= BATCH_BYTES as u64 || self.buffered.len() >= BATCH_CHUNKS {
            return true;
        }
        if bytes < SMALL_BATCH_BYTES as u64 || self.permit.is_some() {
            return false;
        }
        self.permit = Arc::clone(&self.permits).try_acquire_owned().ok();
        self.permit.is_none()
    }
}

#[async_trait]
impl BlobWriter for Writer {
    fn offset(&self) -> u64 {
        self.offset
    }

    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        if self.is_stopped || self.is_batch_full() {
            // The batch is full here only if an earlier call was cancelled before it started the
            // batch.
            self.start_batch().await?;
        }
        if bytes.is_empty() {
            return Ok(());
        }
        self.buffer(bytes);
        if self.is_batch_full() {
            self.start_batch().await?;
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.settle().await?;
        if self.durable != Some(self.offset) {
            let offset = self.offset;
            self.start(Target::checkpoint).await?;
            self.settle().await?;
            self.durable = Some(offset);
        }
        Checkpoint::new(self.offset, CHECKPOINT_TAG)
    }

    async fn finish(mut self: Box<Self>) -> Result<u64> {
        let size = self.offset;
        if self.durable == Some(size) {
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

/// Writes all chunks consecutively, starting at `position`.
fn write_at(file: &File, chunks: &VecDeque<Bytes>, mut position: u64) -> io::Result<()> {
    let mut slices: Vec<_> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
    let mut rest = slices.as_mut_slice();
    while !rest.is_empty() {
        match rustix::io::pwritev(file, rest, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
