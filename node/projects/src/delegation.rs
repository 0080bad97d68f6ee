//! Turns the document of one party into the part of a delegated project that it sets.

pub(crate) mod ownership;
pub(crate) mod parts;
pub(crate) mod seed;

use std::mem::replace;

use roadstead_config::resources::{role_name, show_size, visibility_name};
use roadstead_proto::rpc::resources::{Kind, Member, Part, Project, Visibility};

use self::ownership::owner;
use self::parts::{Parts, is_owner, names, who};
use crate::plan::context::label;
use crate::{Context, ResourceError};

/// Separates the owners that an administrator's document claims from the other members.
fn split_by_platform(document: &Project) -> Parts {
    let members = document.members.iter().cloned();
    let (platform, mut team): (Vec<_>, Vec<_>) =
        members.partition(|member| is_owner(member) && member.part() != Part::Team);
    let shared = platform.iter().filter(|owner| owner.part() == Part::Both);
    team.extend(shared.cloned());
    Parts::new(platform, team)
}

/// Creates the parts of a project that has none yet. The team's part starts with the settings of the
/// document that are not the platform's.
pub(crate) fn start(context: &Context<'_>, name: &str, project: &mut Project) {
    let parts = split_by_platform(project);
    let is_platforms = !is_export(project) && !context.is_edit(Kind::Project, name);
    let for_team = Project {
        members: parts.team.clone(),
        ..project.clone()
    };
    parts.store(project);
    if is_platforms {
        seed::record(&for_team, project);
    }
    let seeded = seed::replaced(&Project::default(), &project.seeded, &for_team);
    if let Some(settings) = only_in(&seeded, &Project::default()) {
        context.warn(format!(
            "{name}: its team's part starts with {settings}; the team's document will replace that"
        ));
    }
    warn_of_teams_settings(context, name, &for_team, &project.seeded);
}

fn skip_teams_settings(context: &Context<'_>, name: &str, settings: &str) {
    let reason = format!(
        "{name} is delegated, so its team decides this and it was not applied: {settings}; change the \
         team's document, and apply that with `--as-team {name}`"
    );
    context.skip(Kind::Project, name, reason);
}

/// Names the settings that the platform's document seems to control, but does not.
fn warn_of_teams_settings(
    context: &Context<'_>,
    name: &str,
    for_team: &Project,
    seeded: &[String],
) {
    let fixed = seed::replaced(for_team, seeded, &Project::default());
    if let Some(settings) = only_in(&fixed, &Project::default()) {
        context.warn(format!(
            "{name}: its team's part has {settings}; only the team's document can change or remove that"
        ));
    }
}

/// Returns whether a document with `delegated: true` began as an export of the whole project.
fn is_export(document: &Project) -> bool {
    let mut members = document.members.iter();
    members.any(|member| member.part() != Part::Unspecified)
}

/// Replaces the quota, the platform's owners and the seeded settings, and keeps the rest of `current`.
pub(crate) fn set_platform_part(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) -> Result<(), ResourceError> {
    let is_export = is_export(project);
    if is_export && current.quota.is_some() && project.quota.is_none() {
        return Err(ResourceError::Conflict(format!(
            "this document would remove the quota. If it is the team's, apply it with `--as-team \
             {name}`. To remove the quota, apply the output of `get project {name} --part platform` \
             without it"
        )));
    }
    let stated = split_by_platform(project);
    let for_team = Project {
        members: stated.team,
        ..project.clone()
    };
    let current = if is_export {
        current
    } else {
        &seed::follow(context, name, current, &for_team)
    };
    let before = Parts::of(current);
    let mut team = before.team;
    if !current.is_delegated {
        // These owners were in the administrator's document before, too.
        team.retain(|member| !stated.platform.contains(member));
        warn_of_handover(context, name)?;
    }
    let parts = Parts::new(stated.platform, team);
    warn_of_owners(context, name, &before.platform, &parts);
    let whole = Project {
        quota: project.quota,
        is_delegated: true,
        ..current.clone()
    };
    let document = replace(project, whole);
    let of_team = Project {
        members: parts.team.clone(),
        ..current.clone()
    };
    parts.store(project);
    if !current.is_delegated && !is_export {
        seed::record(&for_team, project);
    }
    let mut ignored = Vec::from_iter(only_in(&for_team, project));
    // A document that lists the team's settings asks to remove those that it lacks.
    let unseeded = seed::replaced(&for_team, &current.seeded, &Project::default());
    if is_export || !unseeded.members.is_empty() {
        ignored.extend(removals(&of_team, &document));
    }
    if !ignored.is_empty() {
        skip_teams_settings(context, name, &ignored.join(", "));
    }
    if !current.is_delegated {
        warn_of_teams_settings(context, name, &of_team, &project.seeded);
    } else if !is_export && ignored.is_empty() {
        warn_of_teams_settings(context, name, &for_team, &project.seeded);
    }
    Ok(())
}

