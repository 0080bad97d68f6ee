//! An in-memory state machine, driven by commands in the test notation.

use std::cell::RefCell;
use std::collections::BTreeMap;

use expect_test::Expect;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::keys::{Key, Table};
use roadstead_cluster::metadata::state::view::{Fault, Memory, Row, View};
use roadstead_cluster::metadata::{Transaction, apply};
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Command, Response};

use super::{notation, render};

/// A view that counts, for each prefix, the scans that start at its first row.
struct CountingView<'a> {
    state: &'a Memory,
    searches: RefCell<BTreeMap<(Table, Vec<u8>), usize>>,
}

impl View for CountingView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        if from <= prefix {
            let mut searches = self.searches.borrow_mut();
            *searches.entry((table, prefix.to_vec())).or_default() += 1;
        }
        self.state.scan(table, prefix, from, limit)
    }
}

/// The setup of every test: two nodes and a grace period of 100, so that a hold lasts 200.
const BOOTSTRAP: &str = "
    found cluster 100 1
    start 1 instance1
    start 2 instance2
";

/// A state and the time of the last command.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) state: Memory,
    now_ms: u64,
}

/// Applies `given` and then `commands`, and compares the responses and row changes of `commands`
/// with `expected`.
pub(crate) fn check(given: &str, commands: &str, expected: Expect) {
    expected.assert_eq(&Machine::after(given).steps(commands));
}

impl Machine {
    /// Returns a bootstrapped cluster to which the commands in `given` have been applied.
    pub(crate) fn after(given: &str) -> Self {
        let mut machine = Self::default();
        machine.given(BOOTSTRAP);
        machine.given(given);
        machine
    }

    /// Applies commands that must not be refused. `push DIGEST in REPOSITORY` is shorthand for
    /// beginning and committing the upload `u-DIGEST-REPOSITORY` at the key `k-DIGEST-REPOSITORY`.
    pub(crate) fn given(&mut self, lines: &str) {
        for line in commands(lines).flat_map(expand) {
            let response = self.apply(&line);
            let is_refused = matches!(response.outcome, Some(Outcome::Refusal(_)));
            assert!(!is_refused, "given `{line}`: {response:?}");
        }
    }

    /// Like `given`, but checks the invariants only once, at the end. Use it for many commands.
    pub(crate) fn given_many(&mut self, lines: impl IntoIterator<Item = String>) {
        for line in lines.into_iter().flat_map(|line| expand(&line)) {
            let response = self.apply_unchecked(&line);
            let is_refused = matches!(response.outcome, Some(Outcome::Refusal(_)));
            assert!(!is_refused, "given `{line}`: {response:?}");
        }
        self.check_invariants("many commands");
    }

    /// Applies commands and renders the response and row changes of each.
    pub(crate) fn steps(&mut self, lines: &str) -> String {
        let count = commands(lines).count();
        let steps = commands(lines).map(|line| {
            let title = if count > 1 {
                format!("> {line}\n")
            } else {
                String::new()
            };
            title + &self.step(line)
        });
        steps.collect()
    }

    fn step(&mut self, line: &str) -> String {
        let before = render::rows(&self.state);
        let response = self.apply(line);
        let changes = render::changes(&before, &render::rows(&self.state));
        format!("{}\n{changes}", render::response(&response))
    }

    /// Applies one line and then checks the invariants.
    pub(crate) fn apply(&mut self, line: &str) -> Response {
        let response = self.apply_unchecked(line);
        self.check_invariants(line);
        response
    }

    fn apply_unchecked(&mut self, line: &str) -> Response {
        let command = notation::parse(line, self.now_ms);
        self.now_ms = command.now_ms;
        self.execute(&command)
    }

    fn check_invariants(&self, line: &str) {
        let violations = invariant::check(&self.state).expect("rows that decode");
        assert!(violations.is_empty(), "after `{line}`: {violations:#?}");
    }

    /// Applies one command.
    pub(crate) fn execute(&mut self, command: &Command) -> Response {
        let mut transaction = Transaction::new(&self.state);
        let response = apply(&mut transaction, command).expect("no fault");
        let changes = transaction.into_changes();
        self.state.write(changes);
        response
    }

    /// Returns the highest number of times that a command would scan any one prefix from its start.
    /// Does not change the state.
    pub(crate) fn searches(&self, line: &str) -> usize {
        let view = CountingView {
            state: &self.state,
            searches: RefCell::default(),
        };
        let command = notation::parse(line, self.now_ms);
        apply(&mut Transaction::new(&view), &command).expect("no fault");
        view.searches.into_inner().into_values().max().unwrap_or(0)
    }

    /// Writes a row directly, to set up a state without commands.
    pub(crate) fn put<R: prost::Message>(&mut self, key: &Key<R>, row: &R) {
        let mut transaction = Transaction::new(&self.state);
        transaction.put(key, row);
        let changes = transaction.into_changes();
        self.state.write(changes);
    }
}

fn expand(line: &str) -> Vec<String> {
    let (stamp, rest) = match line.split_once(' ') {
        Some((stamp, rest)) if stamp.starts_with('@') => (stamp, rest),
        _ => ("", line),
    };
    let Some(("push", what)) = rest.split_once(' ') else {
        return vec![line.to_owned()];
    };
    let (digest, repository) = what.split_once(" in ").expect("push DIGEST in REPOSITORY");
    let name = format!("{digest}-{repository}");
    vec![
        format!("{stamp} begin u-{name} in {repository} at k-{name}"),
        format!("{stamp} commit u-{name} 1 as {digest} in {repository}"),
    ]
}

fn commands(lines: &str) -> impl Iterator<Item = &str> {
    lines.lines().map(str::trim).filter(|line| !line.is_empty())
}
