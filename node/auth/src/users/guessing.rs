//! Slows down guesses at one user's password that come from many addresses.
//!
//! Refusing all logins would let anyone lock out the owner. Instead, while a user is under attack,
//! each address gets one guess at a time and waits its turn for it. An address that has not guessed
//! wrong is never refused, and one from which the user has logged in does not wait.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::AuthError;
use crate::authenticator::cache::{Cache, Fingerprint};
use crate::limits::{
    BACKOFF_MAX, FAILURE_WINDOW, FAILURES_PER_ACCOUNT, GUESS_INTERVAL, GUESS_WAIT_MAX,
};

/// A network and a user name.
pub(crate) type Origin = (IpAddr, String);

#[derive(Default)]
pub(crate) struct Guessing {
    targets: Cache<String, Target>,
    /// The latest paced guess of each origin.
    paced: Cache<Origin, (Fingerprint, Instant)>,
}

struct Target {
    /// The latest different guesses that are not known to be correct, oldest first.
    guesses: Vec<(Fingerprint, Instant)>,
    next_turn: Instant,
}

impl Guessing {
    /// Counts a guess before it is checked, and returns how long it must wait.
    pub(crate) fn admit(
        &self,
        origin: &Origin,
        guess: Fingerprint,
        now: Instant,
    ) -> Result<Duration, AuthError> {
        let mut targets = self.targets.lock();
        let target = targets.get_or_insert_mut(origin.1.clone(), || Target {
            guesses: Vec::new(),
            next_turn: now,
        });
        let guesses = &mut target.guesses;
        guesses.retain(|(other, at)| *other != guess && now < *at + FAILURE_WINDOW);
        if guesses.len() < FAILURES_PER_ACCOUNT {
            guesses.push((guess, now));
            return Ok(Duration::ZERO);
        }
        let mut paced = self.paced.lock();
        match paced.get(origin).copied() {
            Some((other, at)) if now < at + BACKOFF_MAX => {
                // Clients send one password on many connections, which is a single guess.
                return if other == guess {
                    Ok(at.saturating_duration_since(now))
                } else {
                    Err(AuthError::Backoff(at + BACKOFF_MAX - now))
                };
            }
            _ => {}
        }
        guesses.drain(..guesses.len() - FAILURES_PER_ACCOUNT);
        guesses.push((guess, now));
        target.next_turn = (target.next_turn.max(now) + GUESS_INTERVAL).min(now + GUESS_WAIT_MAX);
        paced.put(origin.clone(), (guess, target.next_turn));
        Ok(target.next_turn - now)
    }

    /// Stops counting a guess that was correct.
    pub(crate) fn accept(&self, name: &str, guess: Fingerprint) {
        if let Some(target) = self.targets.lock().get_mut(name) {
            target.guesses.retain(|(other, _)| *other != guess);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_wait_their_turn_and_a_new_address_is_never_refused() {
        let (guessing, now) = (Guessing::default(), Instant::now());
        let admit = |host: u8, guess: u8, now| {
            let origin = (IpAddr::from([192, 0, 2, host]), "alice".to_owned());
            let wait = guessing.admit(&origin, [guess; 32], now);
            wait.ok().map(|wait| wait.as_secs())
        };
        let waits: Vec<_> = (0..32).filter_map(|it| admit(it, it, now)).collect();
        assert_eq!(waits[..20], [0; 20]);
        assert_eq!(waits[20..], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 10, 10]);
        assert_eq!(admit(21, 21, now), Some(2));
        assert_eq!(admit(21, 99, now), None);
        assert_eq!(admit(21, 99, now + 2 * BACKOFF_MAX), Some(1));
        assert_eq!(admit(22, 98, now + 2 * FAILURE_WINDOW), Some(0));
    }
}
