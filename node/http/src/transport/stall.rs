//! Timers for connections. `Stall` detects a client that has stopped reading, and `Alarm` waits for
//! a deadline that keeps moving.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Tracks how long a write has been blocked, and when it times out.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    since: Option<Instant>,
    alarm: Alarm,
}

/// A timer for a deadline that may be postponed before it fires. It is allocated on first use, and
/// reset only when it has fired or would fire too late.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<Pin<Box<Sleep>>>);

impl Alarm {
    /// Waits until `ends`.
    pub(crate) fn poll(&mut self, ends: Instant, context: &mut Context<'_>) -> Poll<()> {
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(ends)));
        if ends < sleep.deadline() {
            sleep.as_mut().reset(ends);
        }
        ready!(sleep.as_mut().poll(context));
        if Instant::now() < ends {
            sleep.as_mut().reset(ends);
            ready!(sleep.as_mut().poll(context));
        }
        Poll::Ready(())
    }
}

impl Stall {
    /// Resets the stall, because the client has read something or there is nothing to send.
    pub(crate) fn reset(&mut self) {
        self.since = None;
    }

    /// Passes through the result of a write, or fails if the write has been pending for longer than
    /// `timeout`.
    pub(crate) fn check<T>(
        &mut self,
        written: Poll<io::Result<T>>,
        timeout: Duration,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.reset();
            return written;
        }
        let ends = *self.since.get_or_insert_with(Instant::now) + timeout;
        ready!(self.alarm.poll(ends, context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{BLOB_IDLE, RESPONSE_IDLE};

    #[tokio::test(start_paused = true)]
    async fn stalled_client_times_out() {
        let mut stall = Stall::default();
        let mut waits = 0;
        let ended = std::future::poll_fn(|context| {
            waits += 1;
            stall.check::<()>(Poll::Pending, RESPONSE_IDLE, context)
        });
        let began = Instant::now();
        assert_eq!(ended.await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), RESPONSE_IDLE.as_secs());

        // Progress restarts the timeout, even though the alarm is still set for the earlier wait.
        let mut stall = Stall::default();
        let step = RESPONSE_IDLE / 2;
        for _ in 0..5 {
            let waited = std::future::poll_fn(|context| {
                stall.check::<()>(Poll::Pending, RESPONSE_IDLE, context)
            });
            assert!(tokio::time::timeout(step, waited).await.is_err());
            stall.reset();
        }

        // A shorter timeout fires on time after a longer one.
        let began = Instant::now();
        for (timeout, limit) in [(BLOB_IDLE, step), (RESPONSE_IDLE, BLOB_IDLE)] {
            let waited =
                std::future::poll_fn(|context| stall.check::<()>(Poll::Pending, timeout, context));
            let is_ended = tokio::time::timeout(limit, waited).await.is_ok();
            assert_eq!(is_ended, timeout == RESPONSE_IDLE);
            stall.reset();
        }
        assert_eq!(began.elapsed().as_secs(), (step + RESPONSE_IDLE).as_secs());
    }
}
