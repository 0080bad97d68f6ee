//! Downloads a long range in parts, on several connections.
//!
//! A server limits the rate of each connection, so later parts are requested while the consumer reads
//! the current one. The read-ahead grows with the bytes consumed, because the consumer may stop at
//! any time. A consumer that is slower than the server gets no read-ahead, and holds no memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::limits::{READ_PART_BYTES_FIRST, READ_PART_CHUNKS_MAX, READ_PARTS_AHEAD_MAX};

type Chunks<S> = BoxStream<'static, Result<Bytes, <S as Source>::Error>>;

/// Content that can be downloaded in parts.
pub trait Source: Send + 'static {
    /// The failure of a part, which ends the download.
    type Error: Send + 'static;

    /// The size of a part that is read ahead.
    const PART_BYTES: u64;

    /// The bytes that may be read ahead for each byte that was consumed.
    const GROWTH: u64;

    /// Streams exactly the bytes of a part, or fails. Sends nothing until it is polled.
    fn read(&self, part: Range<u64>) -> Chunks<Self>;

    /// Reserves memory for a part that is read ahead, if that needs no waiting.
    fn reserve(&self, bytes: u64) -> Option<Box<dyn Send>>;

    /// Returns the runtime on which parts are read ahead.
    fn runtime(&self) -> Handle;

    /// Returns the error for a part that has ended early, as it does when its runtime stops.
    fn stopped(&self) -> Self::Error;
}

/// Streams `first`, which begins at offset `start`, and then the range `later`, which follows it.
pub fn chunks<S: Source>(source: S, start: u64, first: Chunks<S>, later: Range<u64>) -> Chunks<S> {
    let parts = Parts {
        source,
        start,
        position: start,
        current: first,
        current_end: later.start,
        ahead: VecDeque::new(),
        later,
        opened: Instant::now(),
        waited: Duration::ZERO,
    };
    stream::try_unfold(parts, Parts::next).boxed()
}

struct Parts<S: Source> {
    source: S,
    start: u64,
    // The offset of the next byte that the consumer receives.
    position: u64,
    current: Chunks<S>,
    // The offset at which `current` ends.
    current_end: u64,
    // The parts that are read ahead, and where each ends.
    ahead: VecDeque<(Chunks<S>, u64)>,
    // The range for which no request has been started.
    later: Range<u64>,
    opened: Instant,
    // The total time that the consumer has waited for the server.
    waited: Duration,
}

impl<S: Source> Parts<S> {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, S::Error> {
        let polled = Instant::now();
        loop {
            if let Some(chunk) = self.current.next().await.transpose()? {
                self.position += chunk.len() as u64;
                self.waited += polled.elapsed();
                self.read_ahead();
                return Ok(Some((chunk, self)));
            }
            if self.position != self.current_end {
                return Err(self.source.stopped());
            } else if self.position == self.later.end {
                return Ok(None);
            }
            (self.current, self.current_end) = if let Some(part) = self.ahead.pop_front() {
                part
            } else {
                let part = self.take(READ_PART_BYTES_FIRST.max(self.allowance() / 2));
                (self.source.read(part), self.later.start)
            };
        }
    }

    /// Returns the bytes that may be requested beyond the current part.
    fn allowance(&self) -> u64 {
        let consumed = self.position - self.start;
        // containerd requests each chunk with `Range: bytes=N-`, and disconnects after the chunk.
        let earned = if self.start == 0 {
            consumed.saturating_mul(S::GROWTH)
        } else {
            consumed / 8
        };
        earned.min(READ_PARTS_AHEAD_MAX * S::PART_BYTES)
    }

    /// Removes at most `bytes` from the start of `later`, and returns them.
    fn take(&mut self, bytes: u64) -> Range<u64> {
        let bytes = bytes.min(2 * S::PART_BYTES);
        let part = self.later.start..self.later.end.min(self.later.start + bytes);
        self.later.start = part.end;
        part
    }

    fn read_ahead(&mut self) {
        // Parallel requests help only a consumer that spends a tenth of its time waiting.
        if self.waited * 10 < self.opened.elapsed() {
            return;
        }
        let parts_max = self.allowance() / S::PART_BYTES;
        while !self.later.is_empty() && (self.ahead.len() as u64) < parts_max {
            let Some(memory) = self.source.reserve(S::PART_BYTES) else {
                return;
            };
            let part = self.take(S::PART_BYTES);
            let chunks = prefetch(&self.source, part, memory);
            self.ahead.push_back((chunks, self.later.start));
        }
    }
}

/// Downloads a part in the background. The stream holds `memory`, and dropping it ends the download.
fn prefetch<S: Source>(source: &S, part: Range<u64>, memory: Box<dyn Send>) -> Chunks<S> {
    let (sender, mut receiver) = mpsc::channel(READ_PART_CHUNKS_MAX);
    let mut chunks = source.read(part);
    let task = AbortOnDropHandle::new(source.runtime().spawn(async move {
        while let Some(chunk) = chunks.next().await {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
    }));
    let received = stream::poll_fn(move |context| {
        let _held = (&task, &memory);
        receiver.poll_recv(context)
    });
    received.boxed()
}
