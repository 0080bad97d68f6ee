//! Reads the `key=value` arguments of an entry, and words them for people.

use roadstead_base::format::{duration, size, time};

use super::phrases::words;

/// The arguments whose value is free text, and therefore the rest of the entry.
const FREE_TEXT: [&str; 3] = ["description", "reason", "settings"];

/// The arguments of an entry, in order. Text without a key has the empty one.
#[derive(Debug, Default)]
pub(super) struct Arguments(Vec<(String, String)>);

impl Arguments {
    pub(super) fn parse(detail: &str) -> Self {
        let is_key = |key: &str| {
            let name = key.strip_prefix(['+', '-']).unwrap_or(key);
            !name.is_empty() && name.bytes().all(|it| it.is_ascii_lowercase() || it == b'_')
        };
        let mut arguments: Vec<(String, String)> = Vec::new();
        for word in detail.split(' ') {
            let last = arguments.last();
            let is_free = last.is_some_and(|(key, _)| FREE_TEXT.contains(&key.as_str()));
            let pair = word.split_once('=');
            if let Some((key, value)) = pair.filter(|(key, _)| !is_free && is_key(key)) {
                arguments.push((key.to_owned(), value.to_owned()));
            } else if let Some((_, value)) = arguments.last_mut() {
                value.extend([" ", word]);
            } else {
                arguments.push((String::new(), word.to_owned()));
            }
        }
        Self(arguments)
    }

    /// Reads the name of a resource, which a summary of its change follows.
    pub(super) fn of_resource(detail: &str) -> Self {
        let (name, summary) = detail.split_once(' ').unwrap_or((detail, ""));
        let mut arguments = Self::parse(name);
        let parts = summary.split("; ");
        (arguments.0).extend(parts.map(|part| (String::new(), part.to_owned())));
        arguments
    }

    /// Returns the first value, which is the name of what a call concerns.
    pub(super) fn subject(&self) -> &str {
        self.0.first().map_or("", |(_, value)| value)
    }

    /// Removes the first argument with this key, and returns its value unless it is empty.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        let index = self.0.iter().position(|(known, _)| known == key)?;
        Some(self.0.remove(index).1).filter(|value| !value.is_empty())
    }

    /// Words the arguments that have a value. An option that is off is left out.
    pub(super) fn notes(&self) -> Vec<String> {
        let arguments = self.0.iter();
        let set = arguments.filter(|(_, value)| !matches!(value.as_str(), "" | "false"));
        set.map(|(key, value)| note(key, value)).collect()
    }
}

fn note(key: &str, value: &str) -> String {
    let number = value.parse::<u64>().ok();
    let seconds = value
        .strip_suffix('s')
        .and_then(|it| it.parse::<u64>().ok());
    let (key, value) = if let (Some(key), Some(number)) = (key.strip_suffix("_unix_ms"), number) {
        (key, time(number))
    } else if let (Some(key), Some(number)) = (key.strip_suffix("_ms"), number) {
        (key, duration(number))
    } else if let ("lifetime", Some(seconds)) = (key, seconds) {
        (key, duration(seconds.saturating_mul(1_000)))
    } else if let ("bytes_per_second", Some(number)) = (key, number) {
        ("limit", format!("{}/s", size(number)))
    } else {
        (key, value.to_owned())
    };
    let rule = || {
        value
            .replace("\":", ": ")
            .replace(",\"", ", ")
            .replace('"', "")
    };
    if let Some(section) = key.strip_prefix('+') {
        format!("added to {section}: {}", rule())
    } else if let Some(section) = key.strip_prefix('-') {
        format!("removed from {section}: {}", rule())
    } else if key.is_empty() {
        value
    } else if value == "true" {
        words(key)
    } else {
        format!("{}: {value}", words(key))
    }
}
