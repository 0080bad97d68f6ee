//! A bounded buffer of the most recent events of a run, for failure messages.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// Events from a test's threads, in the order in which they were recorded.
#[derive(Debug)]
pub struct Recent<T> {
    began: Instant,
    capacity: usize,
    events: Mutex<VecDeque<T>>,
}

impl<T> Recent<T> {
    /// Creates a buffer that keeps the last `capacity` events.
    pub fn new(capacity: usize) -> Self {
        Self {
            began: Instant::now(),
            capacity,
            events: Mutex::default(),
        }
    }

    /// Returns the time at which recording started.
    pub fn began(&self) -> Instant {
        self.began
    }

    /// Returns the milliseconds from the start of recording to `at`.
    pub fn milliseconds(&self, at: Instant) -> u128 {
        at.duration_since(self.began).as_millis()
    }

    /// Records an event.
    pub fn record(&self, event: T) {
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        if events.len() == self.capacity {
            events.pop_front();
        }
        events.push_back(event);
    }

    /// Maps the most recent events with `describe` and returns up to `limit` results, oldest first.
    /// Events that map to `None` are skipped.
    pub fn last<R>(&self, limit: usize, describe: impl FnMut(&T) -> Option<R>) -> Vec<R> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let mut last: Vec<_> = events
            .iter()
            .rev()
            .filter_map(describe)
            .take(limit)
            .collect();
        last.reverse();
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_most_recent_events_in_order() {
        let recent = Recent::new(5);
        for number in 0..9 {
            recent.record(number);
        }
        assert_eq!(recent.last(9, |number| Some(*number)), [4, 5, 6, 7, 8]);
        let even = |number: &i32| (number % 2 == 0).then_some(*number);
        assert_eq!(recent.last(2, even), [6, 8]);
    }
}
