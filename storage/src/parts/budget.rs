//! The memory budget that all uploads of a node share, and from which downloads read ahead.
//!
//! An upload reserves memory as bytes arrive, and releases it once the store has them. When the
//! budget is exhausted, idle buffers are evicted first: the empty ones that wait for reuse, then the
//! tails cached between two requests of an upload, which the store already has. Next, uploads send
//! their buffered bytes. Finally, they wait in turn. A tiny upload, such as an image
//! config, needs no reservation and never waits.
//!
//! Slow uploads may keep only a share of the budget, and spill the rest to the store.
//!
//! Uploads that have too little data to send a part could deadlock waiting for each other. A spare
//! reserve prevents this: one upload at a time may use it, until its bytes are in the store.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::block::{self, Block};
use crate::error::{Error, Result};
use crate::limits::{
    BUFFER_BYTES_SPARE, BUFFER_BYTES_STEP, BUFFER_WAIT_TIME, GATHERS_MAX, PART_BYTES_MIN,
    SLOW_SHARE_DIVISOR,
};
use crate::mutex::lock;

/// Bytes per semaphore permit. A semaphore cannot count the memory of a large machine in single
/// bytes.
const UNIT: u64 = 4096;

/// The memory that all uploads together may use.
#[derive(Debug)]
pub(crate) struct Budget {
    free: Arc<Semaphore>,
    free_units: u32,
    spare: Arc<Semaphore>,
    // The share of `free` that downloads may hold.
    read_ahead: Arc<Semaphore>,
    // The share of `free` that slow uploads may hold.
    slow: Arc<Semaphore>,
    gathers: Arc<Semaphore>,
    kept: Mutex<VecDeque<Weak<Mutex<Option<Buffer>>>>>,
    waiting: AtomicUsize,
}

/// The buffered bytes of one upload, and their reservation from the budget.
#[derive(Debug)]
pub(super) struct Buffer {
    budget: Arc<Budget>,
    bytes: Block,
    // Holds the contents while a request may be reading them. `bytes` is then empty.
    shared: Option<Arc<Block>>,
    taken: Option<OwnedSemaphorePermit>,
    // The number of bytes that `taken` covers.
    counted: u64,
    spare: Option<OwnedSemaphorePermit>,
    slow: Option<OwnedSemaphorePermit>,
    gather: Option<OwnedSemaphorePermit>,
}

/// A buffer that may be evicted when memory is short: a cached tail, or an empty one for reuse.
#[derive(Debug)]
pub(super) struct Idle(Arc<Mutex<Option<Buffer>>>);

impl Budget {
    /// Creates a budget of `bytes`, raised if necessary to the minimum that uploads need.
    pub(crate) fn new(bytes: u64) -> Arc<Self> {
        let free = bytes
            .saturating_sub(BUFFER_BYTES_SPARE)
            .max(2 * PART_BYTES_MIN);
        // Stay within the semaphore's permit limit. No machine has this much memory.
        let free_units = u32::try_from(free / UNIT).unwrap_or(u32::MAX >> 3);
        Arc::new(Self {
            free: Arc::new(Semaphore::new(free_units as usize)),
            free_units,
            spare: Arc::new(Semaphore::new(1)),
            read_ahead: Arc::new(Semaphore::new(free_units as usize / 2)),
            slow: Arc::new(Semaphore::new(free_units as usize / SLOW_SHARE_DIVISOR)),
            gathers: Arc::new(Semaphore::new(GATHERS_MAX)),
            kept: Mutex::default(),
            waiting: AtomicUsize::new(0),
        })
    }

    /// Returns the largest part size that may be buffered. Two such parts fit in the budget.
    pub(super) fn part_bytes_max(&self) -> u64 {
        u64::from(self.free_units) * UNIT / 2
    }

    /// Reserves memory for a part of a download, if that needs no waiting. Downloads get at most
    /// half of the budget, so the largest part of an upload still fits.
    pub(crate) fn try_read_ahead(&self, bytes: u64) -> Option<[OwnedSemaphorePermit; 2]> {
        let acquire = |from: &Arc<Semaphore>| {
            Arc::clone(from)
                .try_acquire_many_owned(self.units(bytes))
                .ok()
        };
        Some([acquire(&self.read_ahead)?, acquire(&self.free)?])
    }

