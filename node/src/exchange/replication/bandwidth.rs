//! The bandwidth limit that a rule's transfers share.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep_until};

use super::Error;
use super::limits::{BURST, PACED_BYTES};
use super::site::Chunks;
use crate::base::mutex::lock;

#[derive(Clone)]
pub(super) struct Bandwidth {
    bytes_per_second: u64,
    /// When the bytes admitted so far will have been paid for.
    paid: Arc<Mutex<Instant>>,
}

impl Bandwidth {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second,
            paid: Arc::new(Mutex::new(Instant::now())),
        }
    }

    pub(super) fn limit(self, chunks: Chunks) -> Chunks {
        let split = |mut data: Bytes| {
            stream::iter(std::iter::from_fn(move || {
                (!data.is_empty())
                    .then(|| Ok::<_, Error>(data.split_to(data.len().min(PACED_BYTES))))
            }))
        };
        let pace = move |data: Bytes| {
            let due = self.admit(data.len());
            async move {
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                Ok::<_, Error>(data)
            }
        };
        chunks.map_ok(split).try_flatten().and_then(pace).boxed()
    }

    fn admit(&self, bytes: usize) -> Instant {
        let mut paid = lock(&self.paid);
        let unused = paid.elapsed().saturating_sub(BURST);
        *paid += unused + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        *paid
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_limit_and_idle_time_is_not_saved() {
        let bandwidth = Bandwidth::new(100_000);
        tokio::time::advance(Duration::from_secs(100)).await;
        let transfer = || {
            let chunks = stream::iter([Ok(Bytes::from(vec![7; 500_000]))]).boxed();
            bandwidth.clone().limit(chunks).try_collect::<Vec<_>>()
        };
        let started = Instant::now();
        let (first, second) = tokio::try_join!(transfer(), transfer()).unwrap();
        assert_eq!([first, second].concat().concat(), vec![7; 1_000_000]);
        assert_eq!(started.elapsed().as_millis() / 100, 99);
    }
}
