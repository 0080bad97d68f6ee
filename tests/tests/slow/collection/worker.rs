//! A stress test client. It operates on its own repositories and tracks what they must contain.

mod checks;
mod deletes;
mod pushes;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::client::Request;
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Client, Repository, Response, Rng};

use super::content::{Contents, Manifest};
use super::deleter::Deleter;
use super::history::{Event, History};
use super::record::{MARGIN, Record};

/// How many times a client's recovery check after a kill may be interrupted by another kill.
const RECOVERY_ATTEMPTS_MAX: usize = 50;
/// The average number of client steps between two repository deletions.
const STEPS_PER_REPOSITORY: usize = 400;

/// State shared by all clients.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) contents: Contents,
    pub(super) history: History,
    pub(super) client: Client,
    pub(super) deleter: Deleter,
    /// The names of all repositories, which any client may mount from.
    pub(super) names: Vec<String>,
    pub(super) operations: AtomicU64,
    pub(super) operations_max: u64,
    pub(super) requests: AtomicU64,
    /// Incremented before each kill and again after the restart, so it is odd while the registry
    /// may be down.
    pub(super) downs: AtomicU64,
    pub(super) is_over: AtomicBool,
    pub(super) counts: Counts,
}

impl Common {
    /// Returns whether the clients have more work to do.
    pub(super) fn is_running(&self) -> bool {
        !self.is_over.load(Ordering::Acquire)
            && self.operations.load(Ordering::Acquire) < self.operations_max
    }
}

/// Operation counters that show what a run covered.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Blobs pushed.
    pub(super) pushed: AtomicU64,
    /// Blobs found by `HEAD`.
    pub(super) found: AtomicU64,
    /// Blobs that still existed near or after the end of their hold.
    pub(super) found_late: AtomicU64,
    /// Blobs that were gone at that point.
    pub(super) missed_late: AtomicU64,
    /// Manifests accepted just as the hold of a referenced blob expired.
    pub(super) raced: AtomicU64,
    pub(super) mounted: AtomicU64,
    pub(super) manifests: AtomicU64,
    pub(super) expired: AtomicU64,
    pub(super) pulled: AtomicU64,
    pub(super) repositories: AtomicU64,
    /// Completed runs of `verify`.
    pub(super) verified: AtomicU64,
}

impl Counts {
    /// Asserts that a sufficiently long run has covered every kind of operation.
    pub(super) fn assert_coverage(&self, operations: u64) {
        const ENOUGH: u64 = 10_000;
        let tried = [
            &self.pushed,
            &self.found,
            &self.found_late,
            &self.missed_late,
            &self.raced,
            &self.mounted,
            &self.manifests,
            &self.expired,
            &self.pulled,
            &self.repositories,
            &self.verified,
        ];
        let has_all = tried.iter().all(|count| count.load(Ordering::Acquire) > 0);
        assert!(
            has_all || operations < ENOUGH,
            "not all was tried: {self:?}"
        );
    }
}

/// The reason why a step did not complete.
#[derive(Debug)]
pub(super) enum StepError {
    /// The registry did not respond.
    NoResponse(String),
    /// The registry returned an incorrect response.
    Violation(String),
}

/// A response, with the times at which the request was sent and the response arrived.
#[derive(Debug)]
pub(super) struct TimedResponse {
    response: Response,
    sent: Instant,
    answered: Instant,
}

impl TimedResponse {
    fn status(&self) -> u16 {
        self.response.status
    }

    /// Returns whether the response arrived before the deadline `until`.
    fn is_before(&self, until: Instant) -> bool {
        self.answered + MARGIN < until
    }
}

