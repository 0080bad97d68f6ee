//! The `policy` section: where the policy document comes from, and how often retention runs.

use std::path::PathBuf;
use std::time::Duration;

use super::classes;
use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[
    Key::string(
        "file",
        "Policy document that the leader applies and watches. Disables `roadstead policy apply`.",
    ),
    Key::duration(
        "retentioninterval",
        "Time between retention runs, and from a policy change to the next run.",
    )
    .default("1h"),
    classes::KEY,
];

/// Settings for repository policies. The leader's values apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PolicyConfig {
    pub(crate) file: Option<PathBuf>,
    pub(crate) retention_interval: Duration,
}

impl PolicyConfig {
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let file = section.string("file", expected("a path", "/etc/roadstead/policy.yml"));
        Self {
            file: file.map(PathBuf::from),
            retention_interval: section.duration(
                "retentioninterval",
                Duration::from_secs(1),
                Duration::from_hours(1),
            ),
        }
    }
}
