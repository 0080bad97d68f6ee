//! A bounded queue of log lines, which a thread of `tracing-appender` writes to a stream.
//!
//! Invariant: pushing a line never blocks on the stream. If the queue is full because the stream is
//! slow or stalled, lines are dropped and counted. The library bounds only the number of lines and
//! cannot wait for them, so this module counts their bytes.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;
use std::{mem, thread};

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder};

use super::limits::{LOG_BATCH_DELAY, LOG_LINE_BYTES_MIN, LOG_PENDING_BYTES_MAX, LOG_STREAM_PAUSE};
use crate::runtime::mutex::lock;

#[cfg(test)]
pub(super) mod tests;

/// A function that renders the line reporting a given number of dropped lines.
pub(super) type Notice = Box<dyn Fn(u64) -> Vec<u8> + Send>;

/// A counter of the lines dropped from one log.
#[derive(Clone, Debug, Default)]
pub struct Dropped(Arc<AtomicU64>);

impl Dropped {
    /// Returns the number of lines dropped since the process started.
    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The queue for one stream.
#[derive(Debug)]
pub(super) struct Spool {
    queue: NonBlocking,
    progress: Arc<(Mutex<Progress>, Condvar)>,
    pub(super) dropped: Dropped,
}

/// Running totals of bytes.
#[derive(Debug, Default)]
struct Progress {
    queued: usize,
    written: usize,
}

impl Spool {
    /// Starts the thread that writes to the stream until the process exits.
    pub(super) fn start(name: &str, stream: Box<dyn Write + Send>, notice: Option<Notice>) -> Self {
        let (progress, dropped) = (Arc::default(), Dropped::default());
        let batch = Batch {
            stream,
            lines: Vec::new(),
            cost: 0,
            progress: Arc::clone(&progress),
            notice,
            dropped: dropped.clone(),
            reported: 0,
        };
        let (queue, guard) = NonBlockingBuilder::default()
            .buffered_lines_limit(LOG_PENDING_BYTES_MAX / LOG_LINE_BYTES_MIN)
            .thread_name(name)
            .finish(batch);
        // Dropping the guard of a full queue prints to standard output, which may be stalled too.
        mem::forget(guard);
        Self {
            queue,
            progress,
            dropped,
        }
    }

    /// Queues a newline-terminated line, or drops it if the queue is full.
    pub(super) fn push(&self, line: &[u8]) {
        let mut progress = lock(&self.progress.0);
        if progress.queued - progress.written + cost(line) > LOG_PENDING_BYTES_MAX {
            self.dropped.0.fetch_add(1, Ordering::Relaxed);
            return;
        }
        progress.queued += cost(line);
        drop(progress);
        let _ = self.queue.clone().write(line);
    }

    /// Waits until the lines queued so far have been written. Returns false on timeout.
    pub(super) fn flush(&self, within: Duration) -> bool {
        let (progress, changed) = &*self.progress;
        let progress = lock(progress);
        let queued = progress.queued;
        let waited = changed.wait_timeout_while(progress, within, |now| now.written < queued);
        waited.is_ok_and(|(_progress, wait)| !wait.timed_out())
    }
}

fn cost(line: &[u8]) -> usize {
    line.len().max(LOG_LINE_BYTES_MIN)
}

/// Gathers lines until the thread has emptied the queue, and then writes them together.
struct Batch {
    stream: Box<dyn Write + Send>,
    lines: Vec<u8>,
    cost: usize,
    progress: Arc<(Mutex<Progress>, Condvar)>,
    notice: Option<Notice>,
    dropped: Dropped,
    reported: u64,
}

impl Write for Batch {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.cost += cost(line);
        self.lines.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        let unreported = self.dropped.count() - self.reported;
        if let Some(notice) = self.notice.as_ref().filter(|_| unreported > 0) {
            self.lines.extend(notice(unreported));
            self.reported += unreported;
        }
        // There is nowhere to report a failure to write the log.
        let _ = write(&mut self.stream, &self.lines);
        self.lines.clear();
        lock(&self.progress.0).written += mem::take(&mut self.cost);
        self.progress.1.notify_all();
        thread::sleep(LOG_BATCH_DELAY);
        Ok(())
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
