//! Exponential back-off for password guesses.

use std::hash::Hash;
use std::time::{Duration, Instant};

use roadstead_storage::Backoff;

use crate::AuthError;
use crate::authenticator::cache::{Cache, Fingerprint};
use crate::limits::{BACKOFF_MAX, FAILURE_WINDOW};

pub(crate) struct Lockout<K> {
    /// The number of guesses after which the delay starts.
    threshold: u32,
    guesses: Cache<K, Guesses>,
}

struct Guesses {
    count: u32,
    first_at: Instant,
    blocked_until: Instant,
    /// Clients send one password on many connections, which is a single guess.
    latest: Option<Fingerprint>,
}

impl<K: Hash + Eq> Lockout<K> {
    pub(crate) fn new(threshold: u32) -> Self {
        Self {
            threshold,
            guesses: Cache::default(),
        }
    }

    pub(crate) fn check(&self, key: &K, guess: Fingerprint, now: Instant) -> Result<(), AuthError> {
        match self.guesses.lock().get(key) {
            Some(guesses) if guesses.blocked_until > now && guesses.latest != Some(guess) => {
                Err(AuthError::Backoff(guesses.blocked_until - now))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn record(&self, key: K, guess: Fingerprint, now: Instant) {
        let fresh = || Guesses {
            count: 0,
            first_at: now,
            blocked_until: now,
            latest: None,
        };
        let mut all = self.guesses.lock();
        let guesses = all.get_or_insert_mut(key, fresh);
        if now > guesses.first_at + FAILURE_WINDOW {
            *guesses = fresh();
        }
        if guesses.latest.replace(guess) == Some(guess) {
            return;
        }
        guesses.count += 1;
        if let Some(excess) = guesses.count.checked_sub(self.threshold) {
            let backoff = Backoff::new(Duration::from_secs(1), BACKOFF_MAX);
            guesses.blocked_until = now + backoff.nominal(excess);
        }
    }

    pub(crate) fn clear(&self, key: &K) {
        self.guesses.lock().pop(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_for_distinct_guesses_and_expires() {
        let (lockout, now) = (Lockout::new(3), Instant::now());
        let delay_after = |guess, now| {
            lockout.record("a", [guess; 32], now);
            match lockout.check(&"a", [0; 32], now) {
                Err(AuthError::Backoff(delay)) => delay.as_secs(),
                _ => 0,
            }
        };
        let delays = [1, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9].map(|guess| delay_after(guess, now));
        assert_eq!(delays, [0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60]);
        assert!(lockout.check(&"b", [0; 32], now).is_ok());
        assert!(lockout.check(&"a", [0; 32], now + BACKOFF_MAX).is_ok());
        assert_eq!(delay_after(10, now + 2 * FAILURE_WINDOW), 0);
    }
}
