//! Serial numbers for this node's proposals, with which the state machine deduplicates retries.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use crate::mutex::lock;

/// Allocates serials and tracks the lowest outstanding one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Serials {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    last: u64,
    outstanding: BTreeSet<u64>,
}

/// An outstanding serial. Dropping it marks the request as complete, because its proposer no longer
/// waits.
#[derive(Debug)]
pub(crate) struct Serial {
    number: u64,
    state: Arc<Mutex<State>>,
}

impl Serials {
    /// Allocates the next serial.
    pub(crate) fn next(&self) -> Serial {
        let mut state = lock(&self.state);
        state.last += 1;
        let number = state.last;
        state.outstanding.insert(number);
        Serial {
            number,
            state: Arc::clone(&self.state),
        }
    }
}

impl Serial {
    /// Returns the number, which is at least 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns the lowest outstanding serial, which may be this one.
    pub(crate) fn lowest_outstanding(&self) -> u64 {
        let state = lock(&self.state);
        state.outstanding.first().copied().unwrap_or(self.number)
    }
}

impl Drop for Serial {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        state.outstanding.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_outstanding_advances_as_requests_complete() {
        let serials = Serials::default();
        let (first, second, third) = (serials.next(), serials.next(), serials.next());
        assert_eq!((first.number(), third.lowest_outstanding()), (1, 1));
        drop(second);
        assert_eq!(third.lowest_outstanding(), 1);
        drop(first);
        assert_eq!(third.lowest_outstanding(), 3);
    }
}
