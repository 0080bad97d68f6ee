//! The `policy` section: where the policy document comes from, and how retention runs.

use std::path::PathBuf;
use std::time::Duration;

use super::reader::{Section, expected};
use super::schema::Key;
use super::sign_in::Namespace;
use super::{classes, policy_document, signatures};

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
    Key::strings(
        "watchers",
        "Accounts whose reads are not pulls, such as those of image updaters.",
    ),
    classes::KEY,
];

/// Settings for repository policies. The leader's values apply, except for `watchers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PolicyConfig {
    pub(crate) file: Option<PathBuf>,
    pub(crate) retention_interval: Duration,
    pub(crate) watchers: Vec<String>,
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
            watchers: watchers(section),
        }
    }
}

fn watchers(section: &mut Section<'_>) -> Vec<String> {
    let wanted = expected("a list of accounts", "[robot+updater]");
    let names = section.strings("watchers", wanted);
    if let Some(reason) = names.iter().find_map(|it| signatures::account(it).err()) {
        policy_document::invalid(section, "watchers", &reason);
    }
    names.iter().map(|it| Namespace::canonical(it)).collect()
}
