//! Decides whether a resource is the platform's or a team's, so that neither undoes the other.

use roadstead_auth::User;
use roadstead_auth::access::rules;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::resources::{Snapshot, kind_of, project_of};
use roadstead_config::Role;
use roadstead_config::resources::fields;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Entry, Kind, Part, Resource};

use crate::plan::context::label;
use crate::plan::disabled;
use crate::{Context, ResourceError, Resources};

/// Returns the part that a robot or webhook is marked with.
pub fn mark_of(resource: &Resource) -> Part {
    match &resource.spec {
        Some(Spec::Robot(robot)) => robot.part(),
        Some(Spec::Webhook(webhook)) => webhook.part(),
        _ => Part::Unspecified,
    }
}

pub(crate) fn set_mark(resource: &mut Resource, part: Part) {
    match &mut resource.spec {
        Some(Spec::Robot(robot)) => robot.set_part(part),
        Some(Spec::Webhook(webhook)) => webhook.set_part(part),
        _ => {}
    }
}

/// The project that a resource other than a project belongs to.
pub(crate) fn owner(kind: Kind, name: &str) -> Option<&str> {
    project_of(kind, name).filter(|_| kind != Kind::Project)
}

/// Returns the part that a stored robot or webhook is in, if its project is delegated.
pub(crate) fn part_of(snapshot: &Snapshot, resource: &Resource) -> Part {
    let project = owner(kind_of(resource), &resource.name).and_then(|name| snapshot.project(name));
    match mark_of(resource) {
        _ if !project.is_some_and(|project| project.is_delegated) => Part::Unspecified,
        Part::Platform => Part::Platform,
        Part::Team | Part::Both | Part::Unspecified => Part::Team,
    }
}

/// Returns whether a stored resource is the platform's, and the caller acts for the team.
pub(crate) fn is_withheld(context: &Context<'_>, resource: &Resource) -> bool {
    !context.is_admin() && part_of(context.snapshot, resource) == Part::Platform
}

pub(crate) fn withheld(kind: Kind, name: &str) -> String {
    format!(
        "{} belongs to the platform, so only an administrator can change or delete it",
        label(kind, name)
    )
}

/// Returns whether a project is delegated once an administrator's request has been carried out.
fn will_be_delegated(context: &Context<'_>, project: &str) -> bool {
    let document = context.documents.get(&(Kind::Project, project));
    match document.and_then(|it| it.resource.as_ref()?.spec.as_ref()) {
        Some(Spec::Project(pending)) => pending.is_delegated,
        _ => (context.snapshot.project(project)).is_some_and(|stored| stored.is_delegated),
    }
}

/// Returns why a party must not create a resource from its copy of what the other has since deleted.
pub(crate) fn objection_to_creation(context: &Context<'_>, wanted: &Resource) -> Option<String> {
    let kind = kind_of(wanted);
    let label = label(kind, &wanted.name);
    let project = owner(kind, &wanted.name)?;
    let stays_delegated = part_of(context.snapshot, wanted) != Part::Unspecified
        && will_be_delegated(context, project);
    match mark_of(wanted) {
        Part::Platform if !context.is_admin() => Some(format!(
            "the platform has no {label}; to create it for the team, remove `part: platform`"
        )),
        Part::Team if context.is_admin() && stays_delegated => Some(format!(
            "the team has no {label}; to create it for the team, use `--as-team {project}`"
        )),
        _ => None,
    }
}

/// An administrator who edits, disables or enables a team's resource does not take it over.
fn takes_over(context: &Context<'_>, current: &Resource, wanted: &Resource) -> bool {
    let (kind, name) = (kind_of(wanted), wanted.name.as_str());
    context.omits(kind, name, disabled::KEY)
        || context.states(kind, name, disabled::KEY)
            && !context.is_edit(kind, name)
            && !disabled::is_disabled(current)
            && !disabled::is_disabled(wanted)
}

/// Returns whether an administrator's document is an export of a team's resource that the team has
/// changed since. It may still disable the resource, and encrypt its secrets again.
pub(crate) fn is_outdated_export(
    context: &Context<'_>,
    current: &Resource,
    wanted: &Resource,
) -> bool {
    let settings = |resource| {
        let mut fields = fields(resource);
        if let Some(fields) = fields.as_object_mut() {
            fields.retain(|key, _| !["part", disabled::KEY].contains(&key.as_str()));
        }
        fields
    };
    context.is_admin()
        && !context.is_edit(kind_of(wanted), &wanted.name)
        && part_of(context.snapshot, current) == Part::Team
        && settings(current) != settings(wanted)
}

/// Returns the mark to store for a resource whose document is `wanted`.
pub(crate) fn next_mark(
    context: &Context<'_>,
    current: Option<&Resource>,
    wanted: &Resource,
) -> Part {
    let (kind, name) = (kind_of(wanted), wanted.name.as_str());
    let stored = current.map_or(Part::Unspecified, mark_of);
    let is_shared = owner(kind, name).is_some_and(|project| will_be_delegated(context, project));
    if !is_shared || !context.is_admin() {
        return stored;
    }
    match mark_of(wanted) {
        Part::Team => return Part::Unspecified,
        Part::Both => return stored,
        Part::Unspecified if current.is_some_and(|it| !takes_over(context, it, wanted)) => {
            return stored;
        }
        Part::Unspecified | Part::Platform => {}
    }
    if current.is_some_and(|it| part_of(context.snapshot, it) == Part::Team) {
        context.warn(format!(
            "{} was the team's, and now belongs to the platform; to give it back, apply it with `part: team`",
            label(kind, name)
        ));
    }
    Part::Platform
}

/// Like [`lacks_admin_role`], in the request of an administrator.
pub(crate) fn is_member(context: &Context<'_>, author: &str) -> Result<bool, ResourceError> {
    if context.principal.name() == Some(author) {
        return Ok(false);
    }
    lacks_admin_role(context.resources, context.snapshot, author)
}

/// Returns whether the author of an earlier change is not known to be an administrator.
pub(crate) fn lacks_admin_role(
    resources: &Resources,
    snapshot: &Snapshot,
    author: &str,
) -> Result<bool, ResourceError> {
    let rules = resources
        .authenticator
        .as_ref()
        .and_then(|known| known.rules());
    let Some(rules) = rules.filter(|_| !author.is_empty()) else {
        return Ok(false);
    };
    let account = resources
        .metadata
        .read_local(|view| accounts::get(view, author))?;
    let user = User {
        name: author.to_owned(),
        groups: account.unwrap_or_default().groups,
        ..User::default()
    };
    Ok(rules::role(&rules, &user, Some(snapshot)) != Some(Role::Admin))
}

/// Returns whether a creator made a project.
pub(crate) fn is_self_created(context: &Context<'_>, entry: &Entry) -> Result<bool, ResourceError> {
    entry
        .is_self_created
        .map_or_else(|| is_member(context, &entry.created_by), Ok)
}

/// Returns whether a team manages the robots and webhooks of a project.
pub(crate) fn has_team(context: &Context<'_>, project: &str) -> Result<bool, ResourceError> {
    let Some(entry) = context.snapshot.get(Kind::Project, project) else {
        return Ok(false);
    };
    let was_delegated = matches!(entry.spec(), Some(Spec::Project(it)) if it.is_delegated);
    let is_delegated = was_delegated || will_be_delegated(context, project);
    Ok(is_delegated || is_self_created(context, entry)?)
}
