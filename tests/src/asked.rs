//! Runs CLI commands against a running node and captures their output.

use std::process::Output;

use serde_json::Value;

use crate::{Registry, process};

/// The result of a CLI command.
#[derive(Debug)]
pub struct Asked {
    /// The exit code, or `None` if the process was killed by a signal.
    pub code: Option<i32>,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub error: String,
}

impl From<Output> for Asked {
    fn from(output: Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self {
            code: output.status.code(),
            out: text(&output.stdout),
            error: text(&output.stderr),
        }
    }
}

impl Asked {
    /// Asserts that the command exited with `code` and did not panic.
    #[track_caller]
    pub fn ended(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        assert!(!self.error.contains("panicked"), "{self:?}");
        self
    }

    /// Asserts that the command exited with `code`, wrote all of `words` to standard error, and
    /// wrote nothing to standard output.
    #[track_caller]
    pub fn failed(self, code: i32, words: &[&str]) {
        let asked = self.ended(code);
        for word in words {
            assert!(asked.error.contains(word), "{word}: {asked:?}");
        }
        assert_eq!(asked.out, "", "a failure prints nothing");
    }
}

/// Runs a CLI command against a node's admin API.
pub fn ask(registry: &Registry, arguments: &[&str]) -> Asked {
    let mut command = process::clean(registry.program(&registry.binary()));
    command.args(arguments);
    command.args(["--address", &registry.administration()]);
    let output = command.output().expect("the binary can be started");
    output.into()
}

/// Runs a CLI command that must succeed, and parses its JSON output.
#[track_caller]
pub fn ask_json(registry: &Registry, arguments: &[&str]) -> Value {
    let arguments = [arguments, &["--output", "json"]].concat();
    let asked = ask(registry, &arguments).ended(0);
    serde_json::from_str(&asked.out).expect("one document")
}

/// Runs a CLI command that must succeed, and parses its output as one JSON event per line.
#[track_caller]
pub fn ask_events(registry: &Registry, arguments: &[&str]) -> Vec<Value> {
    let arguments = [arguments, &["--output", "json"]].concat();
    let asked = ask(registry, &arguments).ended(0);
    let event = |line| serde_json::from_str(line).expect("one document on a line");
    asked.out.lines().map(event).collect()
}
