//! Evaluates access rules. Rules only grant, so their order does not matter.

use roadstead_cluster::resources::Snapshot;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;

use super::User;
use crate::config::sign_in::Namespace;
use crate::config::{Action, Grant, Role, Rule, Rules};

impl Grant {
    pub(crate) fn matches(&self, repository: &str) -> bool {
        self.pattern_for(repository).is_some()
    }

    /// The first pattern that matches a repository.
    pub(super) fn pattern_for(&self, repository: &str) -> Option<&str> {
        let mut globs = self.repositories.iter();
        Some(globs.find(|glob| glob.matches(repository))?.as_str())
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
    pub(crate) fn subject<'a>(
        &self,
        rule: &'a Rule,
        user: Option<&User>,
        resources: Option<&Snapshot>,
    ) -> Option<Subject<'a>> {
        self.subjects(rule, user, resources).next()
    }

    /// Every reason why `rule` applies to `user`.
    pub(super) fn subjects<'a>(
        &self,
        rule: &'a Rule,
        user: Option<&User>,
        resources: Option<&Snapshot>,
    ) -> impl Iterator<Item = Subject<'a>> {
        let everyone = rule.is_anonymous.then_some(Subject::Everyone);
        let named = user.map(|user| self.named(&rule.users, &rule.groups, user, resources));
        everyone.into_iter().chain(named.into_iter().flatten())
    }

    /// Those of `users` and `groups` that name `user`.
    fn named<'a>(
        &self,
        users: &'a [String],
        groups: &'a [String],
        user: &User,
        resources: Option<&Snapshot>,
    ) -> impl Iterator<Item = Subject<'a>> {
        // A public issuer, such as a CI service, signs tokens for all of its customers.
        let is_workload = matches!(Namespace::split(&user.name), Some((Namespace::Workload, _)));
        let users = users
            .iter()
            .filter(move |name| *name == "*" && !is_workload || **name == user.name);
        let groups = groups
            .iter()
            .filter(move |group| self.is_in_group(user, group, resources));
        let users = users.map(|name| Subject::User(name));
        users.chain(groups.map(|name| Subject::Group(name)))
    }

    /// A group in the configuration hides a resource of the same name.
    pub(crate) fn is_in_group(
        &self,
        user: &User,
        name: &str,
        resources: Option<&Snapshot>,
    ) -> bool {
        if user.groups.iter().any(|group| group == name) {
            return true;
        }
        if let Some(members) = self.groups.get(name) {
            return members.contains(&user.name);
        }
        let stored = resources.and_then(|it| it.in_effect().get(Kind::Group, name));
        matches!(stored.and_then(|it| it.spec()), Some(Spec::Group(group)) if group.members.binary_search(&user.name).is_ok())
    }

    /// The user's highest role. A rule that grants `admin` on `**` also makes an administrator.
    pub(crate) fn role(&self, user: &User, resources: Option<&Snapshot>) -> Option<Role> {
        let grants_everything = |rule: &Rule| {
            let mut repositories = rule.grant.repositories.iter();
            self.named(&rule.users, &rule.groups, user, resources)
                .next()
                .is_some()
                && rule.grant.includes(Action::Admin)
                && repositories.any(|glob| glob.as_str() == "**")
        };
        if self.list.iter().any(grants_everything) {
            return Some(Role::Admin);
        }
        let bindings = self.roles.iter();
        let held = bindings.filter(|it| {
            self.named(&it.users, &it.groups, user, resources)
                .next()
                .is_some()
        });
        held.map(|binding| binding.role).max()
    }

    /// The highest role that names the robot itself. Wildcards and groups do not include robots.
    pub(super) fn robot_role(&self, username: &str) -> Option<Role> {
        let bindings = self.roles.iter();
        let held = bindings.filter(|it| it.users.iter().any(|name| name == username));
        held.map(|binding| binding.role).max()
    }

    /// The grants of the rules that apply to `user`.
    pub(super) fn grants_to<'a>(
        &'a self,
        user: Option<&'a User>,
        resources: Option<&'a Snapshot>,
    ) -> impl Iterator<Item = &'a Grant> {
        let rules = self.list.iter();
        let applying = rules.filter(move |it| self.subject(it, user, resources).is_some());
        applying.map(|it| &it.grant)
    }
}
