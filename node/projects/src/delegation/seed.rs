//! The settings that the platform's document had when a delegation started.
//!
//! They are in the team's part, but follow that document until someone else sets them. Deleting a
//! line from the only file that has it would otherwise withdraw nothing.

use roadstead_proto::rpc::resources::{Kind, Member, Project, Visibility};

use super::parts::Parts;
use crate::Context;

const DESCRIPTION: &str = "description";
const VISIBILITY: &str = "visibility";
const POLICY: &str = "policy";

fn key_of(member: &Member) -> String {
    if member.group.is_empty() {
        format!("user {}", member.user)
    } else {
        format!("group {}", member.group)
    }
}

/// Returns the keys of the team's settings that both projects have, with equal values.
fn in_both(one: &Project, other: &Project) -> Vec<String> {
    let mut keys = Vec::new();
    if !one.description.is_empty() && one.description == other.description {
        keys.push(DESCRIPTION.to_owned());
    }
    if one.visibility() != Visibility::Private && one.visibility == other.visibility {
        keys.push(VISIBILITY.to_owned());
    }
    if one.policy.is_some() && one.policy == other.policy {
        keys.push(POLICY.to_owned());
    }
    let others = Parts::of(other).team;
    for member in Parts::of(one).team {
        let is_equal = |entry: &Member| {
            entry.user == member.user
                && entry.group == member.group
                && entry.role == member.role
                && entry.repositories == member.repositories
        };
        if others.iter().any(is_equal) {
            keys.push(key_of(&member));
        }
    }
    keys.dedup();
    keys
}

/// Records which of the team's settings the platform's first document has.
pub(crate) fn record(document: &Project, project: &mut Project) {
    project.seeded = in_both(document, project);
}

/// Returns the seeded settings that an edit leaves as they are.
pub(crate) fn after_edit(current: &Project, project: &Project) -> Vec<String> {
    let before = in_both(current, current);
    let after = in_both(project, project);
    let kept = in_both(current, project);
    let mut seeded = current.seeded.clone();
    seeded.retain(|key| kept.contains(key) || !before.contains(key) && !after.contains(key));
    seeded
}

/// Leaves a seeded description to the platform, unless the team's document has one.
pub(crate) fn keep_description(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) {
    if context.omits(Kind::Project, name, DESCRIPTION)
        && current.seeded.iter().any(|key| key == DESCRIPTION)
    {
        project.description.clone_from(&current.description);
        project.seeded = vec![DESCRIPTION.to_owned()];
    }
}

/// Returns `project` with the seeded description, visibility and members of `source`.
pub(crate) fn replaced(project: &Project, seeded: &[String], source: &Project) -> Project {
    let is_seeded = |key: &str| seeded.iter().any(|other| other == key);
    let mut project = project.clone();
    if is_seeded(DESCRIPTION) {
        project.description.clone_from(&source.description);
    }
    if is_seeded(VISIBILITY) {
        project.visibility = source.visibility;
    }
    let mut parts = Parts::of(&project);
    parts.team.retain(|member| !is_seeded(&key_of(member)));
    let stated = source
        .members
        .iter()
        .filter(|member| is_seeded(&key_of(member)));
    parts.team.extend(stated.cloned());
    parts.store(&mut project);
    project
}

/// Returns the team's settings that the platform's document must repeat to change nothing.
pub fn seeded_settings(project: &Project) -> Project {
    let of_team = Project {
        members: Parts::of(project).team,
        ..project.clone()
    };
    let mut settings = replaced(&Project::default(), &project.seeded, &of_team);
    if project.seeded.iter().any(|key| key == POLICY) {
        settings.policy = of_team.policy;
    }
    settings
}

/// Carries out what the platform's document says about the seeded settings. The policy stays,
/// because global retention could remove images while it moves to the team's file.
pub(crate) fn follow(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    for_team: &Project,
) -> Project {
    if for_team.policy.is_none() && current.seeded.iter().any(|key| key == POLICY) {
        let reason = format!(
            "{name}: the policy from the platform's earlier document stays, until the team's \
             document is applied; to do that yourself, use `--as-team {name}`"
        );
        context.skip(Kind::Project, name, reason);
    }
    let mut project = replaced(current, &current.seeded, for_team);
    // The platform describes a project for as long as its team does not.
    if project.description.is_empty() && !for_team.description.is_empty() {
        project.description.clone_from(&for_team.description);
        project.seeded.insert(0, DESCRIPTION.to_owned());
    }
    project
}
