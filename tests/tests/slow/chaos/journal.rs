//! A log of requests and responses, for failure messages.

use std::fmt::Write;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use roadstead_tests::Recent;

/// The number of events to keep, which covers several minutes of a run.
const KEPT: usize = 100_000;
/// The maximum number of events shown for one subject.
const SHOWN: usize = 60;

/// One request and its outcome.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    pub(super) node: usize,
    /// The repository, tag, upload or blob that the request concerns.
    pub(super) subject: String,
    pub(super) what: String,
    /// The status code, or the reason why there was no response.
    pub(super) outcome: String,
}

/// The recent events of all clients, and the faults injected between them.
#[derive(Debug)]
pub(super) struct Journal {
    events: Recent<Event>,
    faults: Mutex<Vec<(Instant, String)>>,
}

impl Journal {
    pub(super) fn new() -> Self {
        Self {
            events: Recent::new(KEPT),
            faults: Mutex::default(),
        }
    }

    pub(super) fn began(&self) -> Instant {
        self.events.began()
    }

    pub(super) fn record(&self, event: Event) {
        self.events.record(event);
    }

    pub(super) fn fault(&self, text: String) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        faults.push((Instant::now(), text));
    }

    /// Formats a subject's recent events, interleaved with the faults.
    pub(super) fn history(&self, subject: &str) -> String {
        let after = |at: &Instant| self.events.milliseconds(*at);
        let mut lines = self.events.last(SHOWN, |event| {
            if event.subject != subject {
                return None;
            }
            let Event {
                node,
                what,
                outcome,
                ..
            } = event;
            let answered = after(&event.answered);
            let line = format!("to {answered:>7} node {node} {what}: {outcome}");
            Some((event.sent, line))
        });
        let faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        let faults = faults.iter();
        lines.extend(faults.map(|(at, fault)| (*at, format!("--- {fault}"))));
        lines.sort();
        let mut text = format!("what happened to {subject}, in milliseconds:\n");
        for (at, line) in &lines {
            let _ = writeln!(text, "{:>7} {line}", after(at));
        }
        text
    }
}
