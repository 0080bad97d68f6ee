//! Clients that concurrently move, delete and read the tags of one repository, one tag at a time.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use roadstead_tests::fixture::{self, CONFIG, Document, LAYER};
use roadstead_tests::{Group, Response, Rng, wait};
use serde_json::json;

use super::caller::{Caller, Common, Violation, count};
use super::register::{Call, History, Outcome};

/// The numbers of calls, and of calls with an unknown outcome, after which clients switch to a new
/// tag. The linearizability search is exponential in both.
const CALLS_MAX: usize = 40;
const UNKNOWN_MAX: usize = 5;
/// The maximum delay between a response and the next call. It limits the number of tags, each of
/// which the final checks read through every node.
const PAUSE_MS: usize = 30;

/// A repository and the sequence of tags that its clients use.
#[derive(Debug)]
pub(super) struct Series {
    pub(super) repository: String,
    number: u64,
    values: AtomicU32,
    histories: Mutex<Vec<Arc<History>>>,
}

/// A client that operates on the current tag of a series.
#[derive(Debug)]
pub(super) struct Mover<'a> {
    caller: Caller<'a>,
    series: &'a Series,
    client: usize,
    rng: Rng,
}

impl Series {
    pub(super) fn new(number: usize) -> Self {
        Self {
            repository: format!("moved/{number}"),
            number: number as u64,
            values: AtomicU32::new(1),
            histories: Mutex::default(),
        }
    }

    /// Pushes the blobs that all manifests share, and one manifest that keeps them referenced.
    pub(super) fn begin(&self, group: &Group) -> Result<(), Violation> {
        // Another node may not have started. If a test has removed the read barrier, it may also
        // not know the upload yet.
        let leader = Common::new(vec![group.client(group.leader())]);
        let mut caller = Caller::new(&leader, 0);
        caller.push_image(&self.repository, "first", &self.document(0), &self.blobs())?;
        Ok(())
    }

    fn blobs(&self) -> [Vec<u8>; 2] {
        let config = format!(
            r#"{{"architecture":"amd64","os":"linux","moved":{}}}"#,
            self.number
        );
        [config.into_bytes(), fixture::random(900 + self.number, 500)]
    }

    /// Returns the manifest that encodes a register value.
    pub(super) fn document(&self, value: u32) -> Document {
        let [config, layer] = self.blobs();
        let layers = [fixture::descriptor(LAYER, &layer)];
        let image = fixture::image(&fixture::descriptor(CONFIG, &config), &layers);
        image.with("annotations", json!({ "value": value.to_string() }))
    }

    fn put(
        &self,
        client: &roadstead_tests::Client,
        tag: &str,
        document: &Document,
    ) -> roadstead_tests::client::Request {
        let path = format!("manifests/{tag}");
        let request = client.repository(&self.repository).request("PUT", &path);
        let request = request.header("content-type", &document.media_type);
        request.body(document.bytes())
    }

    /// Returns the histories of all tags used so far.
    pub(super) fn histories(&self) -> Vec<Arc<History>> {
        let histories = self.histories.lock();
        histories.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the current tag's history, or starts a new tag if the limits are reached.
    fn current(&self) -> Arc<History> {
        let mut histories = self
            .histories
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let fits = |history: &&Arc<History>| {
            let (calls, unknown) = history.size();
            calls < CALLS_MAX && unknown < UNKNOWN_MAX
        };
        if let Some(current) = histories.last().filter(fits) {
            return Arc::clone(current);
        }
        let next = Arc::new(History::new(format!("t{}", histories.len())));
        histories.push(Arc::clone(&next));
        next
    }

    /// Decodes the register value from a manifest response. Returns `None` if the manifest is not
    /// intact.
    fn value(&self, response: &Response) -> Option<u32> {
        let value = response.json()["annotations"]["value"]
            .as_str()?
            .parse()
            .ok()?;
        let document = self.document(value);
        let is_intact = response.body == document.bytes()
            && response.header("docker-content-digest") == document.digest().as_str();
        is_intact.then_some(value)
    }

    /// Makes one call and returns whether its outcome is known.
    pub(super) fn call(
        &self,
        caller: &Caller<'_>,
        history: &History,
        client: usize,
        node: usize,
        call: Call,
    ) -> Result<bool, Violation> {
        let common = caller.common;
        let tag = &history.tag;
        let number = history.start(client, node, call);
        let response = caller.send_once(node, &self.repository, |client| {
            let path = format!("manifests/{tag}");
            let repository = client.repository(&self.repository);
            match call {
                Call::Put(value) => {
                    let request = self.put(client, tag, &self.document(value));
                    (format!("PUT {tag}"), request)
                }
                Call::Delete => (format!("DELETE {tag}"), repository.request("DELETE", &path)),
                Call::Get => (format!("GET {tag}"), repository.request("GET", &path)),
            }
        });
        let Some(response) = response else {
            return Ok(false);
        };
        let outcome = match (call, response.status) {
            (Call::Put(_), 201) => Some(Outcome::Written),
            (Call::Delete, 202) => Some(Outcome::Deleted(true)),
            (Call::Delete, 404) => Some(Outcome::Deleted(false)),
            (Call::Get, 200) => self
                .value(&response)
                .map(|value| Outcome::Found(Some(value))),
            (Call::Get, 404) => Some(Outcome::Found(None)),
            _ => None,
        };
        let Some(outcome) = outcome else {
            let history = history.text(common.journal.began());
            let message = format!("a wrong answer: {response}\n{history}");
            return Err(caller.violation(&self.repository, &message));
        };
        history.end(number, outcome);
        count(&common.counts.moves);
        Ok(true)
    }

    /// Returns a value that has not been used before.
    pub(super) fn fresh(&self) -> u32 {
        self.values.fetch_add(1, Ordering::Relaxed)
    }
}

impl<'a> Mover<'a> {
    pub(super) fn new(common: &'a Common, series: &'a Series, client: usize, rng: Rng) -> Self {
        Self {
            caller: Caller::new(common, client),
            series,
            client,
            rng,
        }
    }

    /// Runs until the faults end or a violation is found.
    pub(super) fn work(&mut self) -> Result<(), Violation> {
        let common = self.caller.common;
        let is_over = || common.is_over() || common.has_failed.load(Ordering::Acquire);
        while !is_over() {
            let history = self.series.current();
            let call = match self.rng.below(100) {
                0..45 => Call::Get,
                45..88 => Call::Put(self.series.fresh()),
                _ => Call::Delete,
            };
            let node = self.caller.next();
            let (series, client) = (self.series, self.client);
            series.call(&self.caller, &history, client, node, call)?;
            let pause = self.rng.below(PAUSE_MS) as u64;
            wait::sleep_unless(Duration::from_millis(pause), is_over);
        }
        Ok(())
    }
}
