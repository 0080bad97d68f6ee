//! Evaluates access rules. Rules only grant, so their order does not matter.

use super::User;
use crate::config::sign_in::Namespace;
use crate::config::{Action, Grant, Role, Rule, Rules};

impl Grant {
    pub(crate) fn matches(&self, repository: &str) -> bool {
        self.repositories
            .iter()
            .any(|glob| glob.matches(repository))
    }

    /// `admin` includes every action. `push` includes `pull`, which clients need in order to push.
    pub(crate) fn includes(&self, action: Action) -> bool {
        self.actions.iter().any(|granted| {
            *granted == action
                || matches!(
                    (granted, action),
                    (Action::Admin, _) | (Action::Push, Action::Pull)
                )
        })
    }

    pub(crate) fn allows(&self, action: Action, repository: &str) -> bool {
        self.includes(action) && self.matches(repository)
    }
}

/// Why a rule applies to a client.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    Everyone,
    User(&'a str),
    Group(&'a str),
}

impl Rules {
    /// Why `rule` applies to `user`, if it does. Anonymous clients and robots are `None`.
    pub(crate) fn subject<'a>(&self, rule: &'a Rule, user: Option<&User>) -> Option<Subject<'a>> {
        if rule.is_anonymous {
            return Some(Subject::Everyone);
        }
        self.named(&rule.users, &rule.groups, user?)
    }

    /// Which of `users` and `groups` names `user`, if any does.
    fn named<'a>(
        &self,
        users: &'a [String],
        groups: &'a [String],
        user: &User,
    ) -> Option<Subject<'a>> {
        // A public issuer, such as a CI service, signs tokens for all of its customers.
        let is_workload = matches!(Namespace::split(&user.name), Some((Namespace::Workload, _)));
        if let Some(name) = users
            .iter()
            .find(|name| *name == "*" && !is_workload || **name == user.name)
        {
            return Some(Subject::User(name));
        }
        let is_member = |group: &&String| {
            user.groups.contains(group)
                || self
                    .groups
                    .get(*group)
                    .is_some_and(|members| members.contains(&user.name))
        };
        groups
            .iter()
            .find(is_member)
            .map(|group| Subject::Group(group))
    }

    /// The user's highest role. A rule that grants `admin` on `**` also makes an administrator.
    pub(super) fn role(&self, user: &User) -> Option<Role> {
        let grants_everything = |rule: &Rule| {
            let mut repositories = rule.grant.repositories.iter();
            self.named(&rule.users, &rule.groups, user).is_some()
                && rule.grant.includes(Action::Admin)
                && repositories.any(|glob| glob.as_str() == "**")
        };
        if self.list.iter().any(grants_everything) {
            return Some(Role::Admin);
        }
        let bindings = self.roles.iter();
        let held = bindings.filter(|it| self.named(&it.users, &it.groups, user).is_some());
        held.map(|binding| binding.role).max()
    }

    /// The highest role that names the robot itself. Wildcards and groups do not include robots.
    pub(super) fn robot_role(&self, username: &str) -> Option<Role> {
        let bindings = self.roles.iter();
        let held = bindings.filter(|it| it.users.iter().any(|name| name == username));
        held.map(|binding| binding.role).max()
    }

    pub(crate) fn allow(&self, user: Option<&User>, action: Action, repository: &str) -> bool {
        self.list
            .iter()
            .any(|rule| self.subject(rule, user).is_some() && rule.grant.allows(action, repository))
    }
}
