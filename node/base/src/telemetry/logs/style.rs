//! Log line formats: text, or JSON with the field names of Distribution or Logstash.
//!
//! Invariant: an event is one line, whatever its content, and a value cannot pose as another field.
//! Client input therefore belongs in a field value, not in the message. The one exception is a
//! backtrace in the text format, which follows on indented lines.

use std::fmt::{Display, Write as _};

use chrono::{DateTime, SecondsFormat, Utc};
use roadstead_config::{Formatter, Log};
use serde_json::Value;
use tracing::Level;

use super::record::{BACKTRACE, Fields, Record};

/// The configured format of every line.
#[derive(Debug)]
pub(super) struct Style {
    formatter: Formatter,
    /// The fields added to every line.
    fields: Fields,
    reports_caller: bool,
}

/// The names of the standard fields in a JSON format.
struct Names {
    time: &'static str,
    message: &'static str,
    /// The name and value of the field that identifies the format version.
    version: Option<(&'static str, &'static str)>,
}

const LEVEL: &str = "level";
const TARGET: &str = "target";
const FILE: &str = "file";

/// The names that Distribution's `json` formatter uses.
const JSON: Names = Names {
    time: "time",
    message: "msg",
    version: None,
};

/// The names of Logstash's own event format.
const LOGSTASH: Names = Names {
    time: "@timestamp",
    message: "message",
    version: Some(("@version", "1")),
};

impl Style {
    pub(super) fn new(config: &Log) -> Self {
        let mut fields = Fields::default();
        for (name, value) in &config.fields {
            fields.set(name.clone(), value.as_str().into());
        }
        Self {
            formatter: config.formatter,
            fields,
            reports_caller: config.reports_caller,
        }
    }

    /// Renders a record as a line, including the newline.
    pub(super) fn render(&self, record: &Record<'_>) -> Vec<u8> {
        let mut fields = self.fields.clone();
        fields.extend(record.fields);
        let mut line = match self.formatter {
            Formatter::Text => self.text(record, &fields),
            Formatter::Json => self.json(record, &fields, &JSON),
            Formatter::Logstash => self.json(record, &fields, &LOGSTASH),
        };
        line.push('\n');
        line.into_bytes()
    }

    fn text(&self, record: &Record<'_>, fields: &Fields) -> String {
        let mut line = String::new();
        push(&mut line, &timestamp(record));
        push(&mut line, &format_args!(" {:<5} ", record.level.as_str()));
        push_escaped(&mut line, record.message);
        let mut backtrace = None;
        for (name, value) in fields.iter() {
            match value {
                Value::String(text) if name == BACKTRACE => backtrace = Some(text),
                _ => push_field(&mut line, name, value),
            }
        }
        if self.reports_caller {
            push_field(&mut line, TARGET, &record.target.into());
            if let Some((file, number)) = record.location {
                push_field(&mut line, FILE, &format!("{file}:{number}").into());
            }
        }
        for frame in backtrace.iter().flat_map(|text| text.lines()) {
            line.push_str("\n    ");
            push_escaped(&mut line, frame);
        }
        line
    }

    fn json(&self, record: &Record<'_>, fields: &Fields, names: &Names) -> String {
        let mut object = Object(String::from("{"));
        object.push(names.time, &timestamp(record).into());
        if let Some((name, version)) = names.version {
            object.push(name, &version.into());
        }
        object.push(LEVEL, &level(record.level).into());
        object.push(names.message, &record.message.into());
        for (name, value) in fields.iter() {
            let version = names.version.map(|(name, _)| name);
            let reserved = [names.time, names.message, LEVEL, TARGET, FILE];
            if reserved.contains(&name) || version == Some(name) {
                // Like Distribution, prefix a field that would shadow a standard one.
                object.push(&format!("fields.{name}"), value);
            } else {
                object.push(name, value);
            }
        }
        if self.reports_caller {
            object.push(TARGET, &record.target.into());
            if let Some((file, number)) = record.location {
                object.push(FILE, &format!("{file}:{number}").into());
            }
        }
        object.0.push('}');
        object.0
    }
}

/// Returns the level's name as in Distribution's log.
fn level(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warning",
        Level::INFO => "info",
        Level::DEBUG => "debug",
        Level::TRACE => "trace",
    }
}

/// A builder for a JSON object that keeps members in insertion order.
struct Object(String);

impl Object {
    fn push(&mut self, name: &str, value: &Value) {
        if self.0.len() > 1 {
            self.0.push(',');
        }
        push(&mut self.0, &Value::from(name));
        self.0.push(':');
        push(&mut self.0, value);
    }
}

fn push(line: &mut String, value: &dyn Display) {
    // Writing to a string does not fail.
    let _ = write!(line, "{value}");
}

fn push_field(line: &mut String, name: &str, value: &Value) {
    line.push(' ');
    push_escaped(line, name);
    line.push('=');
    match value {
        Value::String(text) if needs_quotes(text) => {
            line.push('"');
            for part in text.split_inclusive('"') {
                push_escaped(line, part.strip_suffix('"').unwrap_or(part));
                if part.ends_with('"') {
                    line.push_str("\\\"");
                }
            }
            line.push('"');
        }
        Value::String(text) => line.push_str(text),
        other => push(line, other),
    }
}

fn needs_quotes(text: &str) -> bool {
    let plain =
        |character: char| character.is_ascii_alphanumeric() || "-._/@^+:".contains(character);
    text.is_empty() || !text.chars().all(plain)
}

/// Appends text, escaping characters that would end the line or control a terminal.
fn push_escaped(line: &mut String, text: &str) {
    for character in text.chars() {
        match character {
            '"' | '\'' => line.push(character),
            _ => line.extend(character.escape_debug()),
        }
    }
}

fn timestamp(record: &Record<'_>) -> String {
    DateTime::<Utc>::from(record.at).to_rfc3339_opts(SecondsFormat::Micros, true)
}
