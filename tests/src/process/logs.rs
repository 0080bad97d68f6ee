//! Reads and searches the output of a registry process.

use std::fs;
use std::path::{Path, PathBuf};

use super::Registry;
use crate::wait::{self, LONG};

/// The maximum number of log lines shown on failure.
const SHOWN_LINES: usize = 80;

impl Registry {
    /// Waits until the latest process logs a line that contains all of `words`, and returns that
    /// line.
    #[track_caller]
    pub fn wait_for_log(&self, words: &[&str]) -> String {
        self.wait_for_line(&format!("{words:?}"), |line| {
            words.iter().all(|word| line.contains(word))
        })
    }

    #[track_caller]
    pub(super) fn wait_for_line(
        &self,
        description: &str,
        matches: impl Fn(&str) -> bool,
    ) -> String {
        let found = wait::poll(LONG, || {
            // The last line may be incomplete.
            let whole = |text: String| text.rfind('\n').map(|end| text[..=end].to_owned());
            let outputs =
                [self.stderr(), self.stdout()].map(|text| whole(text).unwrap_or_default());
            let mut lines = outputs.iter().flat_map(|text| text.lines());
            lines.find(|line| matches(line)).map(str::to_owned)
        });
        found.unwrap_or_else(|| panic!("no line has {description}\n{}", self.logs()))
    }

    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.directory().join(format!("{name}.{}", self.run))
    }

    /// Returns the standard output of the latest process.
    pub fn stdout(&self) -> String {
        read_log(&self.log("stdout"))
    }

    /// Returns the standard error of the latest process.
    pub fn stderr(&self) -> String {
        read_log(&self.log("stderr"))
    }

    /// Returns the tail of the latest process's output, for failure messages.
    pub fn logs(&self) -> String {
        let tail = |name: &str, text: &str| {
            let lines: Vec<_> = text.lines().collect();
            let shown = &lines[lines.len().saturating_sub(SHOWN_LINES)..];
            format!("--- {name}\n{}\n", shown.join("\n"))
        };
        tail("stdout", &self.stdout()) + &tail("stderr", &self.stderr())
    }

    #[expect(
        clippy::print_stderr,
        reason = "the test harness shows it with the failure"
    )]
    pub(crate) fn show_if_failing(&self) {
        if std::thread::panicking() {
            eprintln!("the registry at {}:\n{}", self.address(), self.logs());
        }
    }
}

fn read_log(path: &Path) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}