    /// Returns an empty buffer.
    pub(super) fn buffer(self: &Arc<Self>) -> Buffer {
        Buffer {
            budget: Arc::clone(self),
            bytes: Block::default(),
            shared: None,
            taken: None,
            counted: 0,
            spare: None,
            slow: None,
            gather: None,
        }
    }

    fn units(&self, bytes: u64) -> u32 {
        // A single chunk larger than the budget is admitted when the whole budget is free.
        u32::try_from(bytes.div_ceil(UNIT))
            .map_or(self.free_units, |units| units.min(self.free_units))
    }

    /// Evicts an empty idle buffer, or else the oldest cached tail. Returns `false` if there is none.
    fn evict_idle(&self) -> bool {
        let mut kept = lock(&self.kept);
        while let Some(oldest) = kept.pop_front() {
            let slot = oldest.upgrade();
            let taken = slot.and_then(|slot| lock(&slot).take());
            if taken.is_some() {
                return true;
            }
        }
        false
    }
}

impl Buffer {
    pub(super) fn len(&self) -> u64 {
        let shared = self.shared.as_ref().map_or(0, |shared| shared.len());
        (self.bytes.len() + shared) as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether this buffer holds the spare reserve, in which case it should be sent soon.
    pub(super) fn has_spare(&self) -> bool {
        self.spare.is_some()
    }

    /// Appends bytes for which the caller has reserved memory.
    ///
    /// # Errors
    ///
    /// [`Error::NoMemory`] if the system is out of memory. The contents are then unchanged.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let pushed = self.own().and_then(|()| self.bytes.push(bytes));
        pushed.map_err(|_refused| no_memory())
    }

    /// Like `push`, but inserts the chunks before the contents.
    pub(super) fn prepend(&mut self, chunks: &[Bytes]) -> Result<()> {
        let inserted = self.own().and_then(|()| self.bytes.prepend(chunks));
        inserted.map_err(|_refused| no_memory())
    }

    /// Returns the contents for a request that may outlive its caller. The buffer keeps them too.
    pub(super) fn share(&mut self) -> Bytes {
        let bytes = &mut self.bytes;
        let shared = self
            .shared
            .get_or_insert_with(|| Arc::new(std::mem::take(bytes)));
        block::shared(shared)
    }

    /// Regains exclusive ownership of shared contents so that they can be appended to. Copies them
    /// if a request is still reading them.
    fn own(&mut self) -> io::Result<()> {
        if let Some(shared) = self.shared.take() {
            match Arc::try_unwrap(shared) {
                Ok(block) => self.bytes = block,
                Err(shared) => {
                    let copied = self.bytes.push(shared.as_ref().as_ref());
                    if copied.is_err() {
                        self.shared = Some(shared);
                    }
                    return copied;
                }
            }
        }
        Ok(())
    }

    /// Reserves memory for `more` bytes without waiting, evicting idle buffers if necessary.
    /// Returns whether it succeeded.
    pub(super) fn try_reserve(&mut self, more: u64) -> bool {
        let Some(missing) = self.missing(more) else {
            return true;
        };
        loop {
            let free = Arc::clone(&self.budget.free);
            if let Ok(permit) = free.try_acquire_many_owned(self.budget.units(missing)) {
                self.grow(missing, Some(permit));
                return true;
            }
            if !self.budget.evict_idle() {
                return false;
            }
        }
    }

    /// Counts the reservation against the share of slow uploads. Returns `false` if it does not
    /// fit, in which case the contents should leave memory.
    pub(super) fn try_hold_slowly(&mut self) -> bool {
        self.slow = None;
        if self.has_spare() {
            return false;
        }
        let share = Arc::clone(&self.budget.slow);
        self.slow = share
            .try_acquire_many_owned(self.budget.units(self.counted))
            .ok();
        self.slow.is_some() || self.counted <= BUFFER_BYTES_STEP
    }

    /// Like `reserve`, for bytes that are read back from spills. Few buffers at a time hold those.
    pub(super) async fn reserve_to_gather(&mut self, more: u64) -> Result<()> {
        let reserving = async {
            // The other gathering uploads may be waiting for the spare reserve.
            let gather = if self.has_spare() {
                None
            } else {
                let gathers = Arc::clone(&self.budget.gathers);
                match self.gather.take() {
                    Some(held) => Some(held),
                    None => gathers.acquire_owned().await.ok(),
                }
            };
            self.reserve(more).await?;
            self.gather = gather;
            Ok(())
        };
        let reserved = timeout(BUFFER_WAIT_TIME, reserving).await;
        reserved.unwrap_or_else(|_elapsed| Err(no_memory()))
    }

