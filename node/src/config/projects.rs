//! `access.projects`: who may create projects besides administrators.

use super::access::{ROBOT_PREFIX, invalid, names};
use super::reader::{Section, expected};
use super::schema::Key;
use super::size;

/// The keys of `access.projects`.
pub(super) const KEYS: &[Key] = &[
    Key::section(
        "creators",
        &[
            Key::strings(
                "users",
                "Users who may create [projects](../guides/projects.md). `*` is every user except workloads.",
            ),
            Key::strings("groups", "Groups whose members may create projects."),
        ],
    ),
    Key::size(
        "quota",
        "Quota of the projects that they create. Unlimited if unset.",
    ),
    Key::integer("limit", "Projects that each of them may create.").default("10"),
];

/// The terms on which users create their own projects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Creation {
    pub(crate) users: Vec<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) quota: Option<u64>,
    pub(crate) limit: u32,
}

pub(super) fn read(section: &mut Section<'_>) -> Creation {
    let creators = &mut section.section("creators");
    let users = names(creators, "users", expected("a list of users", "[alice]"));
    for user in &users {
        if user.starts_with(ROBOT_PREFIX) || user.contains('*') && user != "*" {
            let reason = format!(
                "{user:?} is not a user name; only `*` alone is a wildcard, and robots cannot create projects"
            );
            invalid(creators, "users", &reason);
        }
    }
    Creation {
        users,
        groups: names(creators, "groups", expected("a list of groups", "[leads]")),
        quota: section.parsed("quota", expected("a size", "100GiB"), size::bytes),
        limit: section.integer("limit", 1..=u32::MAX, 10, expected("a number from 1", "10")),
    }
}