/// The state of one client.
#[derive(Debug)]
pub(super) struct Worker<'a> {
    pub(super) common: &'a Common,
    pub(super) records: Vec<Record>,
    pub(super) rng: Rng,
    steps: usize,
    // Whether the current step has sent a request.
    has_sent: Cell<bool>,
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl<'a> Worker<'a> {
    pub(super) fn new(common: &'a Common, names: &[String], rng: Rng) -> Self {
        let began = common.history.began();
        let records = names.iter().map(|name| Record::new(name.clone(), began));
        Self {
            common,
            records: records.collect(),
            rng,
            steps: 0,
            has_sent: Cell::new(false),
        }
    }

    /// Runs until the clients have reached the total number of operations.
    pub(super) fn work(&mut self) -> Result<(), String> {
        let common = self.common;
        while common.is_running() {
            let downs = common.downs.load(Ordering::Acquire);
            self.has_sent.set(false);
            let ended = self.step();
            if self.has_sent.get() {
                common.operations.fetch_add(1, Ordering::AcqRel);
            }
            match ended {
                Ok(()) => {}
                Err(StepError::NoResponse(reason)) => {
                    let was_up = downs.is_multiple_of(2);
                    if was_up && common.downs.load(Ordering::Acquire) == downs {
                        return Err(format!("nobody has killed it: {reason}"));
                    }
                    self.recover()?;
                }
                Err(StepError::Violation(message)) => return Err(message),
            }
        }
        Ok(())
    }

    /// Waits until the registry is ready again, then checks all of this client's repositories.
    pub(super) fn recover(&mut self) -> Result<(), String> {
        let common = self.common;
        for _ in 0..RECOVERY_ATTEMPTS_MAX {
            let ready = wait::poll(LONG, || {
                let is_over = common.is_over.load(Ordering::Acquire);
                (is_over || common.client.is_ready()).then_some(is_over)
            });
            match ready {
                // Another thread has found a violation.
                Some(true) => return Ok(()),
                Some(false) => {}
                None => return Err(format!("not ready after {LONG:?}")),
            }
            match self.check_all() {
                Ok(()) => return Ok(()),
                Err(StepError::NoResponse(_)) => {}
                Err(StepError::Violation(message)) => return Err(message),
            }
        }
        Err("it was never there for long enough to look at it".to_owned())
    }

    /// Performs one random operation.
    fn step(&mut self) -> Result<(), StepError> {
        self.steps += 1;
        let now = Instant::now();
        for record in &mut self.records {
            record.expire(now);
        }
        let which = self.rng.below(self.records.len());
        if self.rng.below(STEPS_PER_REPOSITORY) == 0 {
            return self.delete_repository(which);
        }
        match self.rng.below(100) {
            0..21 => self.push_image(which),
            21..33 => self.head_then_manifest(which, false),
            33..34 => self.head_then_manifest(which, true),
            34..41 => self.push_again(which),
            41..49 => self.mount(which),
            49..57 => self.move_tag(which),
            57..61 => self.delete_tag(which),
            61..67 => self.delete_manifest(which),
            67..73 => self.delete_blob(which),
            73..75 => self.abandon(which),
            75..78 => self.push_index(which),
            78..82 => self.push_referrer(which),
            82..86 => self.check_guaranteed_blob(which),
            86..90 => self.check_unsure_manifest(which),
            90..93 => self.race_with_collector(which),
            _ => self.pull_any(which),
        }
    }

    fn repository(&self, which: usize) -> Repository {
        self.common.client.repository(&self.records[which].name)
    }

    /// Builds a request for a path under the repository.
    fn request(&self, which: usize, method: &str, path: &str) -> Request {
        self.repository(which).request(method, path)
    }

    /// Sends a request and records it in the history.
    fn send(
        &self,
        which: usize,
        what: &'static str,
        (digest, related): (&Digest, Vec<Digest>),
        request: Request,
    ) -> Result<TimedResponse, StepError> {
        let sent = Instant::now();
        let response = request.try_send();
        let answered = Instant::now();
        count(&self.common.requests);
        self.has_sent.set(true);
        self.common.history.record(Event {
            sent,
            answered,
            repository: self.records[which].name.clone(),
            what,
            digest: digest.clone(),
            related,
            status: response.as_ref().map_or(0, |response| response.status),
        });
        let response = response.map_err(StepError::NoResponse)?;
        Ok(TimedResponse {
            response,
            sent,
            answered,
        })
    }

    /// Builds a violation that includes the deadlines and history of the digests involved.
    fn violation(
        &self,
        which: usize,
        what: &str,
        timed: &TimedResponse,
        related: &[Digest],
    ) -> StepError {
        let record = &self.records[which];
        let now = timed.answered;
        let times: String = related
            .iter()
            .map(|digest| {
                let until = record.lives_until(digest).max(record.blob_until(digest));
                let left = until.saturating_duration_since(now);
                let over = now.saturating_duration_since(until);
                format!("  {digest}: promised for {left:?} more, or over for {over:?}\n")
            })
            .collect();
        let at = now.duration_since(self.common.history.began()).as_millis();
        let history = self.common.history.of(related);
        StepError::Violation(format!(
            "{what}, in {} at {at} ms: {}\n{times}{history}",
            record.name, timed.response
        ))
    }

    fn unexpected(&self, which: usize, timed: &TimedResponse, related: &[Digest]) -> StepError {
        self.violation(which, "an answer that nobody expects", timed, related)
    }

    /// Picks a manifest that must exist for at least another half second.
    fn some_manifest(&mut self, which: usize) -> Option<std::sync::Arc<Manifest>> {
        const ENOUGH: Duration = Duration::from_millis(500);
        let present = self.records[which].present(Instant::now() + ENOUGH);
        self.rng.pick(&present).cloned()
    }
}