    /// Reserves memory for `more` bytes, waiting up to [`BUFFER_WAIT_TIME`].
    ///
    /// If the call is cancelled, nothing is reserved.
    pub(super) async fn reserve(&mut self, more: u64) -> Result<()> {
        // Register as a waiter before checking, so that a tail cached after the check is evicted
        // immediately.
        let _waiting = Waiting::new(&self.budget);
        if self.try_reserve(more) {
            return Ok(());
        }
        let waited = timeout(BUFFER_WAIT_TIME, self.wait(more)).await;
        waited.map_err(|_elapsed| no_memory())
    }

    async fn wait(&mut self, more: u64) {
        let Some(missing) = self.missing(more) else {
            return;
        };
        let free = Arc::clone(&self.budget.free).acquire_many_owned(self.budget.units(missing));
        let spare = Arc::clone(&self.budget.spare).acquire_owned();
        // Neither semaphore is ever closed, so acquiring cannot fail.
        tokio::select! {
            biased;
            permit = free => self.grow(missing, permit.ok()),
            permit = spare => self.spare = permit.ok(),
        }
    }

    /// Returns the bytes to reserve before `more` can be appended, or `None` if they already fit.
    fn missing(&self, more: u64) -> Option<u64> {
        let needed = self.len() + more;
        (needed > self.counted.max(BUFFER_BYTES_STEP) && !self.has_spare())
            .then(|| (needed - self.counted).next_multiple_of(BUFFER_BYTES_STEP))
    }

    fn grow(&mut self, missing: u64, permit: Option<OwnedSemaphorePermit>) {
        match (&mut self.taken, permit) {
            (Some(taken), Some(permit)) => taken.merge(permit),
            (taken, permit) => *taken = permit,
        }
        self.counted += missing;
    }

    /// Empties the buffer and keeps its memory for another part, unless a request still reads it.
    pub(super) fn recycle(mut self) -> Option<Idle> {
        if let Some(shared) = self.shared.take() {
            self.bytes = Arc::into_inner(shared)?;
        }
        self.bytes.clear();
        Some(self.keep())
    }

    /// Lets the buffer be evicted when memory is short.
    pub(super) fn keep(mut self) -> Idle {
        if self.spare.take().is_some() {
            // Only one upload can hold the spare reserve, so it is never cached.
            return Idle(Arc::default());
        }
        (self.slow, self.gather) = (None, None);
        let (budget, is_empty) = (Arc::clone(&self.budget), self.is_empty());
        let slot = Arc::new(Mutex::new(Some(self)));
        let mut kept = lock(&budget.kept);
        kept.retain(|other| other.strong_count() > 0);
        if is_empty {
            kept.push_front(Arc::downgrade(&slot));
        } else {
            kept.push_back(Arc::downgrade(&slot));
        }
        drop(kept);
        if budget.waiting.load(Ordering::SeqCst) > 0 {
            budget.evict_idle();
        }
        Idle(slot)
    }
}

fn no_memory() -> Error {
    Error::NoMemory {
        subject: "buffer upload data".to_owned(),
    }
}

/// A guard that counts one waiter until it is dropped.
struct Waiting(Arc<Budget>);

