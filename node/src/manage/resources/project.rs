//! The rules for creating and changing a project.

use prost::Message;
use roadstead_cluster::resources::{KINDS, has_content};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, Project, ProjectRole, Resource};
use roadstead_proto::wildcard;

use super::accounts::warn_if_unknown;
use super::operation::{Operation, allows, require};
use super::{Context, Handler, ResourceError};
use crate::config::Rules;
use crate::config::sign_in::Namespace;

pub(super) struct Projects;

impl Handler for Projects {
    fn prepare(
        &self,
        context: &Context<'_>,
        _: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        let (name, Some(Spec::Project(project))) = (&wanted.name, &mut wanted.spec) else {
            return Ok(());
        };
        let (rules, current) = (context.rules()?, context.snapshot.project(name));
        project.policy.take_if(|it| it.encoded_len() == 0);
        for member in &mut project.members {
            member.user = Namespace::canonical(&member.user);
            member.group = Namespace::canonical(&member.group);
            if !current.is_some_and(|it| it.members.contains(member)) {
                warn_if_unknown(context, name, Kind::User, &member.user);
                warn_if_unknown(context, name, Kind::Group, &member.group);
            }
        }
        if !allows(context.principal, Operation::SetQuota, Some(name)) {
            let quota = current.map_or(rules.projects.quota, |it| it.quota);
            if project.quota.is_some() && project.quota != quota {
                require(context.principal, Operation::SetQuota, Some(name))?;
            }
            project.quota = quota;
        }
        if allows(context.principal, Operation::Reassign, None) {
            return Ok(());
        }
        match current {
            Some(current) => change(context, name, current, project),
            None => create(context, &rules, name, project),
        }
    }

    fn prefixes(&self, resource: &Resource) -> Vec<String> {
        vec![resource.name.clone()]
    }
}

fn is_owner(member: &Member) -> bool {
    member.role() == ProjectRole::Owner
}

fn change(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &mut Project,
) -> Result<(), ResourceError> {
    // A team cannot lock itself out, and the document that created the project stays valid.
    if !project.members.iter().any(is_owner) {
        let owners = current.members.iter().filter(|it| is_owner(it));
        project.members.extend(owners.cloned());
        if project.members != current.members {
            context.warn(format!(
                "{name}: the document names no owner, so the owners stay"
            ));
        }
    }
    let with_policy = Project {
        policy: project.policy.clone(),
        ..current.clone()
    };
    if *project != with_policy {
        require(context.principal, Operation::ChangeProject, Some(name))?;
    }
    Ok(())
}

fn create(
    context: &Context<'_>,
    rules: &Rules,
    name: &str,
    project: &mut Project,
) -> Result<(), ResourceError> {
    let (principal, snapshot) = (context.principal, context.snapshot);
    let creator = principal.name().unwrap_or_default();
    let created = snapshot
        .all(Kind::Project)
        .filter(|it| it.created_by == creator);
    let new = context
        .pending(Kind::Project)
        .filter(|it| snapshot.project(&it.name).is_none());
    if created.count() + new.count() > rules.projects.limit as usize {
        return Err(ResourceError::Forbidden(format!(
            "you may create at most {} projects (`access.projects.limit`)",
            rules.projects.limit
        )));
    }
    if is_in_use(context, rules, name)? {
        return Err(in_use());
    }
    if !project.members.iter().any(is_owner) {
        project.members.push(Member {
            user: creator.to_owned(),
            role: ProjectRole::Owner.into(),
            ..Member::default()
        });
    }
    if principal.standing().and_then(|it| it.role(project)) != Some(ProjectRole::Owner) {
        return Err(ResourceError::Invalid(format!(
            "the owners must include you, {creator}"
        )));
    }
    Ok(())
}

/// Does not say what uses the prefix, which the caller may not be allowed to know.
pub(super) fn in_use() -> ResourceError {
    ResourceError::Forbidden(
        "this prefix is already in use; choose another name, or ask an administrator".to_owned(),
    )
}

/// Returns whether the owner of a new project would gain access to what others have, or expect, under
/// its prefix.
fn is_in_use(context: &Context<'_>, rules: &Rules, name: &str) -> Result<bool, ResourceError> {
    let mut grants = rules.list.iter().flat_map(|rule| &rule.grant.repositories);
    if grants.any(|it| reserves(it.as_str(), name)) {
        return Ok(true);
    }
    let mut others = context.pending(Kind::Project).filter(|it| it.name != name);
    if others.any(|it| overlaps(&it.name, name)) {
        return Ok(true);
    }
    for kind in KINDS.iter().copied() {
        let handler = context.resources.handler(kind)?;
        let in_files = handler.in_files();
        let stored = context
            .all_stored(kind)?
            .into_iter()
            .flat_map(|it| &it.resource);
        let all = stored.chain(in_files.iter().map(|(resource, _)| resource));
        if all
            .flat_map(|it| handler.prefixes(it))
            .any(|it| overlaps(&it, name))
        {
            return Ok(true);
        }
    }
    Ok(context
        .resources
        .metadata
        .read_local(|view| has_content(view, name))?)
}

/// Returns whether a grant is meant for particular repositories, rather than for all.
pub(super) fn is_specific(pattern: &str) -> bool {
    !matches!(pattern.split('/').next(), Some("*" | "**"))
}

fn reserves(pattern: &str, project: &str) -> bool {
    is_specific(pattern) && overlaps(pattern, project)
}

/// Returns whether a prefix or pattern lies above, at or below a project. The empty prefix is the
/// whole registry.
fn overlaps(pattern: &str, project: &str) -> bool {
    let components = pattern.split_terminator('/').take_while(|it| *it != "**");
    let mut pairs = components.zip(project.split('/'));
    pairs.all(|(pattern, name)| wildcard::matches(pattern, name))
}
