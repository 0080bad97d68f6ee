//! The memory budget that all uploads of a node share, and from which downloads read ahead.
//!
//! An upload reserves memory as bytes arrive, and releases it once the store has them. When the
//! budget is exhausted, the tails cached between two requests of an upload are evicted first,
//! because the store already has them. Next, uploads send their buffered bytes. Finally, they wait.
//!
//! Uploads that have too little data to send a part could deadlock waiting for each other. A spare
//! reserve prevents this: one upload at a time may use it, until its bytes are in the store.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::block::{self, Block};
use crate::error::{Error, Result};
use crate::limits::{BUFFER_BYTES_FIRST, BUFFER_BYTES_SPARE, PART_BYTES_MIN};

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
}

/// A cached tail that may be evicted when memory is short.
#[derive(Debug)]
pub(super) struct CachedTail(Arc<Mutex<Option<Buffer>>>);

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
        }
    }

    fn units(&self, bytes: u64) -> u32 {
        // A single chunk larger than the budget is admitted when the whole budget is free.
        u32::try_from(bytes.div_ceil(UNIT))
            .map_or(self.free_units, |units| units.min(self.free_units))
    }

    /// Evicts the oldest cached tail. Returns `false` if there is none.
    fn evict_oldest_tail(&self) -> bool {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(oldest) = kept.pop_front() {
            let slot = oldest.upgrade();
            let taken =
                slot.and_then(|slot| slot.lock().unwrap_or_else(PoisonError::into_inner).take());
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
        let pushed = self.own().and_then(|()| {
            let counted = usize::try_from(self.counted).unwrap_or_default();
            let capacity = counted.max(self.bytes.len() + bytes.len());
            self.bytes.ensure_capacity(capacity)?;
            self.bytes.push(bytes)
        });
        pushed.map_err(|_refused| no_memory())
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

    /// Reserves memory for `more` bytes without waiting, evicting cached tails if necessary.
    /// Returns whether it succeeded.
    pub(super) fn try_reserve(&mut self, more: u64) -> bool {
        loop {
            // Try to double the reservation, so that growing is rare. Otherwise reserve only the
            // shortfall.
            for missing in [self.missing_with_headroom(more), self.missing(more)] {
                let Some(missing) = missing else {
                    return true;
                };
                let units = self.budget.units(missing);
                let free = Arc::clone(&self.budget.free);
                if let Ok(permit) = free.try_acquire_many_owned(units) {
                    self.grow(missing, Some(permit));
                    return true;
                }
            }
            if !self.budget.evict_oldest_tail() {
                return false;
            }
        }
    }

    /// Reserves memory for `more` bytes, waiting up to `limit`.
    ///
    /// If the call is cancelled, nothing is reserved.
    pub(super) async fn reserve(&mut self, more: u64, limit: Duration) -> Result<()> {
        // Register as a waiter before checking, so that a tail cached after the check is evicted
        // immediately.
        let _waiting = Waiting::new(&self.budget);
        if self.try_reserve(more) {
            return Ok(());
        }
        let waited = timeout(limit, self.wait(more)).await;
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
        (needed > self.counted && !self.has_spare()).then(|| needed - self.counted)
    }

    /// Like `missing`, with headroom for later writes.
    fn missing_with_headroom(&self, more: u64) -> Option<u64> {
        let missing = self.missing(more)?;
        let doubled = self.counted.saturating_mul(2).max(BUFFER_BYTES_FIRST);
        let doubled = doubled.min(self.budget.part_bytes_max());
        Some(missing.max(doubled.saturating_sub(self.counted)))
    }

    fn grow(&mut self, missing: u64, permit: Option<OwnedSemaphorePermit>) {
        match (&mut self.taken, permit) {
            (Some(taken), Some(permit)) => taken.merge(permit),
            (taken, permit) => *taken = permit,
        }
        self.counted += missing;
    }

    /// Turns the buffer into a cached tail that may be evicted when memory is short.
    pub(super) fn keep(mut self) -> CachedTail {
        if self.spare.take().is_some() {
            // Only one upload can hold the spare reserve, so it is never cached.
            return CachedTail(Arc::default());
        }
        let budget = Arc::clone(&self.budget);
        let slot = Arc::new(Mutex::new(Some(self)));
        let mut kept = budget.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|other| other.strong_count() > 0);
        kept.push_back(Arc::downgrade(&slot));
        drop(kept);
        if budget.waiting.load(Ordering::SeqCst) > 0 {
            budget.evict_oldest_tail();
        }
        CachedTail(slot)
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

impl CachedTail {
    /// Returns the buffer, unless it was evicted.
    pub(super) fn take(self) -> Option<Buffer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;
    const LIMIT: Duration = Duration::from_secs(30);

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
        first.reserve(4 * MIB, LIMIT).await.expect("the spare part");
        assert!(first.has_spare());
        let mut waiting = Box::pin(second.reserve(4 * MIB, LIMIT));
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
        first.reserve(4 * MIB, LIMIT).await.expect("the spare part");
        let mut waiting = Box::pin(second.reserve(4 * MIB, LIMIT));
        assert!(waiting.as_mut().now_or_never().is_none());
        let kept = others.pop().map(Buffer::keep);
        waiting.await.expect("what was kept");
        assert!(kept.and_then(CachedTail::take).is_none());
        assert!(first.keep().take().is_none(), "the spare part is not kept");
    }

    #[test]
    fn reserves_only_the_shortfall_when_doubling_does_not_fit() {
        let budget = Budget::new(32 * MIB);
        let mut buffer = filled(&budget, 8 * MIB);
        let others = filled(&budget, 15 * MIB);
        assert!(buffer.try_reserve(MIB), "it would double, and needs not");
        drop(others);
    }

    #[tokio::test(start_paused = true)]
    async fn reservation_times_out_with_no_memory() {
        let budget = Budget::new(32 * MIB);
        let held = filled(&budget, 24 * MIB);
        let mut first = budget.buffer();
        first.reserve(MIB, LIMIT).await.expect("the spare part");
        let refused = budget.buffer().reserve(MIB, LIMIT).await.unwrap_err();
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
