//! Keeps the documents of the platform and of a team from undoing each other.

use roadstead_cluster::metadata::accounts;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Entry, Kind, Member, Project, ProjectRole, Visibility};

use super::{Context, ResourceError};
use crate::auth::User;
use crate::config::Role;
use crate::config::resources::{role_name, visibility_name};

pub(super) fn is_owner(member: &Member) -> bool {
    member.role() == ProjectRole::Owner
}

/// Returns the required owners that a project lacks.
fn missing_owners(project: &Project) -> Vec<Member> {
    project
        .required_owners
        .iter()
        .filter(|it| !project.members.contains(it))
        .cloned()
        .collect()
}

/// Turns an administrator's document into the whole project.
pub(super) fn by_administrator(
    context: &Context<'_>,
    name: &str,
    project: &mut Project,
    names_private: bool,
) -> Result<(), ResourceError> {
    let owners = project
        .members
        .iter()
        .filter(|it| project.is_delegated && is_owner(it));
    project.required_owners = owners.cloned().collect();
    let (Some(entry), Some(current)) = (
        context.snapshot.get(Kind::Project, name),
        context.snapshot.project(name),
    ) else {
        return Ok(());
    };
    if current.is_delegated && !project.is_delegated {
        context.warn(format!("{name}: this ends the delegation and replaces the quota; to keep them, apply the team's document as a member, or add `delegated: true`"));
    }
    if context.is_edit(Kind::Project, name) {
        project
            .required_owners
            .retain(|it| !current.is_delegated || current.required_owners.contains(it));
    } else if project.is_delegated {
        let document = Project {
            names_private,
            ..std::mem::replace(project, current.clone())
        };
        for Member { user, group, .. } in current
            .required_owners
            .iter()
            .filter(|it| !document.members.contains(it))
        {
            context.warn(format!(
                "{name}: {user}{group} stays an owner until you or the team remove that member"
            ));
        }
        (project.quota, project.is_delegated) = (document.quota, true);
        project
            .required_owners
            .clone_from(&document.required_owners);
        project.members.extend(missing_owners(project));
        if project.description.is_empty() {
            project.description.clone_from(&document.description);
        }
        if let Some(ignored) = only_in(&document, project) {
            context.warn(format!("{name} is delegated, so its team decides this and it was not applied: {ignored}; to override the team, add `version: {}` to a complete document", entry.version));
        }
    } else if let Some(lost) = only_in(current, project)
        && (has_team(context, name)? || is_member(context, &entry.updated_by)?)
    {
        context.warn(format!("{name}: this replaces what its team had set: {lost}; with `delegated: true`, a document sets only the quota and owners"));
    }
    Ok(())
}

/// Adds the administrator's part of a delegated project to a team's document.
pub(super) fn by_team(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) -> Result<(), ResourceError> {
    let (missing, is_edit) = (
        missing_owners(project),
        context.is_edit(Kind::Project, name),
    );
    if let Some(Member { user, group, .. }) = missing.first().filter(|_| is_edit) {
        return Err(ResourceError::Forbidden(format!(
            "an administrator has made {user}{group} an owner, and only an administrator can change that"
        )));
    }
    project.members.extend(missing);
    if current.is_delegated && !is_edit {
        if project.description.is_empty() {
            project.description.clone_from(&current.description);
        }
        // The order depends on which of the two documents came first.
        if project
            .members
            .iter()
            .all(|it| current.members.contains(it))
            && current
                .members
                .iter()
                .all(|it| project.members.contains(it))
        {
            project.members.clone_from(&current.members);
        }
    }
    Ok(())
}

/// Names the members, visibility and policy that `one` sets and `other` does not.
fn only_in(one: &Project, other: &Project) -> Option<String> {
    let members = one.members.iter().filter(|it| !other.members.contains(it));
    let mut parts = Vec::from_iter(
        members.map(|it| format!("{} {}{}", role_name(it.role()), it.user, it.group)),
    );

    if one.visibility != other.visibility
        && !(other.is_delegated && one.visibility() == Visibility::Private && !one.names_private)
    {
        parts.push(format!("visibility {}", visibility_name(one.visibility())));
    }
    if one.policy.is_some() && one.policy != other.policy {
        parts.push("the policy".to_owned());
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns whether the author of an earlier change is not known to be an administrator.
fn is_member(context: &Context<'_>, author: &str) -> Result<bool, ResourceError> {
    let Ok(rules) = context.rules() else {
        return Ok(false);
    };
    if author.is_empty() || context.principal.name() == Some(author) {
        return Ok(false);
    }
    let account = context
        .resources
        .metadata
        .read_local(|view| accounts::get(view, author))?;
    let user = User {
        name: author.to_owned(),
        groups: account.unwrap_or_default().groups,
        ..User::default()
    };
    Ok(rules.role(&user, Some(context.snapshot)) != Some(Role::Admin))
}

/// Returns whether a creator made a project.
pub(super) fn is_self_created(context: &Context<'_>, entry: &Entry) -> Result<bool, ResourceError> {
    entry
        .is_self_created
        .map_or_else(|| is_member(context, &entry.created_by), Ok)
}

/// Returns whether a team manages the robots and webhooks of a project.
pub(super) fn has_team(context: &Context<'_>, project: &str) -> Result<bool, ResourceError> {
    let pending = context
        .documents
        .get(&(Kind::Project, project))
        .and_then(|it| it.resource.as_ref()?.spec.as_ref());
    let Some(entry) = context.snapshot.get(Kind::Project, project) else {
        return Ok(false);
    };
    let is_delegated = [pending, entry.spec()]
        .iter()
        .any(|it| matches!(it, Some(Spec::Project(it)) if it.is_delegated));
    Ok(is_delegated || is_self_created(context, entry)?)
}
