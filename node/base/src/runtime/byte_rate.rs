//! A limit in bytes per second that concurrent transfers share.

use roadstead_cluster::boxed;
use std::num::NonZeroU32;

use governor::{DefaultDirectRateLimiter, Quota};
use tokio::sync::Mutex;

/// The limiter counts slices of time, because it cannot count more than one byte per nanosecond.
const SLICES_PER_SECOND: NonZeroU32 = NonZeroU32::new(100).expect("not zero");

/// Unused slices that are saved, to make up for timer resolution.
const BURST: NonZeroU32 = NonZeroU32::new(5).expect("not zero");

pub struct RateLimiter {
    per_second: u64,
    slices: DefaultDirectRateLimiter,
    /// The unpaid bytes times `SLICES_PER_SECOND`. The lock serves the transfers in turn.
    owed: Mutex<u64>,
}

impl RateLimiter {
    pub fn new(per_second: u64) -> Self {
        let quota = Quota::per_second(SLICES_PER_SECOND).allow_burst(BURST);
        Self {
            per_second: per_second.max(1),
            slices: DefaultDirectRateLimiter::direct(quota),
            owed: Mutex::new(0),
        }
    }

    /// Waits until the limit allows this many bytes.
    #[boxed]
    pub async fn take(&self, bytes: usize) {
        let mut owed = self.owed.lock().await;
        *owed += bytes as u64 * u64::from(SLICES_PER_SECOND.get());
        while *owed >= self.per_second {
            self.slices.until_ready().await;
            *owed -= self.per_second;
        }
    }
}
