//! Lets the frequent polls of a node wake up together.
//!
//! Waking a thread costs more than a poll that finds nothing to do. Polls at the same moment also
//! share one read barrier.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// The usual intervals of polls. Any other delay may be a rate limit, and is never shortened.
const SHARED_INTERVALS_MS: [u64; 5] = [100, 200, 250, 500, 1_000];

static ORIGIN: LazyLock<Instant> = LazyLock::new(|| std::time::Instant::now().into());

/// Sleeps until a poll with this interval is next due, which is at most `interval` from now.
pub fn next_poll(interval: Duration) -> Sleep {
    let is_shared = SHARED_INTERVALS_MS
        .map(Duration::from_millis)
        .contains(&interval);
    if !is_shared {
        return tokio::time::sleep(interval);
    }
    let now = Instant::now();
    let late_ns = now.duration_since(*ORIGIN).as_nanos() % interval.as_nanos();
    sleep_until(now + interval - Duration::from_nanos_u128(late_ns))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn polls_that_start_apart_wake_up_together() {
        sleep_until(*ORIGIN).await;
        next_poll(Duration::from_secs(1)).await;
        let poll_for_ten_seconds = async |(number, interval_ms): (u64, u64)| {
            let mut times = Vec::new();
            for _ in 0..10_000 / interval_ms {
                sleep(Duration::from_millis(7 * number)).await;
                next_poll(Duration::from_millis(interval_ms)).await;
                times.push(Instant::now());
            }
            times
        };
        let polls = (1..).zip([250, 250, 250, 500, 500, 1_000, 1_000]);
        let times = join_all(polls.map(poll_for_ten_seconds)).await.concat();
        assert_eq!(times.len(), 180);
        assert_eq!(BTreeSet::from_iter(times).len(), 40);
    }

    #[tokio::test(start_paused = true)]
    async fn other_delays_keep_their_length() {
        for delay in [0, 10, 333, 60_000].map(Duration::from_millis) {
            assert_eq!(next_poll(delay).deadline(), Instant::now() + delay);
        }
    }
}