impl Waiting {
    fn new(budget: &Arc<Budget>) -> Self {
        budget.waiting.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(budget))
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Idle {
    /// Returns the buffer, unless it was evicted.
    pub(super) fn take(self) -> Option<Buffer> {
        lock(&self.0).take()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn filled(budget: &Arc<Budget>, bytes: u64) -> Buffer {
        let mut buffer = budget.buffer();
        assert!(buffer.try_reserve(bytes));
        buffer.push(&vec![7; bytes as usize]).expect("memory");
        buffer
    }

    #[test]
    fn dropping_a_buffer_releases_its_reservation() {
        let budget = Budget::new(64 * MIB);
        for _ in 0..100 {
            let mut buffer = filled(&budget, 20 * MIB);
            let bytes = buffer.share();
            assert_eq!(bytes.len() as u64, 20 * MIB);
            assert!(!budget.buffer().try_reserve(50 * MIB), "still counted");
        }
        assert!(budget.buffer().try_reserve(50 * MIB));
    }

    #[test]
    fn buffers_never_exceed_the_budget() {
        let budget = Budget::new(32 * MIB);
        let mut buffers: Vec<_> = (0..8).map(|_| budget.buffer()).collect();
        let mut held = 0;
        for _ in 0..400 {
            for buffer in &mut buffers {
                if buffer.try_reserve(MIB / 8) {
                    buffer.push(&vec![7; (MIB / 8) as usize]).expect("memory");
                    held += MIB / 8;
                }
            }
        }
        assert!(held > 20 * MIB, "{held}");
        assert!(held <= 32 * MIB - BUFFER_BYTES_SPARE, "{held}");
    }

    #[test]
    fn cached_tails_are_evicted_before_an_upload_waits() {
        let budget = Budget::new(32 * MIB);
        let first = filled(&budget, 8 * MIB).keep();
        let second = filled(&budget, 8 * MIB).keep();
        let buffer = filled(&budget, 10 * MIB);
        assert!(first.take().is_none(), "the oldest goes first");
        assert_eq!(second.take().map(|kept| kept.len()), Some(8 * MIB));
        drop(buffer);
    }

    #[tokio::test]
    async fn one_upload_at_a_time_proceeds_when_the_budget_is_exhausted() {
        let budget = Budget::new(32 * MIB);
        let mut first = filled(&budget, 4 * MIB);
        let mut second = filled(&budget, 4 * MIB);
        let others: Vec<_> = (0..4).map(|_| filled(&budget, 4 * MIB)).collect();
        first.reserve(4 * MIB).await.expect("the spare part");
        assert!(first.has_spare());
        let mut waiting = Box::pin(second.reserve(4 * MIB));
        assert!(waiting.as_mut().now_or_never().is_none(), "there is one");
        drop(first);
        waiting.await.expect("it is free again");
        drop(others);
    }

    #[tokio::test]
    async fn newly_cached_tail_is_evicted_for_a_waiting_upload() {
        let budget = Budget::new(32 * MIB);
        let mut first = filled(&budget, 4 * MIB);
        let mut second = filled(&budget, 4 * MIB);
        let mut others: Vec<_> = (0..4).map(|_| filled(&budget, 4 * MIB)).collect();
        first.reserve(4 * MIB).await.expect("the spare part");
        let mut waiting = Box::pin(second.reserve(4 * MIB));
        assert!(waiting.as_mut().now_or_never().is_none());
        let kept = others.pop().map(Buffer::keep);
        waiting.await.expect("what was kept");
        assert!(kept.and_then(Idle::take).is_none());
        assert!(first.keep().take().is_none(), "the spare part is not kept");
    }

    #[test]
    fn recycled_buffer_keeps_its_memory_until_another_upload_needs_it() {
        let budget = Budget::new(32 * MIB);
        let tail = filled(&budget, 8 * MIB).keep();
        let mut buffer = filled(&budget, 8 * MIB);
        let address = buffer.share().as_ptr();
        let mut buffer = buffer.recycle().and_then(Idle::take).expect("it is kept");
        assert!(buffer.is_empty() && buffer.missing(8 * MIB).is_none());
        buffer.push(b"next").expect("memory");
        assert_eq!(buffer.share().as_ptr(), address);

        let idle = buffer.recycle();
        let _other = filled(&budget, 16 * MIB);
        assert!(idle.and_then(Idle::take).is_none());
        assert!(tail.take().is_some(), "empty buffers are evicted first");
    }

    #[test]
    fn buffer_that_a_request_still_reads_is_not_recycled() {
        let mut buffer = filled(&Budget::new(32 * MIB), MIB);
        let read = buffer.share();
        assert!(buffer.recycle().is_none());
        assert!(read.iter().all(|byte| *byte == 7));
    }

    #[tokio::test(start_paused = true)]
    async fn reservation_times_out_with_no_memory() {
        let budget = Budget::new(32 * MIB);
        let held = filled(&budget, 24 * MIB);
        let mut first = budget.buffer();
        first.reserve(MIB).await.expect("the spare part");
        let refused = budget.buffer().reserve(MIB).await.unwrap_err();
        assert_eq!(refused.kind(), "no_memory", "{refused}");
        drop(held);
    }

    #[test]
    fn minimum_budget_fits_a_minimum_size_part() {
        let budget = Budget::new(0);
        assert!(budget.part_bytes_max() >= PART_BYTES_MIN);
        assert!(!filled(&budget, PART_BYTES_MIN).is_empty());
    }
}
