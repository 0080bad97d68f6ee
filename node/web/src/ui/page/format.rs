//! Formats values in templates.

use chrono::{DateTime, SecondsFormat};
use indicatif::{HumanBytes, HumanCount};
use roadstead_base::format::{count, duration};
use roadstead_cluster::milliseconds;
use roadstead_images::browse::{present, short_digest};
use roadstead_proto::rpc::resources::{Kind, ResourceResult};

/// Units of time in seconds.
const UNITS: [(&str, u64); 5] = [
    ("year", 31_536_000),
    ("month", 2_628_000),
    ("day", 86_400),
    ("hour", 3_600),
    ("minute", 60),
];

/// What precedes a duration in audit entries and in the reasons of retention.
const DURATION_MARKERS: [&str; 4] = [
    "expires in ",
    "not pushed within ",
    "not pulled within ",
    "not pulled for ",
];

pub(crate) trait Number {
    fn size(&self) -> HumanBytes;
    fn grouped(&self) -> HumanCount;
    /// Formats milliseconds.
    fn duration(&self) -> String;
}

impl Number for u64 {
    fn size(&self) -> HumanBytes {
        HumanBytes(*self)
    }

    fn grouped(&self) -> HumanCount {
        HumanCount(*self)
    }

    fn duration(&self) -> String {
        duration(*self)
    }
}

/// Formats the distance of a moment in the largest unit whose rounded count is at least two.
fn roughly(milliseconds: u64) -> String {
    let seconds = milliseconds / 1_000;
    let mut units = UNITS.into_iter();
    let fitting = units.find(|(_, length)| seconds >= length + length / 2);
    let (unit, length) = fitting.unwrap_or(("second", 1));
    count((seconds + length / 2) / length, unit)
}

/// Rewrites the durations in a text that programs also read, such as the details of an audit entry.
pub(crate) fn with_durations(text: &str) -> String {
    let mut text = text.to_owned();
    for marker in DURATION_MARKERS {
        let mut parts = text.split(marker);
        let mut rewritten = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (value, rest) = part.split_at(part.find([' ', ',', ';']).unwrap_or(part.len()));
            rewritten += &match humantime::parse_duration(value) {
                Ok(length) => format!("{marker}{}{rest}", duration(milliseconds(length))),
                Err(_) => [marker, part].concat(),
            };
        }
        text = rewritten;
    }
    text
}

/// Removes the position from a key such as `members[2]`, if it has one.
pub(crate) fn without_position(key: &str) -> &str {
    let parts = key.strip_suffix(']').and_then(|rest| rest.split_once('['));
    match parts {
        Some((list, index)) if index.parse::<usize>().is_ok() && !list.contains(' ') => list,
        _ => key,
    }
}

/// Removes parts such as `members[2]: ` from a message about a document that a form has written.
pub(crate) fn without_positions(message: &str) -> String {
    let parts = message.split(": ");
    Vec::from_iter(parts.filter(|part| without_position(part) == *part)).join(": ")
}

pub(crate) trait DigestText {
    fn short(&self) -> &str;
}

impl DigestText for str {
    fn short(&self) -> &str {
        short_digest(self)
    }
}

pub(crate) struct Moment {
    pub(crate) exact: String,
    pub(crate) relative: String,
}

/// Returns `None` for 0, which means never.
pub(crate) fn moment(unix_ms: u64) -> Option<Moment> {
    let time = DateTime::from_timestamp_millis(present(unix_ms)?.try_into().ok()?)?;
    let now = roadstead_cluster::unix_ms();
    Some(Moment {
        exact: time.to_rfc3339_opts(SecondsFormat::Secs, true),
        relative: match now.abs_diff(unix_ms) {
            0..10_000 => "just now".to_owned(),
            distance if unix_ms < now => format!("{} ago", roughly(distance)),
            distance => format!("in {}", roughly(distance)),
        },
    })
}

/// Turns an error message into a sentence. A name at its start keeps its case.
pub(crate) fn sentence(message: &str) -> String {
    let mut text = format!("{}.", message.trim_end_matches('.'));
    let word = text.split(' ').next().unwrap_or_default();
    let word = word.trim_end_matches([',', '.']);
    let is_word = word.chars().all(|it| it.is_ascii_alphabetic());
    if let Some(first) = text.get_mut(..1).filter(|_| is_word) {
        first.make_ascii_uppercase();
    }
    text
}

/// Returns what the pages call a kind of resource.
pub(crate) fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Project => "project",
        Kind::User => "user",
        Kind::Group => "group",
        Kind::Robot => "robot",
        Kind::Webhook => "webhook",
        Kind::Upstream => "cache",
        Kind::ReplicationRule => "replication rule",
        Kind::Unspecified => "resource",
    }
}

/// Describes what a request does to a resource.
pub(crate) fn change(result: &ResourceResult) -> String {
    let effect = result.effect().as_str_name().to_lowercase();
    let mut text = format!("{} {} is {effect}", noun(result.kind()), result.name);
    text[..1].make_ascii_uppercase();
    text
}

/// Returns the color of a usage bar.
pub(crate) fn tone(size: u64, limit: u64) -> &'static str {
    match size {
        _ if size >= limit => "bad",
        _ if size >= limit - limit / 5 => "warn",
        _ => "info",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_for_programs_become_words_and_other_text_stays() {
        for (text, expected) in [
            ("expires in 7776000s; next", "expires in 90 days; next"),
            (
                "not pushed within 720h, not named 5m",
                "not pushed within 30 days, not named 5m",
            ),
            ("not pulled for 1h30m", "not pulled for 1 hour 30 minutes"),
            (
                "expires in time, expires in ",
                "expires in time, expires in ",
            ),
        ] {
            assert_eq!(with_durations(text), expected);
        }
    }

    #[test]
    fn positions_are_removed_and_quoted_text_stays() {
        assert_eq!(
            without_position("replication.rules[0]"),
            "replication.rules"
        );
        assert_eq!(
            without_positions("Project a: members[2]: `b[1]` cannot be a member: see c[1]"),
            "Project a: `b[1]` cannot be a member: see c[1]"
        );
    }
}
