//! Downloads a long range in parts, on several connections.
//!
//! A store limits the rate of each connection, so later parts are requested while the consumer reads
//! the current one. The read-ahead grows with the bytes consumed, because the consumer may stop at
//! any time. A consumer that is slower than the store gets no read-ahead, and holds no memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::AbortOnDrop;
use super::reader::Object;
use crate::error::{Error, Result};
use crate::limits::{
    READ_PART_BYTES, READ_PART_BYTES_FIRST, READ_PART_CHUNKS_MAX, READ_PARTS_AHEAD_MAX,
};
use crate::parts::Budget;

type Chunks = BoxStream<'static, Result<Bytes>>;

/// Streams `first`, which begins at offset `start`, and then the range `later`, which follows it.
pub(super) fn chunks(
    object: Object,
    budget: Arc<Budget>,
    start: u64,
    first: Chunks,
    later: Range<u64>,
) -> Chunks {
    let parts = Parts {
        object,
        budget,
        start,
        position: start,
        current: first,
        ahead: VecDeque::new(),
        later,
        opened: Instant::now(),
        waited: Duration::ZERO,
    };
    stream::try_unfold(parts, Parts::next).boxed()
}

struct Parts {
    object: Object,
    budget: Arc<Budget>,
    start: u64,
    // The offset of the next byte that the consumer receives.
    position: u64,
    current: Chunks,
    ahead: VecDeque<Chunks>,
    // The range for which no request has been started.
    later: Range<u64>,
    opened: Instant,
    // The total time that the consumer has waited for the store.
    waited: Duration,
}

impl Parts {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        let polled = Instant::now();
        loop {
            if let Some(chunk) = self.current.next().await.transpose()? {
                self.position += chunk.len() as u64;
                self.waited += polled.elapsed();
                self.read_ahead();
                return Ok(Some((chunk, self)));
            }
            if self.position == self.later.end {
                return Ok(None);
            }
            self.current = if let Some(part) = self.ahead.pop_front() {
                part
            } else {
                let part = self.take(READ_PART_BYTES_FIRST.max(self.allowance() / 2));
                self.object.reading(part).chunks()
            };
        }
    }

    /// Returns the bytes that may be requested beyond the current part.
    fn allowance(&self) -> u64 {
        let consumed = self.position - self.start;
        // containerd requests each chunk with `Range: bytes=N-`, and disconnects after the chunk.
        let earned = if self.start == 0 {
            consumed.saturating_mul(2)
        } else {
            consumed / 8
        };
        earned.min(READ_PARTS_AHEAD_MAX * READ_PART_BYTES)
    }

    /// Removes at most `bytes` from the start of `later`, and returns them.
    fn take(&mut self, bytes: u64) -> Range<u64> {
        let bytes = bytes.min(2 * READ_PART_BYTES);
        let part = self.later.start..self.later.end.min(self.later.start + bytes);
        self.later.start = part.end;
        part
    }

    fn read_ahead(&mut self) {
        // Parallel requests help only a consumer that spends a tenth of its time waiting.
        if self.waited * 10 < self.opened.elapsed() {
            return;
        }
        let parts_max = self.allowance() / READ_PART_BYTES;
        while !self.later.is_empty() && (self.ahead.len() as u64) < parts_max {
            let Some(memory) = self.budget.try_read_ahead(READ_PART_BYTES) else {
                return;
            };
            let part = self.take(READ_PART_BYTES);
            self.ahead.push_back(prefetch(&self.object, part, memory));
        }
    }
}

/// Downloads a part in the background. The stream holds `memory`, and dropping it ends the download.
fn prefetch(object: &Object, part: Range<u64>, memory: impl Send + 'static) -> Chunks {
    let (sender, receiver) = mpsc::channel(READ_PART_CHUNKS_MAX);
    let left = part.end - part.start;
    let mut chunks = object.reading(part).chunks();
    let task = AbortOnDrop(object.runtime.spawn(async move {
        while let Some(chunk) = chunks.next().await {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
    }));
    let state = (receiver, left, object.clone(), (task, memory));
    let chunks = stream::try_unfold(state, |(mut receiver, left, object, held)| async move {
        if left == 0 {
            return Ok(None);
        }
        let stopped = || Error::unavailable(object.subject(), "the node is stopping");
        let chunk: Bytes = receiver.recv().await.ok_or_else(stopped)??;
        let left = left - chunk.len() as u64;
        Ok(Some((chunk, (receiver, left, object, held))))
    });
    chunks.boxed()
}
