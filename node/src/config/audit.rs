//! The `audit` section: how much of the event log is kept.

use std::time::Duration;

use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[
    Key::duration(
        "retention",
        "How long the audit log and tag history are kept.",
    )
    .default("2160h"),
    Key::integer(
        "maxentries",
        "Maximum entries in the event log. Also limits the webhook backlog.",
    )
    .default("1000000"),
];

/// Limits of the event log. The leader's values apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Audit {
    pub(crate) retention: Duration,
    pub(crate) entries_max: u32,
}

impl Audit {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("audit");
        let wanted = expected("a positive integer", "1000000");
        Self {
            retention: section.duration(
                "retention",
                Duration::from_secs(1),
                Duration::from_hours(2160),
            ),
            entries_max: section.integer("maxentries", 1..=u32::MAX, 1_000_000, wanted),
        }
    }
}