/// Points out a former owner who keeps access, and a project without an owner.
fn warn_of_owners(context: &Context<'_>, name: &str, before: &[Member], parts: &Parts) {
    for former in before {
        if !parts.platform.contains(former) && names(&parts.team, former) {
            context.warn(format!(
                "{name}: {} stays a member, because the team names them too",
                who(former)
            ));
        }
    }
    if parts.platform.is_empty() && !parts.team.iter().any(is_owner) {
        context.warn(format!("{name} has no owner, so its team cannot manage it"));
    }
}

/// Names the robots and webhooks that become the team's when a delegation starts.
fn warn_of_handover(context: &Context<'_>, project: &str) -> Result<(), ResourceError> {
    let mut handed = Vec::new();
    for kind in [Kind::Robot, Kind::Webhook] {
        for entry in context.all_stored(kind)? {
            let name = entry.name();
            if owner(kind, name) == Some(project) && !context.documents.contains_key(&(kind, name))
            {
                handed.push(label(kind, name));
            }
        }
    }
    if !handed.is_empty() {
        context.warn(format!(
            "{project}: its team can now change and prune {:.1000}; to keep one for the platform, \
             apply it with `part: platform`",
            handed.join(", ")
        ));
    }
    Ok(())
}

/// Describes what a whole document leaves out of the team's part.
fn removals(of_team: &Project, document: &Project) -> Option<String> {
    let mut lacking = of_team.clone();
    lacking
        .members
        .retain(|member| !names(&document.members, member));
    lacking.policy.take_if(|_| document.policy.is_some());
    if !document.description.is_empty() {
        lacking.description.clear();
    }
    if document.names_private || document.visibility() != Visibility::Private {
        lacking.set_visibility(Visibility::Private);
    }
    only_in(&lacking, &Project::default()).map(|settings| format!("the removal of {settings}"))
}

/// Replaces everything but the quota and the platform's owners.
pub(crate) fn set_team_part(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) {
    let skip = |what: String| context.skip(Kind::Project, name, format!("{name}: {what}"));
    if project.quota.is_some() && project.quota != current.quota {
        skip(format!(
            "the platform sets the quota, which stays {}; remove `quota` from the team's document",
            current.quota.map_or("unlimited".to_owned(), show_size)
        ));
    }
    if !project.is_delegated && context.states(Kind::Project, name, "delegated") {
        skip("only an administrator can end the delegation".to_owned());
    }
    let is_export = is_export(project);
    let before = Parts::of(current);
    let members = project.members.iter().cloned();
    let (repeated, mut team): (Vec<_>, Vec<_>) =
        members.partition(|member| member.part() == Part::Platform);
    for member in &repeated {
        if !is_owner(member) || !names(&before.platform, member) {
            skip(format!(
                "the platform does not name {} as {}; to name them yourself, remove `part: platform`",
                who(member),
                role_name(member.role())
            ));
        }
    }
    for owner in &before.platform {
        let is_demoted = names(&team, owner) && !has_as_owner(&team, owner);
        let is_absent = !names(&project.members, owner);
        let remark = format!(
            "{} stays an owner, because the platform names them",
            who(owner)
        );
        // Only a whole document has `delegated`, and so would list the platform's owners.
        if is_demoted || is_absent && project.is_delegated {
            skip(remark);
        } else if is_absent && names(&before.team, owner) {
            context.warn(format!("{name}: {remark}"));
        }
    }
    // A line from the platform's part hides what the team had said about that member.
    team.extend(
        before
            .covered_by(&repeated)
            .filter(|member| !is_owner(member)),
    );
    if before.platform.is_empty() {
        keep_owners(context, name, current, &mut team);
    }
    (project.quota, project.is_delegated) = (current.quota, true);
    Parts::new(before.platform, team).store(project);
    if is_export {
        project.seeded = seed::after_edit(current, project);
    } else {
        seed::keep_description(context, name, current, project);
    }
}

fn has_as_owner(members: &[Member], owner: &Member) -> bool {
    let owners = Vec::from_iter(members.iter().filter(|member| is_owner(member)).cloned());
    names(&owners, owner)
}

