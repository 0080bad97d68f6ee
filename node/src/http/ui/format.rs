//! Formats values in templates.

use chrono::{DateTime, SecondsFormat};
use indicatif::{HumanBytes, HumanCount};
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::resources::ResourceResult;

use crate::manage::browse::{present, short_digest};

/// Units of time in seconds.
const UNITS: [(&str, u64); 5] = [
    ("year", 31_536_000),
    ("month", 2_628_000),
    ("day", 86_400),
    ("hour", 3_600),
    ("minute", 60),
];

pub(super) trait Number {
    fn size(&self) -> HumanBytes;
    fn grouped(&self) -> HumanCount;
    /// Formats milliseconds in the largest unit whose rounded count is at least two.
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
        let seconds = self / 1_000;
        match UNITS
            .iter()
            .find(|(_, length)| seconds >= length + length / 2)
        {
            Some((unit, length)) => format!("{} {unit}s", (seconds + length / 2) / length),
            None if seconds == 1 => "1 second".to_owned(),
            None => format!("{seconds} seconds"),
        }
    }
}

pub(super) trait DigestText {
    fn short(&self) -> &str;
}

impl DigestText for str {
    fn short(&self) -> &str {
        short_digest(self)
    }
}

pub(super) struct Moment {
    pub(super) exact: String,
    pub(super) relative: String,
}

/// Returns `None` for 0, which means never.
pub(super) fn moment(unix_ms: u64) -> Option<Moment> {
    let time = DateTime::from_timestamp_millis(present(unix_ms)?.try_into().ok()?)?;
    let now = roadstead_cluster::unix_ms();
    Some(Moment {
        exact: time.to_rfc3339_opts(SecondsFormat::Secs, true),
        relative: match now.abs_diff(unix_ms) {
            0..10_000 => "just now".to_owned(),
            distance if unix_ms < now => format!("{} ago", distance.duration()),
            distance => format!("in {}", distance.duration()),
        },
    })
}

/// Turns an error message into a sentence.
pub(super) fn sentence(message: &str) -> String {
    let mut text = format!("{}.", message.trim_end_matches('.'));
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// Describes what a request does to a resource.
pub(super) fn change(result: &ResourceResult) -> String {
    let effect = result.effect().as_str_name().to_lowercase();
    format!("{} {} is {effect}", kind_name(result.kind()), result.name)
}

/// Returns the color of a usage bar.
pub(super) fn tone(size: u64, limit: u64) -> &'static str {
    match size {
        _ if size >= limit => "bad",
        _ if size >= limit - limit / 5 => "warn",
        _ => "info",
    }
}
