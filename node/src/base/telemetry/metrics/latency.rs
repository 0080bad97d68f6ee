//! Tracks whether the node is serving requests, and a moving average of their latency.
//!
//! Background workers use it to back off when they slow clients down; it is not meant for display.
//! Two requests that finish concurrently may count as one, which is acceptable for an average.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Each sample has a weight of `1 / WEIGHT` in the average.
const WEIGHT: u64 = 8;

/// The age at which a sample no longer counts as recent.
const RECENT_WINDOW: Duration = Duration::from_secs(5);

/// The average latency and the times of the latest requests.
#[derive(Debug)]
pub(super) struct Latency {
    started: Instant,
    average_us: AtomicU64,
    // The time of the last sample, in milliseconds since `started` plus one; 0 means never.
    noted_ms: AtomicU64,
    // The time of the last served request of any kind, in the same encoding.
    served_ms: AtomicU64,
}

impl Latency {
    /// Creates a tracker with no samples.
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            average_us: AtomicU64::new(0),
            noted_ms: AtomicU64::new(0),
            served_ms: AtomicU64::new(0),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX - 1) + 1
    }

    /// Adds a latency sample to the average.
    pub(super) fn note(&self, took: Duration) {
        // Cap samples at one hour so that the sum below cannot overflow.
        let took_us = took.min(Duration::from_secs(3_600)).as_micros() as u64;
        let average_us = match self.recent() {
            Some(average) => (average.as_micros() as u64 * (WEIGHT - 1) + took_us) / WEIGHT,
            None => took_us,
        };
        self.average_us.store(average_us, Ordering::Relaxed);
        self.noted_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// Records that a request was served, whatever its latency.
    pub(super) fn note_served(&self) {
        self.served_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// Returns the average, if the last sample is recent.
    pub(super) fn recent(&self) -> Option<Duration> {
        self.is_recent(&self.noted_ms)
            .then(|| Duration::from_micros(self.average_us.load(Ordering::Relaxed)))
    }

    /// Returns whether a request was served recently.
    pub(super) fn is_serving(&self) -> bool {
        self.is_recent(&self.served_ms)
    }

    fn is_recent(&self, at_ms: &AtomicU64) -> bool {
        let at_ms = at_ms.load(Ordering::Relaxed);
        let age_ms = self.now_ms().saturating_sub(at_ms);
        at_ms > 0 && u128::from(age_ms) < RECENT_WINDOW.as_millis()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_tracks_request_latency() {
        let latency = Latency::new();
        assert_eq!(latency.recent(), None);
        latency.note(Duration::from_millis(8));
        assert_eq!(latency.recent(), Some(Duration::from_millis(8)));
        latency.note(Duration::from_millis(16));
        assert_eq!(latency.recent(), Some(Duration::from_millis(9)));
        assert!(!latency.is_serving());
        latency.note_served();
        assert!(latency.is_serving());
        for _ in 0..200 {
            latency.note(Duration::from_millis(500));
        }
        let average = latency.recent().expect("requests were seen");
        assert!(average > Duration::from_millis(499), "{average:?}");
    }
}
