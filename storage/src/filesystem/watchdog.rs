//! Detects stalled deletes, for example on a frozen file system or one whose server is down.
//!
//! A stalled delete cannot be cancelled and keeps its thread until the system call returns. Its
//! caller gets an error, and no further delete starts in the same directory, whose lock the stalled
//! call may hold.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use tokio::time::{Instant, sleep_until};

use crate::error::{Error, Result};
use crate::limits::{DELETE_STALL_TIMEOUT, HANGING_DELETES_MAX};
use crate::mutex::lock;

/// The deletes in progress, including those whose callers have stopped waiting.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    calls: Mutex<Vec<Weak<Call>>>,
}

/// One delete in progress.
#[derive(Debug)]
pub(super) struct Call(Mutex<Position>);

/// The directory that a call is working in, and the time after which the call counts as stalled.
#[derive(Debug)]
struct Position {
    directory: PathBuf,
    deadline: Instant,
}

impl Watchdog {
    /// Watches a call that starts in `folder`, until the returned value is dropped.
    pub(super) fn watch(&self, directory: &Path) -> Arc<Call> {
        let call = Arc::new(Call(Mutex::new(entered(directory))));
        let mut calls = lock(&self.calls);
        calls.retain(|other| other.strong_count() > 0);
        calls.push(Arc::downgrade(&call));
        call
    }

    /// Checks whether a delete may start in `folder`.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] while a delete is stalled in that directory, or too many are stalled
    /// elsewhere.
    pub(super) fn admit(&self, directory: &Path) -> Result<()> {
        let calls = lock(&self.calls);
        let hanging = calls.iter().filter_map(|call| call.upgrade()?.hangs_in());
        for (count, hangs_in) in (1..).zip(hanging) {
            if hangs_in == directory || count >= HANGING_DELETES_MAX {
                return Err(timed_out(&hangs_in));
            }
        }
        Ok(())
    }
}

impl Call {
    /// Records that the call has progressed to `folder`, and resets its deadline.
    pub(super) fn enter(&self, directory: &Path) {
        *lock(&self.0) = entered(directory);
    }

    /// Waits until the call stalls, and returns an error that names the directory.
    pub(super) async fn hanging(&self) -> Error {
        loop {
            let deadline = lock(&self.0).deadline;
            sleep_until(deadline).await;
            if let Some(directory) = self.hangs_in() {
                return timed_out(&directory);
            }
        }
    }

    fn hangs_in(&self) -> Option<PathBuf> {
        let Position {
            directory,
            deadline,
        } = &*lock(&self.0);
        (Instant::now() >= *deadline).then(|| directory.clone())
    }
}

fn entered(directory: &Path) -> Position {
    Position {
        directory: directory.to_owned(),
        deadline: Instant::now() + DELETE_STALL_TIMEOUT,
    }
}

/// Returns the error for a delete in `folder` that timed out.
pub(super) fn timed_out(directory: &Path) -> Error {
    let seconds = DELETE_STALL_TIMEOUT.as_secs();
    Error::Unavailable {
        subject: format!("delete in {}", directory.display()),
        source: format!("timed out after {seconds} s; check the disk or mount").into(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn call_that_makes_progress_does_not_time_out() {
        let call = Watchdog::default().watch(Path::new("a"));
        let mut hanging = std::pin::pin!(call.hanging());
        for _ in 0..5 {
            call.enter(Path::new("b"));
            let waited = timeout(DELETE_STALL_TIMEOUT.mul_f64(0.9), &mut hanging).await;
            assert!(waited.is_err());
        }
        assert!(hanging.await.to_string().contains("delete in b"));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_call_blocks_its_directory_and_many_block_all() {
        let (watchdog, stuck, other) = (Watchdog::default(), Path::new("a"), Path::new("b"));
        let admitted = || [stuck, other].map(|directory| watchdog.admit(directory).is_ok());
        let calls = (0..HANGING_DELETES_MAX).map(|_| watchdog.watch(stuck));
        let mut calls: Vec<_> = calls.collect();
        assert_eq!(admitted(), [true, true]);
        advance(DELETE_STALL_TIMEOUT).await;
        assert_eq!(admitted(), [false, false]);
        calls.pop();
        assert_eq!(admitted(), [false, true]);
        calls.clear();
        assert_eq!(admitted(), [true, true]);
    }
}
