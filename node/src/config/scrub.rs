//! The `scrub` section: how often and how fast the content of every blob is checked.

use std::time::Duration;

use super::reader::{Section, expected};
use super::schema::Key;
use super::size;

pub(super) const KEYS: &[Key] = &[
    Key::duration(
        "period",
        "Time in which every blob is read and checked against its digest; `0s` disables the scrub.",
    )
    .default("720h"),
    Key::size("bandwidth", "Maximum bytes read per second.").default("16MiB"),
];

/// Settings of the background scrub. The leader's values apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scrub {
    /// Zero if the scrub is disabled.
    pub(crate) period: Duration,
    pub(crate) bytes_per_second: u64,
}

impl Scrub {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("scrub");
        let positive = |text: &str| size::bytes(text).filter(|bytes| *bytes > 0);
        let bandwidth = section.parsed("bandwidth", expected("a size above 0", "50MiB"), positive);
        Self {
            period: section.duration("period", Duration::ZERO, Duration::from_hours(720)),
            bytes_per_second: bandwidth.unwrap_or(16 << 20),
        }
    }
}
