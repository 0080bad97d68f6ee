//! Closes connections that have had no open request for too long.
//!
//! After the first response, actix-http applies no timeout to the next request head or to the rest
//! of a refused body. A stopping server would also wait for HTTP/2 clients that stay connected
//! without sending requests.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Context;
use std::time::Duration;

use roadstead_crash::bound;
use tokio::time::Instant;

use super::stall::Alarm;
use crate::limits::{CONNECTION_IDLE_MS, LAST_RESPONSE_TIME};

/// The count of open requests on a connection. Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct Requests(Rc<Counts>);

#[derive(Debug)]
struct Counts {
    open: Cell<usize>,
    // When the last request ended.
    idle_since: Cell<Instant>,
}

/// A guard that counts a request as open until its response body has been consumed. Over HTTP/2,
/// some of the response may still be unsent at that point.
#[derive(Debug)]
pub(crate) struct OpenRequest(Rc<Counts>);

impl Requests {
    /// Counts a new open request.
    pub(crate) fn open(&self) -> OpenRequest {
        self.0.open.update(|open| open + 1);
        OpenRequest(Rc::clone(&self.0))
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.open.update(|open| open - 1);
        self.0.idle_since.set(Instant::now());
    }
}

/// The idle timer of a connection.
pub(crate) struct Idle {
    requests: Requests,
    timeout: Duration,
    alarm: Alarm,
    draining: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Idle {
    /// Creates the timer for a new connection. Once `draining` completes, the connection no longer
    /// waits for another request.
    pub(crate) fn new(draining: Option<Pin<Box<dyn Future<Output = ()>>>>) -> Self {
        let counts = Counts {
            open: Cell::new(0),
            idle_since: Cell::new(Instant::now()),
        };
        Self {
            requests: Requests(Rc::new(counts)),
            // Tests override this timeout with a shorter one.
            timeout: Duration::from_millis(bound("ROADSTEAD_IDLE_MS", CONNECTION_IDLE_MS)),
            alarm: Alarm::default(),
            draining,
        }
    }

    /// Returns the counter of open requests.
    pub(crate) fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Returns an error if the connection has been idle for too long. Otherwise schedules a wakeup
    /// for the next check, because nothing else may wake the task.
    pub(crate) fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let draining = self.draining.as_mut();
        if draining.is_some_and(|draining| draining.as_mut().poll(context).is_ready()) {
            self.draining = None;
            self.timeout = LAST_RESPONSE_TIME;
            self.alarm = Alarm::default();
            // Even a long-idle client must receive GOAWAY before the connection closes.
            self.requests.0.idle_since.set(Instant::now());
        }
        let counts = &self.requests.0;
        let since = if counts.open.get() > 0 {
            Instant::now()
        } else {
            counts.idle_since.get()
        };
        if self.alarm.poll(since + self.timeout, context).is_ready() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    const IDLE_TIMEOUT: Duration = Duration::from_millis(CONNECTION_IDLE_MS);

    /// Waits until the idle timer closes the connection.
    async fn end(idle: &mut Idle) -> io::ErrorKind {
        let ended = poll_fn(|context| match idle.check(context) {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error.kind()),
        });
        ended.await
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_times_out() {
        let mut idle = Idle::new(None);
        let began = Instant::now();
        assert_eq!(end(&mut idle).await, io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());

        let mut idle = Idle::new(None);
        let open = idle.requests().open();
        assert!(timeout(5 * IDLE_TIMEOUT, end(&mut idle)).await.is_err());
        // Nothing else wakes the connection when its request ends.
        let began = Instant::now();
        let ending = async {
            tokio::time::advance(IDLE_TIMEOUT / 2).await;
            drop(open);
        };
        let (kind, ()) = tokio::join!(end(&mut idle), ending);
        assert_eq!(kind, io::ErrorKind::TimedOut);
        assert!(began.elapsed() <= 2 * IDLE_TIMEOUT, "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn stopping_server_waits_only_for_open_requests() {
        let (stop, stopped) = oneshot::channel::<()>();
        let mut idle = Idle::new(Some(Box::pin(async { drop(stopped.await) })));
        let open = idle.requests().open();
        drop(stop);
        assert!(timeout(5 * IDLE_TIMEOUT, end(&mut idle)).await.is_err());
        drop(open);
        let began = Instant::now();
        assert_eq!(end(&mut idle).await, io::ErrorKind::TimedOut);
        assert!(began.elapsed() <= LAST_RESPONSE_TIME);
    }
}
