//! Runs CLI commands against a running node and captures their output.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::{Registry, process};

/// The result of a CLI command.
#[derive(Debug)]
pub struct CliOutput {
    /// The exit code, or `None` if the process was killed by a signal.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl From<Output> for CliOutput {
    fn from(output: Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }
}

impl CliOutput {
    /// Asserts that the command exited with `code` and did not panic.
    #[track_caller]
    pub fn expect_exit(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        assert!(!self.stderr.contains("panicked"), "{self:?}");
        self
    }

    /// Asserts that the command exited with `code`, wrote all of `words` to standard error, and
    /// wrote nothing to standard output.
    #[track_caller]
    pub fn expect_failure(self, code: i32, words: &[&str]) {
        let output = self.expect_exit(code);
        for word in words {
            assert!(output.stderr.contains(word), "{word}: {output:?}");
        }
        assert_eq!(output.stdout, "", "a failure prints nothing");
    }
}

/// Runs a CLI command against a node's admin API.
pub fn run_cli(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::clean(registry.program(&registry.binary()));
    command.args(arguments);
    command.args(["--address", &registry.admin_address()]);
    let output = command.output().expect("the binary can be started");
    output.into()
}

/// Runs a CLI command that must succeed, and parses its JSON output.
#[track_caller]
pub fn run_cli_json(registry: &Registry, arguments: &[&str]) -> Value {
    let arguments = [arguments, &["--output", "json"]].concat();
    let output = run_cli(registry, &arguments).expect_exit(0);
    serde_json::from_str(&output.stdout).expect("one document")
}

/// Runs a CLI command that must succeed, and parses its output as one JSON event per line.
#[track_caller]
pub fn run_cli_events(registry: &Registry, arguments: &[&str]) -> Vec<Value> {
    let arguments = [arguments, &["--output", "json"]].concat();
    let output = run_cli(registry, &arguments).expect_exit(0);
    let event = |line| serde_json::from_str(line).expect("one document on a line");
    output.stdout.lines().map(event).collect()
}

/// Runs a CLI command on a terminal in the node's directory, and types one line. Both output streams
/// are returned as standard output.
pub fn run_on_terminal(registry: &Registry, arguments: &str, response: &str) -> CliOutput {
    let line = format!("\"$ROADSTEAD_BINARY\" {arguments}");
    let mut script = Command::new("script")
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .env("ROADSTEAD_BINARY", process::binary())
        .current_dir(registry.directory())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("util-linux is installed");
    let mut input = script.stdin.take().expect("a pipe");
    writeln!(input, "{response}").expect("an open pipe");
    script.wait_with_output().expect("it ends").into()
}
