//! Polling with deadlines. This is the only module that sleeps.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::rng::Rng;

/// A timeout far longer than any operation takes. Reaching it indicates a hang.
pub const LONG: Duration = Duration::from_secs(60);

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Polls until `probe` returns a value, and panics on timeout.
#[track_caller]
pub fn until<T>(what: &str, limit: Duration, mut probe: impl FnMut() -> Option<T>) -> T {
    match poll(limit, &mut probe) {
        Some(found) => found,
        None => panic!("after {limit:?} still not: {what}"),
    }
}

/// Polls until `probe` returns a value, or returns `None` on timeout.
pub fn poll<T>(limit: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + limit;
    loop {
        let began = Instant::now();
        if let Some(found) = probe() {
            return Some(found);
        }
        if Instant::now() >= deadline {
            return None;
        }
        // A probe that starts a process would otherwise take the CPU from concurrent tests.
        thread::sleep((began.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Sleeps for `time`, or until `is_over` returns `true`. Returns whether the full time elapsed.
///
/// Use it only where the duration itself is under test, such as that of a fault. Later steps must
/// not rely on it for synchronization.
pub fn sleep_unless(time: Duration, is_over: impl Fn() -> bool) -> bool {
    poll(time, || is_over().then_some(())).is_none()
}

/// Sleeps for a random time below `max`.
pub fn sleep_random(rng: &mut Rng, max: Duration) {
    let max = usize::try_from(max.as_micros()).unwrap_or(usize::MAX);
    let limit = Duration::from_micros(rng.below(max) as u64);
    let _ = poll(limit, || None::<()>);
}

/// A guard that sets a flag when it is dropped, including during a panic. This stops threads that
/// loop until the flag is set, so that their scope can end.
#[derive(Debug)]
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_returns_when_the_condition_holds() {
        let mut attempts = 0;
        let found = poll(LONG, || {
            attempts += 1;
            (attempts == 3).then_some(attempts)
        });
        assert_eq!(found, Some(3));
    }

    #[test]
    fn poll_times_out_at_the_deadline() {
        assert_eq!(poll(Duration::ZERO, || None::<()>), None);
    }
}
