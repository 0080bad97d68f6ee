//! Polling with deadlines. This is the only module that sleeps.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::chance::Chance;

/// A timeout far longer than any operation takes. Reaching it indicates a hang.
pub const LONG: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(5);

/// Polls until `look` returns a value, and panics on timeout.
#[track_caller]
pub fn until<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    match poll(limit, &mut look) {
        Some(found) => found,
        None => panic!("after {limit:?} still not: {what}"),
    }
}

/// Polls until `look` returns a value, or returns `None` on timeout.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(found) = look() {
            return Some(found);
        }
        if Instant::now() >= deadline {
            return None;
        }
        thread::sleep(PAUSE);
    }
}

/// Sleeps for `time`, or until `is_over` returns `true`. Returns whether the full time elapsed.
///
/// Use it only where the duration itself is under test, such as that of a fault. Later steps must
/// not rely on it for synchronization.
pub fn last(time: Duration, is_over: impl Fn() -> bool) -> bool {
    poll(time, || is_over().then_some(())).is_none()
}

/// Sleeps for a random time below `most`.
pub fn some_time(chance: &mut Chance, most: Duration) {
    let most = usize::try_from(most.as_micros()).unwrap_or(usize::MAX);
    let limit = Duration::from_micros(chance.below(most) as u64);
    let _ = poll(limit, || None::<()>);
}

/// A guard that sets a flag when it is dropped, including during a panic. This stops threads that
/// loop until the flag is set, so that their scope can end.
#[derive(Debug)]
pub struct Over<'a>(pub &'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_when_the_condition_holds() {
        let mut looks = 0;
        let found = poll(LONG, || {
            looks += 1;
            (looks == 3).then_some(looks)
        });
        assert_eq!(found, Some(3));
    }

    #[test]
    fn gives_up_at_the_deadline() {
        assert_eq!(poll(Duration::ZERO, || None::<()>), None);
    }
}
