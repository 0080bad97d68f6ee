//! Collects configuration errors and warnings and reports them together.
//!
//! This module does no validation itself.

use std::cell::RefCell;

use super::tree::Origin;
use crate::limits::CONFIG_PROBLEMS_SHOWN_MAX;

/// An invalid configuration. Its message lists one problem per line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", problems.join("\n"))]
pub struct ConfigError {
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl ConfigError {
    /// Returns every problem with its location: lines of the file first, then variables by name.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// Returns the warnings found along with the problems. A misspelled variable often explains a
    /// problem.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

/// Accumulates problems and warnings while a configuration is read.
///
/// All sections share it by reference, so they need not pass lists around.
#[derive(Debug)]
pub(crate) struct Report {
    file: String,
    problems: RefCell<Vec<(Origin, String)>>,
    hints: RefCell<Vec<(Origin, String)>>,
    warnings: RefCell<Vec<(Origin, String)>>,
}

impl Report {
    /// Creates an empty report. `file` is the name of the configuration file as the operator gave
    /// it.
    pub(crate) fn new(file: Option<String>) -> Self {
        Self {
            file: file.unwrap_or_else(|| "configuration".to_owned()),
            problems: RefCell::default(),
            hints: RefCell::default(),
            warnings: RefCell::default(),
        }
    }

    /// Records a problem, which makes the configuration invalid.
    pub(crate) fn error(&self, origin: &Origin, message: impl Into<String>) {
        self.problems
            .borrow_mut()
            .push((origin.clone(), message.into()));
    }

    /// Returns whether any problem has been recorded.
    pub(crate) fn has_problems(&self) -> bool {
        !self.problems.borrow().is_empty()
    }

    fn problem_count(&self) -> usize {
        self.problems.borrow().len()
    }

    /// Returns what `read` returns, unless it records a problem.
    pub(crate) fn if_valid<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let before = self.problem_count();
        let value = read();
        (self.problem_count() == before).then_some(value)
    }

    /// Records a warning, which leaves the configuration valid.
    pub(crate) fn warn(&self, origin: &Origin, message: impl Into<String>) {
        self.warnings
            .borrow_mut()
            .push((origin.clone(), message.into()));
    }

    /// Returns whether one of the latest warnings is about this key.
    pub(crate) fn has_warned(&self, origin: &Origin, key: &str) -> bool {
        let warnings = self.warnings.borrow();
        let mut latest = warnings.iter().rev().take(CONFIG_PROBLEMS_SHOWN_MAX);
        latest.any(|(place, message)| place == origin && message.contains(key))
    }

    /// Records a likely cause of problems. It is shown only if there are any.
    pub(crate) fn hint(&self, origin: &Origin, message: String) {
        self.hints.borrow_mut().push((origin.clone(), message));
    }

    /// Consumes the report and returns the warnings of a valid configuration.
    ///
    /// # Errors
    /// Returns all recorded problems, if there are any.
    pub(crate) fn close(self) -> Result<Vec<String>, ConfigError> {
        let error = self.into_error();
        if error.problems.is_empty() {
            Ok(error.warnings)
        } else {
            Err(error)
        }
    }

    /// Like [`Self::close`], with the value that was read. It is `None` only after a problem.
    pub(crate) fn close_with<T>(self, value: Option<T>) -> Result<(T, Vec<String>), ConfigError> {
        match value {
            Some(value) => Ok((value, self.close()?)),
            None => Err(self.into_error()),
        }
    }

    /// Consumes the report of a configuration that is known to be invalid.
    pub(crate) fn into_error(self) -> ConfigError {
        let mut problems = self.problems.into_inner();
        if !problems.is_empty() {
            problems.splice(..0, self.hints.into_inner());
        }
        ConfigError {
            problems: lines(&self.file, problems),
            warnings: lines(&self.file, self.warnings.into_inner()),
        }
    }
}

fn lines(file: &str, mut notes: Vec<(Origin, String)>) -> Vec<String> {
    // The sort is stable, so messages for one location stay in the order in which they were found.
    notes.sort_by(|(left, _), (right, _)| left.cmp(right));
    notes.dedup();
    let rest = notes.len().saturating_sub(CONFIG_PROBLEMS_SHOWN_MAX);
    notes.truncate(CONFIG_PROBLEMS_SHOWN_MAX);
    let mut lines: Vec<String> = notes
        .into_iter()
        .map(|(origin, message)| match origin {
            Origin::Whole => printable(&format!("{file}: {message}")),
            Origin::Line(line) => printable(&format!("{file}:{line}: {message}")),
            Origin::Variable(name) => printable(&format!("{name}: {message}")),
        })
        .collect();
    if rest > 0 {
        lines.push(format!("{file}: and {rest} more"));
    }
    lines
}

/// Escapes control characters. Keys and values are untrusted text and must not move the cursor or
/// start a new line.
fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            printable.extend(character.escape_default());
        } else {
            printable.push(character);
        }
    }
    printable
}
