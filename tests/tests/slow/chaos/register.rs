//! Records the history of one tag and checks that it is linearizable: that there is a total order
//! in which each call takes effect between its start and end, and returns what a register would.
//!
//! The search uses the model checker of `stateright`, which visits each combination of a value and
//! a set of ordered calls once. Its `LinearizabilityTester` tries every order instead, which takes
//! exponential time when one slow write overlaps many other calls.
//!
//! A call with an unknown outcome may take effect at any later time, or never.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use stateright::{Checker, Model, Property};

const COMPLETE: &str = "every answered call is ordered";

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
}

/// All calls made on one tag.
#[derive(Debug)]
pub(super) struct History {
    /// The name of the tag.
    pub(super) tag: String,
    record: Mutex<Record>,
}

#[derive(Clone, Debug, Default)]
struct Record {
    calls: Vec<Invocation>,
    // Call starts and ends in real-time order.
    moments: Vec<Moment>,
}

#[derive(Clone, Debug)]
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

/// The beginning of a linearization.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Prefix {
    ordered: BTreeSet<usize>,
    tag: Tag,
}

impl Tag {
    fn invoke(&mut self, call: Call) -> Outcome {
        match call {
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
}

impl Model for Record {
    type State = Prefix;
    type Action = usize;

    fn init_states(&self) -> Vec<Prefix> {
        vec![Prefix::default()]
    }

    /// A call can be next unless another remaining call ended before it started.
    fn actions(&self, prefix: &Prefix, next: &mut Vec<usize>) {
        for moment in &self.moments {
            match *moment {
                Moment::Start(number) if !prefix.ordered.contains(&number) => next.push(number),
                Moment::End(number) if !prefix.ordered.contains(&number) => break,
                _ => {}
            }
        }
    }

    fn next_state(&self, prefix: &Prefix, number: usize) -> Option<Prefix> {
        let (invocation, mut longer) = (&self.calls[number], prefix.clone());
        longer.ordered.insert(number);
        let expected = longer.tag.invoke(invocation.call);
        let fits = match invocation.outcome {
            Some((_, outcome)) => outcome == expected,
            // A read without a response does not constrain the history.
            None => invocation.call != Call::Get,
        };
        fits.then_some(longer)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::<Self>::sometimes(COMPLETE, |record, prefix| {
            let mut calls = record.calls.iter().enumerate();
            calls.all(|(number, call)| call.outcome.is_none() || prefix.ordered.contains(&number))
        })]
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
        let search = self.record().clone().checker().spawn_dfs();
        match search.join().discovery(COMPLETE) {
            Some(_) => Verdict::Linearizable,
            None => Verdict::NotLinearizable,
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

#[test]
fn checker_decides_a_slow_write_that_overlaps_many_others() {
    let put = |value| Ok(Call::Put(value));
    let written = Err(Outcome::Written);
    for (read, expected) in [
        (0, Verdict::Linearizable),
        (30, Verdict::Linearizable),
        (29, Verdict::NotLinearizable),
    ] {
        let mut moments = vec![(0, put(0)), (3, put(1000))];
        for value in 1..=30 {
            moments.extend([(1, put(value)), (2, put(100 + value))]);
            moments.extend([(1, written), (2, written)]);
        }
        let found = Err(Outcome::Found(Some(read)));
        moments.extend([(0, written), (1, Ok(Call::Get)), (1, found)]);
        assert_eq!(verdict_for(&moments), expected, "{read}");
    }
}
