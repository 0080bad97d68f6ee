//! Cluster time, with which the leader stamps commands.
//!
//! It is the cluster time that was applied when the leader's term began, plus the time elapsed
//! since then on the leader's monotonic clock, including suspend. It never reads the wall clock, so
//! changing the system time cannot expire a hold.

use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roadstead_crash::time_skipped;
use rustix::time::{ClockId, clock_gettime};

use crate::mutex::lock;

/// The leader's clock.
#[derive(Debug, Default)]
pub(crate) struct LeaderClock {
    term: Mutex<Option<Term>>,
}

#[derive(Debug, Clone, Copy)]
struct Term {
    number: u64,
    base_ms: u64,
    began: Duration,
}

impl LeaderClock {
    /// Returns the current cluster time in `term`. Calls `base_ms` once per term to get the cluster
    /// time that was applied when the term began.
    pub(crate) fn now_ms<E>(
        &self,
        term: u64,
        base_ms: impl FnOnce() -> Result<u64, E>,
    ) -> Result<u64, E> {
        let mut current = lock(&self.term);
        let term = match *current {
            Some(known) if known.number == term => known,
            _ => {
                let fresh = Term {
                    number: term,
                    base_ms: base_ms()?,
                    began: monotonic(),
                };
                *current.insert(fresh)
            }
        };
        let elapsed = monotonic().saturating_sub(term.began);
        Ok(term.base_ms.saturating_add(milliseconds(elapsed)))
    }
}

/// Returns the time since the machine booted, including suspend.
fn monotonic() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    let nanoseconds = u64::try_from(now.tv_nsec).unwrap_or_default();
    Duration::from_secs(seconds) + Duration::from_nanos(nanoseconds) + time_skipped()
}

/// Returns the wall-clock time in milliseconds since the Unix epoch, for display.
pub fn unix_ms() -> u64 {
    // A clock set before 1970 is wrong anyway, and correctness does not depend on it.
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    milliseconds(now.unwrap_or_default() + time_skipped())
}

/// Converts a duration to whole milliseconds, the unit of the metadata and of RPCs.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resumes_from_the_time_applied_at_the_start_of_the_term() {
        let clock = LeaderClock::default();
        let first = clock.now_ms(1, || Ok::<_, ()>(1_000)).unwrap();
        assert!((1_000..60_000).contains(&first));
        let second = clock
            .now_ms(1, || Err(()))
            .expect("the base is asked for once");
        assert!(second >= first);
        let other_term = clock.now_ms(2, || Ok::<_, ()>(500_000)).unwrap();
        assert!(other_term >= 500_000);
        assert_eq!(clock.now_ms(3, || Err("no state")), Err("no state"));
    }
}
