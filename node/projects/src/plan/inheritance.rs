//! Keeps a name that has outlived its account from giving access without an explicit act.

use roadstead_auth::access::rules;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::{Snapshot, deleted};
use roadstead_cluster::{Error, in_use, policy};
use roadstead_config::resources::role_name;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{ADMIN_GROUP, Rules};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, User};
use roadstead_registry::policy::gate_rules::words;

use super::context::label;
use super::disabled;
use crate::{Context, ResourceError, Resources};

impl Resources {
    /// Describes what the name of a user or group holds, whether or not an account has that name.
    pub fn holdings(
        &self,
        snapshot: &Snapshot,
        kind: Kind,
        name: &str,
    ) -> Result<Option<String>, Error> {
        let Some(rules) = self.authenticator.as_ref().and_then(|it| it.rules()) else {
            return Ok(None);
        };
        let mut held = in_configuration(&rules, kind, name);
        if kind == Kind::User {
            held.extend(in_groups(&rules, snapshot, name));
        }
        let is_named = |member: &&Member| match kind {
            Kind::User => member.user == name,
            _ => member.group == name,
        };
        for (entry, project) in snapshot.projects() {
            let roles = project.members.iter().filter(is_named).map(Member::role);
            if let Some(role) = roles.max() {
                held.push(format!("{} of {}", role_name(role), entry.name()));
            }
        }
        if kind == Kind::User {
            let more = (self.metadata).read_local(|view| at_the_gate(view, snapshot, name))?;
            held.extend(more);
        }
        Ok((!held.is_empty()).then(|| format!("{:.1000}", held.join(", "))))
    }
}

fn in_configuration(rules: &Rules, kind: Kind, name: &str) -> Vec<String> {
    let is_named = |users: &[String], groups: &[String]| {
        let names = if kind == Kind::User { users } else { groups };
        names.iter().any(|other| other == name)
    };
    let mut held = Vec::new();
    for binding in &rules.roles {
        if is_named(&binding.users, &binding.groups) {
            held.push(format!("in `access.roles.{}`", binding.role));
        }
    }
    if rules
        .list
        .iter()
        .any(|rule| is_named(&rule.users, &rule.groups))
    {
        held.push("in `access.rules`".to_owned());
    }
    if is_named(&rules.projects.users, &rules.projects.groups) {
        held.push("in `access.projects.creators`".to_owned());
    }
    held
}

fn in_groups(rules: &Rules, snapshot: &Snapshot, name: &str) -> Vec<String> {
    let user = roadstead_auth::User {
        name: name.to_owned(),
        ..Default::default()
    };
    let stored = snapshot.all(Kind::Group).map(|entry| entry.name());
    let groups = rules.groups.keys().map(String::as_str).chain(stored);
    groups
        .filter(|group| rules::is_in_group(rules, &user, group, Some(snapshot)))
        .map(|group| format!("in group {group}"))
        .collect()
}

/// Lists the policies that exempt a user, and the in-use sources for which the user may report.
fn at_the_gate(view: &dyn View, snapshot: &Snapshot, name: &str) -> Result<Vec<String>, Fault> {
    let is_user = |account: &String| Namespace::canonical(account) == name;
    let exempts = |policy: &Policy| {
        let signatures = policy.signatures.iter().flat_map(|rule| &rule.exempt);
        let ages = policy.minimum_age.iter().flat_map(|rule| &rule.exempt);
        let findings = policy.vulnerabilities.iter().flat_map(|rule| &rule.exempt);
        signatures.chain(ages).chain(findings).any(is_user)
    };
    let global = policy::current(view)?.policy;
    let mut policies = vec![(None, &global)];
    policies.extend((snapshot.projects()).map(|(entry, it)| (Some(entry.name()), &it.policy)));
    let mut held = Vec::new();
    for (project, policy) in policies {
        if policy.as_ref().is_some_and(exempts) {
            held.push(format!("exempt in {}", words::policy(project)));
        }
    }
    for (source, row) in in_use::sources(view)? {
        if is_user(&row.identity) {
            held.push(format!("the identity of in-use source {source}"));
        }
    }
    Ok(held)
}

/// Points out what a new user or group gets through its name. That is intended in a first setup, but
/// not if the name was that of an account whose removal is not recorded, such as an htpasswd user.
pub(crate) fn warn(context: &Context<'_>, kind: Kind, name: &str) -> Result<(), ResourceError> {
    // This name exists only for what it holds.
    if (kind, name) == (Kind::Group, ADMIN_GROUP) {
        return Ok(());
    }
    if let Some(held) = context.resources.holdings(context.snapshot, kind, name)? {
        context.warn(format!(
            "the new {} is {held}; if that was meant for someone else, remove the name there",
            label(kind, name)
        ));
    }
    Ok(())
}

fn predecessor(
    context: &Context<'_>,
    kind: Kind,
    name: &str,
) -> Result<Option<Spec>, ResourceError> {
    let metadata = &context.resources.metadata;
    let row = metadata.read_local(|view| deleted::get(view, kind, name))?;
    Ok(row.and_then(|resource| resource.spec))
}

/// Returns the password hashes of the last deleted user of this name, if there was one.
pub(crate) fn deleted_user(context: &Context<'_>, name: &str) -> Result<User, ResourceError> {
    Ok(match predecessor(context, Kind::User, name)? {
        Some(Spec::User(earlier)) => earlier,
        _ => User::default(),
    })
}

/// Disables a new user who has the name of a deleted one, unless the document says otherwise. A name
/// that holds nothing now is no exception, because the next unchanged file may give it its roles back.
pub(crate) fn guard_user(
    context: &Context<'_>,
    name: &str,
    user: &mut User,
) -> Result<(), ResourceError> {
    warn(context, Kind::User, name)?;
    let is_reused = predecessor(context, Kind::User, name)?.is_some();
    if is_reused && !user.is_disabled && !context.states(Kind::User, name, disabled::KEY) {
        user.is_disabled = true;
        let reason = format!(
            "a user {name} was deleted earlier, so the new one is disabled; remove the name from your \
             files, or enable the user in the web UI or by applying it once with `disabled: false`"
        );
        context.skip(Kind::User, name, reason);
    }
    Ok(())
}

/// Returns why a document must not create a group. A group cannot be disabled, so the explicit act is
/// a direct request, or `version: 0`, which no file that is applied routinely can have.
pub(crate) fn objection_to_group(
    context: &Context<'_>,
    name: &str,
) -> Result<Option<String>, ResourceError> {
    let kind = Kind::Group;
    let is_intended = context.request.is_direct
        || context.states(kind, name, "version")
        || name == ADMIN_GROUP && context.is_edit(kind, name);
    if is_intended || predecessor(context, kind, name)?.is_none() {
        return Ok(None);
    }
    let detail = match context.resources.holdings(context.snapshot, kind, name)? {
        Some(held) => format!(", and its name is still {held}"),
        None if context.is_edit(kind, name) => return Ok(None),
        None => String::new(),
    };
    Ok(Some(format!(
        "group {name} was deleted{detail}; remove the name from your files, or create the group again \
         by applying it once with `version: 0`"
    )))
}
