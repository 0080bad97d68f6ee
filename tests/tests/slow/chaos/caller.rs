//! A realistic client: it rotates through the nodes and retries when one is unavailable.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use roadstead_tests::client::Request;
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Client, Response};

use super::journal::{Event, Journal};

/// The delay before a retry on the next node.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a load-balanced client avoids a node that failed to respond.
const AVOID_DURATION: Duration = Duration::from_millis(1_500);

/// State shared by all clients.
#[derive(Debug)]
pub(super) struct Common {
    /// One client per node.
    pub(super) clients: Vec<Client>,
    // When each node last failed to respond.
    missed: Vec<Mutex<Option<Instant>>>,
    pub(super) journal: Journal,
    /// Set when the faults have ended. Clients finish their current step and exit.
    pub(super) is_over: AtomicBool,
    /// Set when any thread has found a violation, so that the others can stop.
    pub(super) has_failed: AtomicBool,
    pub(super) counts: Counts,
}

/// Operation counters, reported at the end to show what the run covered.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) answered: AtomicU64,
    /// Requests that got no response, or a 502, 503 or 504.
    pub(super) unknown: AtomicU64,
    pub(super) pushed: AtomicU64,
    pub(super) pulled: AtomicU64,
    pub(super) deleted: AtomicU64,
    pub(super) chunks: AtomicU64,
    pub(super) moves: AtomicU64,
}

/// A correctness violation, with the history of the affected resource.
#[derive(Debug)]
pub(super) struct Violation(pub(super) String);

/// The final response to a request, after any retries.
#[derive(Debug)]
pub(super) struct FinalResponse {
    pub(super) response: Response,
    /// Whether the first attempt got this response. If not, earlier attempts may still take effect.
    pub(super) is_first_attempt: bool,
    /// When the attempt that got this response was sent.
    pub(super) sent: Instant,
}

/// A client that retries across nodes.
#[derive(Debug)]
pub(super) struct Caller<'a> {
    pub(super) common: &'a Common,
    turn: usize,
    // Whether it simulates a load balancer, which avoids nodes that failed other clients' requests.
    is_balanced: bool,
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Common {
    pub(super) fn new(clients: Vec<Client>) -> Self {
        Self {
            missed: clients.iter().map(|_| Mutex::default()).collect(),
            clients,
            journal: Journal::new(),
            is_over: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            counts: Counts::default(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    fn missed(&self, node: usize) {
        let mut missed = self.missed[node]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *missed = Some(Instant::now());
    }

    fn is_avoided(&self, node: usize) -> bool {
        let missed = self.missed[node]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        missed.is_some_and(|at| at.elapsed() < AVOID_DURATION)
    }

    pub(super) fn violation(&self, subject: &str, message: &str) -> Violation {
        Violation(format!("{message}\n{}", self.journal.history(subject)))
    }
}

impl<'a> Caller<'a> {
    pub(super) fn new(common: &'a Common, first: usize) -> Self {
        Self {
            common,
            turn: first,
            is_balanced: !first.is_multiple_of(3),
        }
    }

    /// Returns the next node to use.
    pub(super) fn next(&mut self) -> usize {
        let nodes = self.common.clients.len();
        for _ in 0..nodes {
            self.turn += 1;
            if !(self.is_balanced && self.common.is_avoided(self.turn % nodes)) {
                break;
            }
        }
        self.turn % nodes
    }

    /// Makes one attempt. Returns `None` if the outcome is unknown.
    pub(super) fn send_once(
        &self,
        node: usize,
        subject: &str,
        make: impl FnOnce(&Client) -> (String, Request),
    ) -> Option<Response> {
        let (what, request) = make(&self.common.clients[node]);
        let sent = Instant::now();
        let result = request.try_send();
        let outcome = match &result {
            Ok(response) => response.status.to_string(),
            Err(reason) if reason.contains("TimedOut") => "no answer in time".to_owned(),
            Err(_) => "broken".to_owned(),
        };
        self.common.journal.record(Event {
            sent,
            answered: Instant::now(),
            node,
            subject: subject.to_owned(),
            what,
            outcome,
        });
        let response = result
            .ok()
            .filter(|response| !matches!(response.status, 502..=504));
        let counts = &self.common.counts;
        if response.is_some() {
            count(&counts.answered);
        } else {
            count(&counts.unknown);
            self.common.missed(node);
        }
        response
    }

    /// Retries on successive nodes until one responds, and fails if the response is unexpected.
    /// `is_expected` receives the status and whether this was the first attempt.
    pub(super) fn send_with_retries(
        &mut self,
        subject: &str,
        what: &str,
        make: impl Fn(&Client) -> Request,
        is_expected: impl Fn(u16, bool) -> bool,
    ) -> Result<FinalResponse, Violation> {
        let mut is_first_attempt = true;
        let settled = wait::poll(LONG, || {
            let (node, sent) = (self.next(), Instant::now());
            let response = self.send_once(node, subject, |client| (what.to_owned(), make(client)));
            if let Some(response) = response {
                return Some(Ok(FinalResponse {
                    response,
                    is_first_attempt,
                    sent,
                }));
            }
            is_first_attempt = false;
            let has_failed = || self.common.has_failed.load(Ordering::Acquire);
            if !wait::sleep_unless(RETRY_DELAY, has_failed) {
                return Some(Err(Violation(
                    "somebody else has found something".to_owned(),
                )));
            }
            None
        });
        let Some(settled) = settled else {
            let message = format!("{what}: nobody has answered for {LONG:?}");
            return Err(self.common.violation(subject, &message));
        };
        let settled = settled?;
        if !is_expected(settled.response.status, settled.is_first_attempt) {
            let message = format!("{what}: not expected: {}", settled.response);
            return Err(self.common.violation(subject, &message));
        }
        Ok(settled)
    }

    pub(super) fn violation(&self, subject: &str, message: &str) -> Violation {
        self.common.violation(subject, message)
    }
}
