//! The line in which workers wait for a step and its rest to end: first come, first served.
//!
//! It does not know how long rests should be. Whoever has the least patience shortens them for
//! everybody, and overtakes nobody: so no backlog of one worker keeps another from its work.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The line. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Line(watch::Sender<State>);

#[derive(Debug)]
struct State {
    // The patience of each worker that waits, by the number of its ticket.
    waiting: BTreeMap<u64, f64>,
    delay: Delay,
    since: Instant,
}

/// What the first in the line waits for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Delay {
    /// The end of a step, for so long at most.
    Step(Duration),
    /// The end of a rest, which is so long while nobody is in a hurry.
    Rest(Duration),
}

impl State {
    /// When the delay is over, if nobody stands before that ticket.
    fn opens_for(&self, ticket: &Ticket<'_>) -> Option<Instant> {
        let (first, _) = self.waiting.first_key_value()?;
        let patience = self.waiting.values().copied().fold(1.0, f64::min);
        let length = match self.delay {
            Delay::Step(length) => length,
            Delay::Rest(length) => length.mul_f64(patience),
        };
        (*first == ticket.number).then(|| self.since + length)
    }
}

/// A worker's place in the line, until it is dropped.
#[derive(Debug)]
#[must_use = "the next worker goes on when it is dropped"]
pub(super) struct Ticket<'a> {
    line: &'a Line,
    number: u64,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.line.0.send_modify(|state| {
            state.waiting.remove(&self.number);
        });
    }
}

impl Line {
    /// Nobody waits, and nobody has to.
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(State {
            waiting: BTreeMap::new(),
            delay: Delay::Rest(Duration::ZERO),
            since: Instant::now(),
        }))
    }

    /// Begins a delay, in place of the one before: of steps that overlap, the last to end counts.
    pub(super) fn delay(&self, delay: Delay) {
        self.0.send_modify(|state| {
            state.delay = delay;
            state.since = Instant::now();
        });
    }

    /// Waits until this worker is the first, and the delay is over. `patience` is the part of a
    /// rest that it would wait for, from 0 to 1.
    pub(super) async fn wait(&self, patience: f64) -> Ticket<'_> {
        let ticket = self.join(patience);
        let mut state = self.0.subscribe();
        loop {
            let opens = state.borrow_and_update().opens_for(&ticket);
            match opens {
                Some(opens) if opens <= Instant::now() => return ticket,
                Some(opens) => _ = timeout_at(opens, state.changed()).await,
                None => _ = state.changed().await,
            }
        }
    }

    fn join(&self, patience: f64) -> Ticket<'_> {
        let mut number = 0;
        self.0.send_modify(|state| {
            let last = state.waiting.last_key_value();
            number = last.map_or(0, |(last, _)| last + 1);
            state.waiting.insert(number, patience);
        });
        Ticket { line: self, number }
    }
}
