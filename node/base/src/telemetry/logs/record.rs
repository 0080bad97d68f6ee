//! A log event and its fields, before formatting.
//!
//! Invariant: no text in a record is longer than [`LOG_TEXT_BYTES_MAX`], and field names are
//! unique.

use std::borrow::Cow;
use std::error::Error;
use std::fmt::{self, Write as _};
use std::time::SystemTime;

use serde_json::Value;
use tracing::Level;
use tracing::field::{Field, Visit};

use crate::telemetry::limits::LOG_TEXT_BYTES_MAX;

/// The field that holds a backtrace, which the text format prints on separate lines.
pub(super) const BACKTRACE: &str = "backtrace";

/// The field in which `tracing` passes the message of an event.
const MESSAGE: &str = "message";

/// One event.
#[derive(Debug)]
pub(super) struct Record<'a> {
    pub(super) at: SystemTime,
    pub(super) level: Level,
    pub(super) message: &'a str,
    pub(super) fields: &'a Fields,
    /// The module that logged it.
    pub(super) target: &'a str,
    /// The file and line that logged it.
    pub(super) location: Option<(&'a str, u32)>,
}

/// Field names and values, in order of first insertion.
#[derive(Clone, Debug, Default)]
pub(super) struct Fields(Vec<(Cow<'static, str>, Value)>);

impl Fields {
    /// Sets a field, replacing any earlier value.
    pub(super) fn set(&mut self, name: impl Into<Cow<'static, str>>, value: Value) {
        let name = name.into();
        match self.0.iter_mut().find(|(known, _)| *known == name) {
            Some((_, known)) => *known = value,
            None => self.0.push((name, value)),
        }
    }

    /// Sets every field of `others`.
    pub(super) fn extend(&mut self, others: &Self) {
        for (name, value) in &others.0 {
            self.set(name.clone(), value.clone());
        }
    }

    /// Removes and returns the event's message.
    pub(super) fn take_message(&mut self) -> Option<Value> {
        let at = self.0.iter().position(|(name, _)| name == MESSAGE)?;
        Some(self.0.remove(at).1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_ref(), value))
    }

    fn set_text(&mut self, field: &Field, text: fmt::Arguments<'_>) {
        self.set(field.name(), Value::String(truncated(text)));
    }
}

impl Visit for Fields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field.name(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field.name(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field.name(), value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set_text(field, format_args!("{value}"));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        self.set_text(field, format_args!("{}", Chain(value)));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.set_text(field, format_args!("{value:?}"));
    }
}

/// Displays an error with its chain of sources.
struct Chain<'a>(&'a (dyn Error + 'static));

impl fmt::Display for Chain<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.0)?;
        let mut source = self.0.source();
        while let Some(error) = source {
            write!(formatter, ": {error}")?;
            source = error.source();
        }
        Ok(())
    }
}

/// Formats text up to the length limit, so that an unbounded value cannot use unbounded memory.
fn truncated(text: fmt::Arguments<'_>) -> String {
    let mut bounded = Bounded(String::new());
    if bounded.write_fmt(text).is_err() {
        bounded.0.push('…');
    }
    bounded.0
}

struct Bounded(String);

impl fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let remaining = LOG_TEXT_BYTES_MAX - self.0.len().min(LOG_TEXT_BYTES_MAX);
        if text.len() <= remaining {
            self.0.push_str(text);
            return Ok(());
        }
        let end = text.floor_char_boundary(remaining);
        self.0.push_str(text.get(..end).unwrap_or_default());
        Err(fmt::Error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_a_field_again_replaces_it_and_keeps_the_order() {
        let mut fields = Fields::default();
        for (name, value) in [("a", 1), ("b", 2), ("a", 3)] {
            fields.set(name, value.into());
        }
        let found: Vec<_> = fields
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        assert_eq!(found, ["a=3", "b=2"]);
    }

    #[test]
    fn long_texts_are_truncated_at_a_character_boundary() {
        let text = "é".repeat(LOG_TEXT_BYTES_MAX);
        let truncated = truncated(format_args!("x{text}"));
        assert_eq!(truncated.len(), LOG_TEXT_BYTES_MAX - 1 + '…'.len_utf8());
        assert!(truncated.ends_with("é…"));
    }

    #[test]
    fn errors_are_written_with_their_sources() {
        #[derive(Debug, thiserror::Error)]
        #[error("the blob cannot be read")]
        struct Outer(#[source] std::io::Error);
        let error = Outer(std::io::Error::other("the disk is gone"));
        let expected = "the blob cannot be read: the disk is gone";
        assert_eq!(Chain(&error).to_string(), expected);
    }
}
