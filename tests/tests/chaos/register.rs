//! Records the history of one tag and checks that it is linearizable: that there is a total order
//! in which each call takes effect between its start and end, and returns what a register would.
//!
//! The search uses `stateright`. It is exponential in the number of concurrent calls, so each tag
//! has few clients and a few dozen calls. A call with an unknown outcome may take effect at any
//! later time, so it is modeled as permanently in flight on a thread of its own.

use std::fmt::Write;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

/// The search timeout, far longer than it takes to find an order if one exists.
const SEARCH_MAX: Duration = Duration::from_secs(60);
/// The first thread ID for calls with an unknown outcome. The search tries threads in ID order, so
/// it uses these calls only as a last resort.
const IN_FLIGHT: usize = 1_000_000;

/// The model of a tag: the manifest that it points to, if the tag exists.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Tag(Option<u32>);

/// An operation on the tag.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Call {
    Put(u32),
    Delete,
    Get,
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Outcome {
    Written,
    /// Whether the tag existed.
    Deleted(bool),
    Found(Option<u32>),
}

/// The checker's verdict on a history.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    Linearizable,
    NotLinearizable,
    /// The search timed out.
    Undecided,
}

/// All calls made on one tag.
#[derive(Debug)]
pub(super) struct History {
    /// The name of the tag.
    pub(super) tag: String,
    record: Mutex<Record>,
}

#[derive(Debug, Default)]
struct Record {
    calls: Vec<Invocation>,
    // Call starts and ends in real-time order.
    moments: Vec<Moment>,
}

#[derive(Debug)]
struct Invocation {
    client: usize,
    node: usize,
    call: Call,
    began: Instant,
    outcome: Option<(Instant, Outcome)>,
}

#[derive(Clone, Copy, Debug)]
enum Moment {
    Start(usize),
    End(usize),
}

impl SequentialSpec for Tag {
    type Op = Call;
    type Ret = Outcome;

    fn invoke(&mut self, call: &Call) -> Outcome {
        match *call {
            Call::Put(value) => {
                self.0 = Some(value);
                Outcome::Written
            }
            Call::Delete => Outcome::Deleted(self.0.take().is_some()),
            Call::Get => Outcome::Found(self.0),
        }
    }
}

impl Record {
    fn is_unanswered_write(invocation: &Invocation) -> bool {
        invocation.outcome.is_none() && invocation.call != Call::Get
    }

    fn tester(&self) -> LinearizabilityTester<usize, Tag> {
        const EACH_ONCE: &str = "a client has one call at a time";
        let mut tester = LinearizabilityTester::new(Tag::default());
        for moment in &self.moments {
            match *moment {
                Moment::Start(number) => {
                    let invocation = &self.calls[number];
                    let thread = match invocation.outcome {
                        Some(_) => invocation.client,
                        // A read without a response does not constrain the history.
                        None if invocation.call == Call::Get => continue,
                        None => IN_FLIGHT + number,
                    };
                    tester.on_invoke(thread, invocation.call).expect(EACH_ONCE);
                }
                Moment::End(number) => {
                    let invocation = &self.calls[number];
                    if let Some((_, outcome)) = invocation.outcome {
                        tester
                            .on_return(invocation.client, outcome)
                            .expect(EACH_ONCE);
                    }
                }
            }
        }
        tester
    }
}

