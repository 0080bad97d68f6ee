//! Converts the integers of the administration API for display. JSON output keeps the integers.

use std::time::Duration;

use chrono::{DateTime, NaiveDate, NaiveTime};
use indicatif::HumanBytes;
use roadstead_cluster::{milliseconds, unix_ms};

/// Formats a size, such as `999 B` or `1.50 KiB`.
pub fn size(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

/// Formats a change in size, such as `+1.50 KiB`.
pub fn growth(bytes: i64) -> String {
    let sign = if bytes < 0 { '-' } else { '+' };
    format!("{sign}{}", size(bytes.unsigned_abs()))
}

/// Formats a duration for a sentence or a page, such as `90 days` or `3 minutes 20 seconds`. It is
/// rounded to its two largest units.
pub fn duration(milliseconds: u64) -> String {
    const UNITS: [(&str, u64); 4] = [
        ("second", 1_000),
        ("minute", 60_000),
        ("hour", 3_600_000),
        ("day", 86_400_000),
    ];
    if (1..1_000).contains(&milliseconds) {
        return count(milliseconds, "millisecond");
    }
    let largest = UNITS
        .iter()
        .rposition(|(_, length)| milliseconds >= *length);
    let (_, step) = UNITS[largest.unwrap_or(0).saturating_sub(1)];
    let mut rest = milliseconds.saturating_add(step / 2) / step * step;
    let mut parts = Vec::new();
    for (unit, length) in UNITS.into_iter().rev() {
        if rest >= length {
            parts.push(count(rest / length, unit));
            rest %= length;
        }
    }
    if parts.is_empty() {
        return count(0, "second");
    }
    parts.join(" ")
}

/// Formats a duration for a terminal's table, such as `12ms` or `3m 20s`. Fractions are dropped from
/// one second up.
pub fn age(milliseconds: u64) -> String {
    let duration = match milliseconds / 1_000 {
        0 => Duration::from_millis(milliseconds),
        seconds => Duration::from_secs(seconds),
    };
    humantime::format_duration(duration).to_string()
}

/// Formats a time, such as `2026-11-22 16:30:11 UTC`, or `-` if it is not set.
pub fn time(unix_ms: u64) -> String {
    match DateTime::from_timestamp((unix_ms / 1_000).cast_signed(), 0) {
        Some(time) if unix_ms > 0 => time.to_string(),
        _ => "-".to_owned(),
    }
}

/// Reads a date, a timestamp or an age.
pub fn parse_time(text: &str) -> Result<u64, &'static str> {
    if let Ok(age) = humantime::parse_duration(text) {
        return Ok(unix_ms().saturating_sub(milliseconds(age)));
    }
    let time = match text.parse::<NaiveDate>() {
        Ok(date) => Ok(date.and_time(NaiveTime::MIN).and_utc()),
        Err(_) => text.parse::<DateTime<_>>(),
    };
    let time =
        time.map_err(|_| "expected a time such as 24h, 2026-01-31 or 2026-01-31T12:00:00Z")?;
    Ok(time.timestamp_millis().try_into().unwrap_or(0))
}

/// Formats a count with its noun, such as `1 tag` or `2 tags`.
pub fn count(number: u64, singular: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{number} {singular}{ending}")
}

/// Returns the word that stands for a variant of an enum in JSON.
pub fn word(variant: impl serde::Serialize) -> String {
    let value = serde_json::to_value(variant).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_words_in_at_most_two_units() {
        for (milliseconds, text) in [
            (0, "0 seconds"),
            (12, "12 milliseconds"),
            (1_400, "1 second"),
            (59_600, "1 minute"),
            (200_000, "3 minutes 20 seconds"),
            (129_600_000, "1 day 12 hours"),
            (345_597_000, "4 days"),
            (7_776_000_000, "90 days"),
        ] {
            assert_eq!(duration(milliseconds), text);
        }
    }

    #[test]
    fn times_are_dates_timestamps_or_what_the_table_shows() {
        for text in ["1970-01-02", "1970-01-02T01:00:00+01:00", &time(86_400_000)] {
            assert_eq!(parse_time(text), Ok(86_400_000), "{text}");
        }
        assert!(parse_time("yesterday").is_err());
    }
}
