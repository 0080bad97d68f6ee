//! Tells when the clients have left a node that is about to be removed.
//!
//! The node only fails its readiness probe, so it can return to service if the removal is
//! interrupted or refused.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::runtime::mutex::lock;

/// How long a withdrawal lasts after the last request for it. Requests are a second apart.
const LEASE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Withdrawal {
    progress: Mutex<Option<Progress>>,
    /// Each open client connection has a clone.
    connections: Arc<()>,
}

#[derive(Debug, Clone, Copy)]
struct Progress {
    requested: Instant,
    last_client: Instant,
}

/// Counts as a client connection until it is dropped.
#[derive(Debug)]
pub struct OpenConnection(#[expect(dead_code, reason = "only its count is read")] Arc<()>);

impl Withdrawal {
    pub fn open_connection(&self) -> OpenConnection {
        OpenConnection(Arc::clone(&self.connections))
    }

    /// Records a request that is not a health check.
    pub fn note_client(&self) {
        if let Some(progress) = &mut *lock(&self.progress) {
            progress.last_client = Instant::now();
        }
    }

    pub(crate) fn is_requested(&self) -> bool {
        lock(&self.progress).is_some_and(|progress| progress.requested.elapsed() < LEASE)
    }

    /// Starts or extends the withdrawal. Returns whether it is done: no connection is open, and no
    /// client has come for `notice`.
    pub fn request(&self, notice: Duration) -> bool {
        let (now, mut progress) = (Instant::now(), lock(&self.progress));
        progress.take_if(|progress| progress.requested.elapsed() >= LEASE);
        let progress = progress.get_or_insert_with(|| {
            tracing::info!("moving clients away before this node is removed");
            Progress {
                requested: now,
                last_client: now,
            }
        });
        progress.requested = now;
        let is_idle = Arc::strong_count(&self.connections) == 1;
        is_idle && progress.last_client.elapsed() >= notice
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the first second in which a withdrawal is done.
    async fn done_after(clients_until: u64, connection_until: u64) -> Option<u64> {
        let withdrawal = Withdrawal::default();
        let mut connection = Some(withdrawal.open_connection());
        for second in 0..100 {
            if second <= clients_until {
                withdrawal.note_client();
            }
            connection.take_if(|_| second >= connection_until);
            if withdrawal.request(5 * SECOND) {
                return Some(second);
            }
            advance(SECOND).await;
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_the_last_client_and_connection() {
        assert_eq!(done_after(0, 0).await, Some(5));
        assert_eq!(done_after(8, 0).await, Some(13));
        assert_eq!(done_after(0, 40).await, Some(40));
        assert_eq!(done_after(99, 99).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn ends_when_it_is_no_longer_requested() {
        let withdrawal = Withdrawal::default();
        assert!(!withdrawal.request(SECOND) && withdrawal.is_requested());
        advance(LEASE).await;
        assert!(!withdrawal.is_requested());
        assert!(!withdrawal.request(SECOND), "it starts again");
    }
}
