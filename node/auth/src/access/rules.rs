//! Evaluates access rules. Rules only grant, so their order does not matter.

use roadstead_cluster::resources::Snapshot;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, Grant, Role, Rule, Rules};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;

use crate::User;

/// Why a rule applies to a client.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    Everyone,
    User(&'a str),
    Group(&'a str),
}

/// Why `rule` applies to `user`, if it does. Anonymous clients and robots are `None`.
pub(crate) fn subject<'a>(
    rules: &Rules,
    rule: &'a Rule,
    user: Option<&User>,
    resources: Option<&Snapshot>,
) -> Option<Subject<'a>> {
    subjects(rules, rule, user, resources).next()
}

/// Every reason why `rule` applies to `user`.
pub(crate) fn subjects<'a>(
    rules: &Rules,
    rule: &'a Rule,
    user: Option<&User>,
    resources: Option<&Snapshot>,
) -> impl Iterator<Item = Subject<'a>> {
    let everyone = rule.is_anonymous.then_some(Subject::Everyone);
    let named = user.map(|user| named(rules, &rule.users, &rule.groups, user, resources));
    everyone.into_iter().chain(named.into_iter().flatten())
}

/// Those of `users` and `groups` that name `user`.
fn named<'a>(
    rules: &Rules,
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
        .filter(move |group| is_in_group(rules, user, group, resources));
    let users = users.map(|name| Subject::User(name));
    users.chain(groups.map(|name| Subject::Group(name)))
}

/// A group in the configuration hides a resource of the same name.
pub fn is_in_group(rules: &Rules, user: &User, name: &str, resources: Option<&Snapshot>) -> bool {
    if user.groups.iter().any(|group| group == name) {
        return true;
    }
    if let Some(members) = rules.groups.get(name) {
        return members.contains(&user.name);
    }
    let stored = resources.and_then(|it| it.in_effect().get(Kind::Group, name));
    matches!(stored.and_then(|it| it.spec()), Some(Spec::Group(group)) if group.members.binary_search(&user.name).is_ok())
}

/// The user's highest role. A rule that grants `admin` on `**` also makes an administrator.
pub fn role(rules: &Rules, user: &User, resources: Option<&Snapshot>) -> Option<Role> {
    let grants_everything = |rule: &Rule| {
        let mut repositories = rule.grant.repositories.iter();
        named(rules, &rule.users, &rule.groups, user, resources)
            .next()
            .is_some()
            && rule.grant.includes(Action::Admin)
            && repositories.any(|glob| glob.as_str() == "**")
    };
    if rules.list.iter().any(grants_everything) {
        return Some(Role::Admin);
    }
    let bindings = rules.roles.iter();
    let held = bindings.filter(|it| {
        named(rules, &it.users, &it.groups, user, resources)
            .next()
            .is_some()
    });
    held.map(|binding| binding.role).max()
}

/// The highest role that names the robot itrules. Wildcards and groups do not include robots.
pub(crate) fn robot_role(rules: &Rules, username: &str) -> Option<Role> {
    let bindings = rules.roles.iter();
    let held = bindings.filter(|it| it.users.iter().any(|name| name == username));
    held.map(|binding| binding.role).max()
}

/// The grants of the rules that apply to `user`.
pub(crate) fn grants_to<'a>(
    rules: &'a Rules,
    user: Option<&'a User>,
    resources: Option<&'a Snapshot>,
) -> impl Iterator<Item = &'a Grant> {
    let applying = rules
        .list
        .iter()
        .filter(move |it| subject(rules, it, user, resources).is_some());
    applying.map(|it| &it.grant)
}
