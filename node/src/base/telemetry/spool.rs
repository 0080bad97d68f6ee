//! A bounded buffer of log lines, with one thread that writes them to a stream.
//!
//! Lines are opaque bytes. Invariant: pushing a line never blocks on the stream. If the buffer is
//! full because the stream is slow or stalled, lines are dropped and counted.

use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::limits::{LOG_BATCH_BYTES, LOG_BATCH_DELAY, LOG_PENDING_BYTES_MAX, LOG_STREAM_PAUSE};
use crate::base::mutex::lock;

#[cfg(test)]
pub(super) mod tests;

/// A function that renders the line reporting a given number of dropped lines.
pub(super) type Notice = Box<dyn Fn(u64) -> Vec<u8> + Send>;

/// A counter of the lines dropped from one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dropped(Arc<AtomicU64>);

impl Dropped {
    /// Returns the number of lines dropped since the process started.
    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// The buffer for one stream. When it is dropped, the thread writes the remaining lines and exits.
pub(super) struct Spool {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    /// Notified when the writer thread has work.
    filled: Condvar,
    /// Notified when all lines have been written.
    emptied: Condvar,
    dropped: Dropped,
}

#[derive(Default)]
struct State {
    // Invariant: at most LOG_PENDING_BYTES_MAX bytes, and whole lines.
    pending: Vec<u8>,
    dropped_unreported: u64,
    /// The number of callers waiting in `flush`.
    flushes: usize,
    phase: Phase,
    is_closed: bool,
}

/// The state of the writer thread.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// Waiting for a line.
    #[default]
    Idle,
    /// Writing a batch.
    Writing,
    /// Waiting for more lines to fill the next batch.
    Batching,
}

impl Spool {
    /// Starts the thread that writes to the stream.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn start(
        name: &str,
        mut stream: Box<dyn Write + Send>,
        notice: Option<Notice>,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            filled: Condvar::new(),
            emptied: Condvar::new(),
            dropped: Dropped::default(),
        });
        let spool = Self {
            shared: Arc::clone(&shared),
        };
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || shared.write_to(stream.as_mut(), notice.as_ref()))?;
        Ok(spool)
    }

    /// Queues a newline-terminated line, or drops it if the buffer is full.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.shared.lock();
        if state.pending.len() + line.len() > LOG_PENDING_BYTES_MAX {
            state.dropped_unreported += 1;
            self.shared.dropped.increment();
            return;
        }
        let before = state.pending.len();
        state.pending.extend_from_slice(line);
        let must_wake = match state.phase {
            Phase::Idle => before == 0,
            // The thread checks for more lines when it finishes writing.
            Phase::Writing => false,
            Phase::Batching => before < LOG_BATCH_BYTES && state.is_worth_writing(),
        };
        if must_wake {
            self.shared.filled.notify_one();
        }
    }

    /// Waits until every line has been written to the stream. Returns false on timeout.
    pub(super) fn flush(&self, within: Duration) -> bool {
        let waits = |state: &mut State| state.phase == Phase::Writing || !state.pending.is_empty();
        let mut state = self.shared.lock();
        state.flushes += 1;
        self.shared.filled.notify_one();
        let (mut state, waited) = self
            .shared
            .emptied
            .wait_timeout_while(state, within, waits)
            .unwrap_or_else(PoisonError::into_inner);
        state.flushes -= 1;
        !waited.timed_out()
    }

    /// Returns the counter of dropped lines.
    pub(super) fn dropped(&self) -> Dropped {
        self.shared.dropped.clone()
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.filled.notify_one();
    }
}

impl fmt::Debug for Spool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Spool")
            .field("dropped", &self.shared.dropped)
            .finish_non_exhaustive()
    }
}

impl State {
    fn is_worth_writing(&self) -> bool {
        self.pending.len() >= LOG_BATCH_BYTES || self.flushes > 0 || self.is_closed
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Runs the writer thread's loop.
    fn write_to(&self, stream: &mut dyn Write, notice: Option<&Notice>) {
        let mut batch = Vec::new();
        while let Some(dropped) = self.take(&mut batch) {
            if dropped > 0
                && let Some(notice) = notice
            {
                batch.extend(notice(dropped));
            }
            // There is nowhere to report a failure to write the log.
            let _ = write(stream, &batch);
            batch.clear();
        }
    }

    /// Waits for lines and moves them into `batch`, which must be empty. Returns the number of
    /// lines dropped since the last call, or `None` once the spool is closed and drained.
    fn take(&self, batch: &mut Vec<u8>) -> Option<u64> {
        let mut state = self.lock();
        if state.phase == Phase::Writing {
            if state.pending.is_empty() {
                self.emptied.notify_all();
            }
            state.phase = Phase::Batching;
            let waits = |state: &mut State| !state.is_worth_writing();
            let gathered = self
                .filled
                .wait_timeout_while(state, LOG_BATCH_DELAY, waits);
            state = gathered.unwrap_or_else(PoisonError::into_inner).0;
            state.phase = Phase::Idle;
        }
        let waits = |state: &mut State| state.pending.is_empty() && !state.is_closed;
        let waited = self.filled.wait_while(state, waits);
        state = waited.unwrap_or_else(PoisonError::into_inner);
        if state.pending.is_empty() {
            return None;
        }
        std::mem::swap(&mut state.pending, batch);
        state.phase = Phase::Writing;
        Some(std::mem::take(&mut state.dropped_unreported))
    }
}

/// Like `write_all`, but waits and retries if the stream has been set to non-blocking.
fn write(stream: &mut dyn Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match stream.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => bytes = bytes.get(written..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                thread::sleep(LOG_STREAM_PAUSE)
            }
            Err(error) => return Err(error),
        }
    }
    stream.flush()
}
