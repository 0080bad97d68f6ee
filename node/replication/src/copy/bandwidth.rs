//! The bandwidth limit that a rule's transfers share.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::runtime::byte_rate::RateLimiter;

use crate::Error;
use crate::limits::PACED_BYTES;
use crate::site::Chunks;

#[derive(Clone)]
pub(crate) struct Bandwidth(Arc<RateLimiter>);

impl Bandwidth {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self(Arc::new(RateLimiter::new(bytes_per_second)))
    }

    pub(crate) fn limit(self, chunks: Chunks) -> Chunks {
        let split = |mut data: Bytes| {
            stream::iter(std::iter::from_fn(move || {
                (!data.is_empty())
                    .then(|| Ok::<_, Error>(data.split_to(data.len().min(PACED_BYTES))))
            }))
        };
        let pace = move |data: Bytes| {
            let limiter = Arc::clone(&self.0);
            async move {
                limiter.take(data.len()).await;
                Ok::<_, Error>(data)
            }
        };
        chunks.map_ok(split).try_flatten().and_then(pace).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn transfers_share_the_limit() {
        let bandwidth = Bandwidth::new(4_000_000);
        let transfer = || {
            let chunks = stream::iter([Ok(Bytes::from(vec![7; 500_000]))]).boxed();
            bandwidth.clone().limit(chunks).try_collect::<Vec<_>>()
        };
        let started = std::time::Instant::now();
        let (first, second) = tokio::try_join!(transfer(), transfer()).unwrap();
        assert_eq!([first, second].concat().concat(), vec![7; 1_000_000]);
        assert!((200..5_000).contains(&started.elapsed().as_millis()));
    }
}