/// Keeps a team from locking itself out with a document that names no owner.
pub(crate) fn keep_owners(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    members: &mut Vec<Member>,
) {
    if members.iter().any(is_owner) {
        return;
    }
    let owners = Vec::from_iter(current.members.iter().filter(|it| is_owner(it)).cloned());
    // The document that created the project needs no owner, and stays valid.
    let is_creator = |owner: &Member| {
        let entry = context.snapshot.get(Kind::Project, name);
        entry.is_some_and(|entry| entry.created_by == owner.user) && !names(members, owner)
    };
    if !owners.iter().all(is_creator) {
        let kept = Vec::from_iter(owners.iter().map(who)).join(", ");
        let reason = format!("{name}: the document names no owner, so the owners stay: {kept}");
        context.skip(Kind::Project, name, reason);
    }
    members.retain(|member| !names(&owners, member));
    members.extend(owners);
}

/// Describes what a document would remove of the team's part, if it has only what the platform's
/// document has. Its author then probably did not mean to replace that part.
pub(crate) fn removals_by_mistake(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    document: &Project,
) -> Option<String> {
    let lacks = |key| context.lacks(Kind::Project, name, key);
    let is_platforms = ["description", "visibility", "policy"]
        .into_iter()
        .all(lacks)
        && document.is_delegated
        && !is_export(document)
        && document.members.iter().all(is_owner);
    let of_team = Project {
        members: Parts::of(current).team,
        ..current.clone()
    };
    removals(&of_team, document).filter(|_| is_platforms)
}

/// Applies a whole project whose author has seen its version. Each owner stays in their part, and
/// new members join the team's.
pub(crate) fn edit(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) -> Result<(), ResourceError> {
    if let Some(removals) = removals_by_mistake(context, name, current, project) {
        return Err(ResourceError::Conflict(format!(
            "with a version, a document replaces both parts, which means {removals}. To apply the \
             platform's part, leave the version out. To replace both, also write `visibility`"
        )));
    }
    let before = Parts::of(current);
    let is_platforms = |member: &Member| match member.part() {
        _ if !is_owner(member) => false,
        Part::Platform if context.is_admin() => true,
        Part::Team if context.is_admin() => false,
        _ => names(&before.platform, member),
    };
    let members = project.members.iter().cloned();
    let (platform, mut team): (Vec<_>, Vec<_>) = members.partition(is_platforms);
    if !context.is_admin() {
        if let Some(lost) = before.platform.iter().find(|it| !names(&platform, it)) {
            return Err(ResourceError::Forbidden(format!(
                "an administrator has made {} an owner, and only an administrator can change that",
                who(lost)
            )));
        }
        if platform.is_empty() {
            keep_owners(context, name, current, &mut team);
        }
    }
    team.retain(|member| !names(&platform, member));
    team.extend(before.covered_by(&platform));
    project.is_delegated = true;
    Parts::new(platform, team).store(project);
    project.seeded = seed::after_edit(current, project);
    Ok(())
}

/// Lets an administrator's document replace the whole project. One that only omits `delegated` is
/// probably the team's or incomplete, so it must not remove anything that the other party set.
pub(crate) fn end(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &Project,
) -> Result<(), ResourceError> {
    let is_edit = context.is_edit(Kind::Project, name);
    let mut owners = current.required_owners.iter();
    let loses_something = if is_edit {
        current.quota.is_some() && project.quota.is_none()
            || owners.any(|owner| !has_as_owner(&project.members, owner))
    } else {
        current.quota != project.quota || removals(current, project).is_some()
    };
    if loses_something && context.lacks(Kind::Project, name, "delegated") {
        return Err(ResourceError::Conflict(format!(
            "the project is delegated, and this document would replace both of its parts. If it is \
             the team's, apply it with `--as-team {name}`. If it is the platform's, add \
             `delegated: true`. To end the delegation, write `delegated: false`"
        )));
    }
    context.warn(format!(
        "{name}: this ends the delegation, and replaces both parts; to keep it, apply the platform's \
         document, and the team's with `--as-team {name}`"
    ));
    Ok(())
}

/// Names the description, members, visibility and policy that `one` sets and `other` does not have.
pub(crate) fn only_in(one: &Project, other: &Project) -> Option<String> {
    let is_missing = |member: &&Member| {
        !other.members.iter().any(|it| {
            (&it.user, &it.group, it.role, &it.repositories)
                == (
                    &member.user,
                    &member.group,
                    member.role,
                    &member.repositories,
                )
        })
    };
    let members = one.members.iter().filter(is_missing);
    let mut settings =
        Vec::from_iter(members.map(|it| format!("{} {}", role_name(it.role()), who(it))));
    let names_visibility = one.visibility() != Visibility::Private || one.names_private;
    if names_visibility && one.visibility != other.visibility {
        settings.push(format!("visibility {}", visibility_name(one.visibility())));
    }
    if one.policy.is_some() && one.policy != other.policy {
        settings.push("the policy".to_owned());
    }
    if !one.description.is_empty() && one.description != other.description {
        settings.push("the description".to_owned());
    }
    (!settings.is_empty()).then(|| settings.join(", "))
}
