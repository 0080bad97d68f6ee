//! Exponential backoff with jitter, for the retries of the drivers and of the node.

use std::time::Duration;

use uuid::Uuid;

/// The largest share of a delay that jitter adds or removes.
const JITTER: f64 = 0.25;

/// A delay that doubles with each retry, up to a maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Creates a backoff that starts at `first` and never exceeds `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Returns the delay after `retries` earlier retries. It varies by up to a quarter, so that
    /// callers that failed together do not retry together.
    pub fn delay(self, retries: u32) -> Duration {
        let random = f64::from(Uuid::new_v4().as_bytes()[0]) / f64::from(u8::MAX);
        let nominal = self.nominal(retries);
        let spread = nominal.mul_f64(JITTER);
        let delay = (nominal - spread).saturating_add(spread.mul_f64(2.0 * random));
        delay.min(self.max)
    }

    /// Returns the delay without jitter, for a period that clients are told, such as a lockout.
    pub fn nominal(self, retries: u32) -> Duration {
        let factor = 2_u32.saturating_pow(retries);
        self.first.saturating_mul(factor).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(4), Duration::from_secs(20));

    #[test]
    fn the_delay_doubles_up_to_the_maximum() {
        let delays = [0, 1, 2, 3, u32::MAX].map(|retries| BACKOFF.nominal(retries).as_secs());
        assert_eq!(delays, [4, 8, 16, 20, 20]);
    }

    #[test]
    fn jitter_varies_the_delay_within_its_bounds() {
        for (retries, shortest, longest) in [(0, 3, 5), (2, 12, 20), (u32::MAX, 15, 20)] {
            let delays = BTreeSet::from_iter((0..100).map(|_| BACKOFF.delay(retries)));
            let bounds = Duration::from_secs(shortest)..=Duration::from_secs(longest);
            assert!(delays.len() > 1, "{retries}");
            assert!(delays.iter().all(|it| bounds.contains(it)), "{delays:?}");
        }
    }
}
