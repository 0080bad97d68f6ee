//! `access.roles`: who may use the admin API and the admin pages.

use std::fmt;

use schemars::JsonSchema;
use serde::Deserialize;

use super::access::{Canonical, Members, ROBOT_PREFIX, check_groups};
use crate::reading::typed::read;
use crate::reading::{As, Place, form};

/// A level of administrative access. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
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
pub struct Binding {
    pub role: Role,
    pub users: Vec<String>,
    pub groups: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct RoleKeys {
    viewer: Holders,
    operator: Holders,
    admin: Holders,
}

#[derive(Deserialize, JsonSchema)]
struct Holders {
    /// Users who have this [role](../guides/administration.md#roles). Robots can be viewers and
    /// operators.
    #[serde(with = "As::<Vec<Canonical>>")]
    users: Vec<String>,
    /// Groups whose members have this role.
    #[serde(with = "As::<Vec<Canonical>>")]
    groups: Vec<String>,
}

form!(Roles: RoleKeys => Vec<Binding>, |RoleKeys { viewer, operator, admin }| {
    Ok(vec![viewer.of(Role::Viewer), operator.of(Role::Operator), admin.of(Role::Admin)])
});

impl Holders {
    fn of(self, role: Role) -> Binding {
        let Self { users, groups } = self;
        Binding {
            role,
            users,
            groups,
        }
    }
}

impl Binding {
    pub(crate) fn check(&self, roles: &Place<'_>, defined: &Members) {
        let at = roles.at(self.role.as_str());
        check_groups(&at.at("groups"), &self.groups, defined);
        for user in &self.users {
            if user.contains('*') && user != "*" {
                at.refuse(
                    "users",
                    format!("has {user:?}, but only `*` alone is a wildcard"),
                );
            } else if self.role == Role::Admin && user.starts_with(ROBOT_PREFIX) {
                let problem = "has a robot, which can be a viewer or an operator, but not an \
                               administrator";
                at.refuse("users", problem);
            }
        }
    }
}

/// Returns the roles that have no mistake.
pub(super) fn valid(at: &Place<'_>, defined: &Members) -> Vec<Binding> {
    let binding = |role: Role| {
        let binding = read::<Holders>(&at.at(role.as_str()))?.of(role);
        at.report.if_valid(|| binding.check(at, defined))?;
        Some(binding)
    };
    let all = [Role::Viewer, Role::Operator, Role::Admin];
    all.into_iter().filter_map(binding).collect()
}
