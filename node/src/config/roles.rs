//! `access.roles`: who may use the admin API and the admin pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::access::{ROBOT_PREFIX, check_groups, invalid, names};
use super::reader::{Section, expected};
use super::schema::Key;

/// The keys of `access.roles`.
pub(super) const KEYS: &[Key] = &[
    Key::section("viewer", HOLDERS),
    Key::section("operator", HOLDERS),
    Key::section("admin", HOLDERS),
];

const HOLDERS: &[Key] = &[
    Key::strings(
        "users",
        "Users who have this [role](../guides/administration.md#roles). Robots can be viewers and operators.",
    ),
    Key::strings("groups", "Groups whose members have this role."),
];

/// A level of administrative access. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Viewer,
    Operator,
    Admin,
}

impl Role {
    fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// The users and groups that have a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Binding {
    pub(crate) role: Role,
    pub(crate) users: Vec<String>,
    pub(crate) groups: Vec<String>,
}

/// Reads `access.roles`. `defined` is `access.groups`.
pub(super) fn read(
    roles: &mut Section<'_>,
    defined: &BTreeMap<String, BTreeSet<String>>,
) -> Vec<Binding> {
    let report = roles.report();
    let mut read = |role: Role| {
        let section = &mut roles.section(role.as_str());
        let users = names(section, "users", expected("a list of users", "[alice]"));
        let groups = names(section, "groups", expected("a list of groups", "[oncall]"));
        check_groups(section, &groups, defined);
        for user in &users {
            if user.contains('*') && user != "*" {
                let reason = format!("{user:?} is not a user name; only `*` alone is a wildcard");
                invalid(section, "users", &reason);
            } else if role == Role::Admin && user.starts_with(ROBOT_PREFIX) {
                let reason = "a robot can be a viewer or an operator, but not an administrator";
                invalid(section, "users", reason);
            }
        }
        Binding {
            role,
            users,
            groups,
        }
    };
    let all = [Role::Viewer, Role::Operator, Role::Admin].into_iter();
    all.filter_map(|role| report.if_valid(|| read(role)))
        .collect()
}