impl History {
    pub(super) fn new(tag: String) -> Self {
        Self {
            tag,
            record: Mutex::default(),
        }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the start of a call and returns its number.
    pub(super) fn start(&self, client: usize, node: usize, call: Call) -> usize {
        let mut record = self.record();
        let number = record.calls.len();
        record.calls.push(Invocation {
            client,
            node,
            call,
            began: Instant::now(),
            outcome: None,
        });
        record.moments.push(Moment::Start(number));
        number
    }

    /// Records the result of a call.
    pub(super) fn end(&self, number: usize, outcome: Outcome) {
        let mut record = self.record();
        record.calls[number].outcome = Some((Instant::now(), outcome));
        record.moments.push(Moment::End(number));
    }

    /// Returns the number of calls, and the number of writes without a result, including those in
    /// flight.
    pub(super) fn size(&self) -> (usize, usize) {
        let record = self.record();
        let open = record.calls.iter();
        let open = open.filter(|invocation| Record::is_unanswered_write(invocation));
        (record.calls.len(), open.count())
    }

    /// Searches for a linearization.
    pub(super) fn check(&self) -> Verdict {
        let tester = self.record().tester();
        let (sender, found) = mpsc::channel();
        // The search cannot be canceled. On timeout the test fails, and the thread ends with the
        // process.
        thread::spawn(move || {
            let _ = sender.send(tester.is_consistent());
        });
        match found.recv_timeout(SEARCH_MAX) {
            Ok(true) => Verdict::Linearizable,
            Ok(false) => Verdict::NotLinearizable,
            Err(_) => Verdict::Undecided,
        }
    }

    /// Formats the history, with times in milliseconds after `since`.
    pub(super) fn text(&self, since: Instant) -> String {
        let record = self.record();
        let after = |at: Instant| at.saturating_duration_since(since).as_millis();
        let mut text = format!("the history of the tag {}:\n", self.tag);
        for invocation in &record.calls {
            let Invocation {
                client, node, call, ..
            } = invocation;
            let _ = write!(text, "{:>7} ", after(invocation.began));
            let _ = match invocation.outcome {
                Some((at, outcome)) => writeln!(
                    text,
                    "to {:>7} client {client} node {node} {call:?}: {outcome:?}",
                    after(at)
                ),
                None => writeln!(
                    text,
                    "to       ? client {client} node {node} {call:?}: unknown"
                ),
            };
        }
        text
    }
}

/// Checks a history given as clients' call starts (`Ok(call)`) and results (`Err(result)`).
fn verdict_for(moments: &[(usize, Result<Call, Outcome>)]) -> Verdict {
    let history = History::new("t".to_owned());
    let mut open = std::collections::BTreeMap::new();
    for (client, moment) in moments {
        match moment {
            Ok(call) => {
                open.insert(*client, history.start(*client, 0, *call));
            }
            Err(outcome) => {
                let number = open.remove(client).expect("it has asked");
                history.end(number, *outcome);
            }
        }
    }
    history.check()
}

#[test]
fn checker_classifies_known_histories() {
    use Verdict::{Linearizable, NotLinearizable};
    let put = |value| Ok(Call::Put(value));
    let found = |value| Err(Outcome::Found(value));
    let (get, written) = (Ok(Call::Get), Err(Outcome::Written));
    let delete = Ok(Call::Delete);
    let deleted = |was| Err(Outcome::Deleted(was));
    let stale = [
        (0, put(1)),
        (0, written),
        (0, put(2)),
        (0, written),
        (1, get),
        (1, found(Some(1))),
    ];
    // During a move, reads may return the old or the new value, but never the old one after the
    // new.
    let meanwhile = [
        (0, put(1)),
        (0, written),
        (0, put(2)),
        (1, get),
        (1, found(Some(1))),
        (1, get),
        (1, found(Some(2))),
        (0, written),
    ];
    let back = [
        (0, put(1)),
        (0, written),
        (0, put(2)),
        (1, get),
        (1, found(Some(2))),
        (1, get),
        (1, found(Some(1))),
        (0, written),
    ];
    // A write without a response may take effect late or never, but not twice.
    let late = [
        (0, put(1)),
        (1, put(2)),
        (1, written),
        (1, get),
        (1, found(Some(2))),
        (1, get),
        (1, found(Some(1))),
    ];
    let twice = [
        (0, put(1)),
        (1, get),
        (1, found(Some(1))),
        (1, put(2)),
        (1, written),
        (1, get),
        (1, found(Some(1))),
    ];
    let gone = [
        (0, put(1)),
        (0, written),
        (0, delete),
        (0, deleted(true)),
        (1, get),
        (1, found(None)),
        (1, delete),
        (1, deleted(false)),
    ];
    let lost = [(0, put(1)), (0, written), (1, get), (1, found(None))];
    let not_there = [(0, put(1)), (0, written), (1, delete), (1, deleted(false))];
    for (name, moments, expected) in [
        ("stale", stale.as_slice(), NotLinearizable),
        ("meanwhile", &meanwhile, Linearizable),
        ("back", &back, NotLinearizable),
        ("late", &late, Linearizable),
        ("twice", &twice, NotLinearizable),
        ("gone", &gone, Linearizable),
        ("lost", &lost, NotLinearizable),
        ("not there", &not_there, NotLinearizable),
    ] {
        assert_eq!(verdict_for(moments), expected, "{name}");
    }
}
