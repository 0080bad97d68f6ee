//! `Stall`: how long a client has taken nothing of what is there for it. `Alarm`: the clock of
//! those who wait for a moment that moves on.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Since when, and when that is too long.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    since: Option<Instant>,
    alarm: Alarm,
}

/// Goes off at a moment that may have moved on by then. It is set anew only when it has gone off,
/// or would come too late, and made when somebody waits for the first time.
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
    /// It has taken something, or nothing is there.
    pub(crate) fn moved(&mut self) {
        self.since = None;
    }

    /// Passes on what a write came to, unless it has been waiting for longer than `patience`.
    pub(crate) fn judge<T>(
        &mut self,
        written: Poll<io::Result<T>>,
        patience: Duration,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.moved();
            return written;
        }
        let ends = *self.since.get_or_insert_with(Instant::now) + patience;
        ready!(self.alarm.poll(ends, context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::limits::{ANSWER_IDLE, BLOB_IDLE};

    #[tokio::test(start_paused = true)]
    async fn client_that_takes_nothing_is_given_up() {
        let mut stall = Stall::default();
        let mut waits = 0;
        let ended = std::future::poll_fn(|context| {
            waits += 1;
            stall.judge::<()>(Poll::Pending, ANSWER_IDLE, context)
        });
        let began = Instant::now();
        assert_eq!(ended.await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), ANSWER_IDLE.as_secs());

        // A wait that ends begins anew, though the alarm was set for the one before.
        let mut stall = Stall::default();
        let step = ANSWER_IDLE / 2;
        for _ in 0..5 {
            let waited = std::future::poll_fn(|context| {
                stall.judge::<()>(Poll::Pending, ANSWER_IDLE, context)
            });
            assert!(tokio::time::timeout(step, waited).await.is_err());
            stall.moved();
        }

        // One that may take less time than the one before ends as early.
        let began = Instant::now();
        for (patience, limit) in [(BLOB_IDLE, step), (ANSWER_IDLE, BLOB_IDLE)] {
            let waited =
                std::future::poll_fn(|context| stall.judge::<()>(Poll::Pending, patience, context));
            let is_ended = tokio::time::timeout(limit, waited).await.is_ok();
            assert_eq!(is_ended, patience == ANSWER_IDLE);
            stall.moved();
        }
        assert_eq!(began.elapsed().as_secs(), (step + ANSWER_IDLE).as_secs());
    }
}
