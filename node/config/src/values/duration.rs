//! Durations in Go's syntax, with days as a further unit: `1h30m`, `250ms`, `1.5h`, `2d`.
//!
//! Negative durations are rejected, because no setting needs one.

use std::sync::LazyLock;
use std::time::Duration;

use fundu::TimeUnit::{Day, Hour, MicroSecond, MilliSecond, Minute, NanoSecond, Second};
use fundu::{CustomDurationParser, CustomTimeUnit};

use crate::limits::DURATION_MAX;

/// Parses a duration. Returns `None` if it is invalid or negative.
pub(crate) fn parse(text: &str) -> Option<Duration> {
    static PARSER: LazyLock<CustomDurationParser<'static>> = LazyLock::new(|| {
        let units = [
            CustomTimeUnit::with_default(NanoSecond, &["ns"]),
            // The micro sign and the Greek letter mu.
            CustomTimeUnit::with_default(MicroSecond, &["us", "\u{b5}s", "\u{3bc}s"]),
            CustomTimeUnit::with_default(MilliSecond, &["ms"]),
            CustomTimeUnit::with_default(Second, &["s"]),
            CustomTimeUnit::with_default(Minute, &["m"]),
            CustomTimeUnit::with_default(Hour, &["h"]),
            CustomTimeUnit::with_default(Day, &["d"]),
        ];
        let builder = CustomDurationParser::builder().time_units(&units);
        let builder = builder.disable_exponent().disable_infinity();
        builder.parse_multiple(None).build()
    });
    let text = text.strip_prefix('+').unwrap_or(text);
    // The parser would also accept spaces, signs, and a number without a unit.
    let has_unit = text == "0" || text.ends_with(['s', 'm', 'h', 'd']);
    if !has_unit || !text.chars().all(|it| it.is_alphanumeric() || it == '.') {
        return None;
    }
    // It ends a unit only at a digit.
    let text = ["s", "m", "h", "d"]
        .iter()
        .fold(text.to_owned(), |text, unit| {
            text.replace(&format!("{unit}."), &format!("{unit}0."))
        });
    let duration = Duration::try_from(PARSER.parse(&text).ok()?).ok()?;
    (duration <= DURATION_MAX).then_some(duration)
}

/// Formats a duration in whole units, omitting those that are zero.
pub(crate) fn show(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let parts = [
        (seconds / 3600, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
        (u64::from(duration.subsec_millis()), "ms"),
        (u64::from(duration.subsec_micros() % 1_000), "us"),
        (u64::from(duration.subsec_nanos() % 1_000), "ns"),
    ];
    let text: String = parts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect();
    if text.is_empty() {
        "0s".to_owned()
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_durations_as_go_does() {
        for (text, expected) in [
            ("0", Some(0)),
            ("0s", Some(0)),
            ("10s", Some(10_000_000_000)),
            ("+10s", Some(10_000_000_000)),
            ("250ms", Some(250_000_000)),
            ("1h30m", Some(5_400_000_000_000)),
            ("1.5h", Some(5_400_000_000_000)),
            (".5s", Some(500_000_000)),
            ("1.s", Some(1_000_000_000)),
            ("3us", Some(3_000)),
            ("3\u{b5}s", Some(3_000)),
            ("3\u{3bc}s", Some(3_000)),
            ("7ns", Some(7)),
            ("0.9ns", Some(0)),
            ("1s1s", Some(2_000_000_000)),
            ("0.00000000000000000000001h", Some(0)),
            ("2562047h", Some(9_223_369_200_000_000_000)),
            ("2562048h", None),
            ("99999999999999999999999999999999999999999s", None),
            ("", None),
            ("+", None),
            ("-1s", None),
            ("10", None),
            ("s", None),
            (".s", None),
            ("1 s", None),
            ("1d", Some(86_400_000_000_000)),
            ("1d12h", Some(129_600_000_000_000)),
            ("1w", None),
            ("1s ", None),
            ("1e3s", None),
            ("\u{661}s", None),
        ] {
            let found = parse(text).map(|duration| duration.as_nanos());
            assert_eq!(found, expected, "{text:?}");
        }
    }

    #[test]
    fn formatted_durations_round_trip() {
        for (nanoseconds, expected) in [
            (0, "0s"),
            (168, "168ns"),
            (1_000_000_000, "1s"),
            (5_400_000_000_000, "1h30m"),
            (1_001_001_001, "1s1ms1us1ns"),
        ] {
            let duration = Duration::from_nanos(nanoseconds);
            assert_eq!(show(duration), expected, "{nanoseconds}");
            assert_eq!(parse(expected), Some(duration), "{expected}");
        }
    }
}
