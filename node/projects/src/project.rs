//! The rules for creating and changing a project.

mod exposure;
mod idle_rules;
pub(crate) mod prefixes;
pub mod preview;
pub mod problems;
pub mod quotas;
mod reports;

use prost::Message;
use roadstead_cluster::resources::CREATED_NOW;
use roadstead_config::resources::BY_SUBJECT;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{ROBOT_PREFIX, Rules};
use roadstead_proto::rpc::policy::Quota;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Kind, Member, Part, Project, ProjectPart, ProjectRole, Resource,
};

use self::prefixes::{can_match_inside, is_in_use};
use crate::accounts::warn_if_unknown;
use crate::delegation::ownership;
use crate::delegation::parts::{Parts, is_owner};
use crate::plan::operation::Operation;
use crate::{Context, Handler, ResourceError, delegation};

pub(crate) struct Projects;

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
        complete(current, project)?;
        project.policy.take_if(|it| it.encoded_len() == 0);
        project.required_owners.clear();
        project.covered_members.clear();
        project.seeded.clear();
        for member in &mut project.members {
            member.user = Namespace::canonical(&member.user);
            member.group = Namespace::canonical(&member.group);
            member.robot_unix_ms = 0;
        }
        // Someone could otherwise choose another person's subject as a name.
        if let Some(claim) = context.resources.username_claim.as_deref()
            && claim != "sub"
            && project.description.starts_with(BY_SUBJECT)
        {
            return Err(ResourceError::Invalid(format!(
                "its members are named by their subject, but auth.oidc.usernameclaim is {claim}; set \
                 it to sub, or rename them and remove \"{BY_SUBJECT}\" from the description"
            )));
        }
        let document = project.clone();
        if context.is_admin() {
            by_administrator(context, name, current, project)?;
        } else {
            by_member(context, &rules, name, current, project)?;
        }
        project.names_private = false;
        resolve_members(context, name, current, project)?;
        check_exclusions(name, current, project)?;
        warn_of_rules(context, name, &document, project)?;
        exposure::check(context, name, current, project)?;
        let Some(current) = current else {
            return Ok(());
        };
        // An older release has stored the same parts in another order.
        if project.is_delegated && Parts::of(project) == Parts::of(current) {
            project.members.clone_from(&current.members);
            project.required_owners.clone_from(&current.required_owners);
        }
        let with_policy = Project {
            policy: project.policy.clone(),
            seeded: project.seeded.clone(),
            ..current.clone()
        };
        if *project != with_policy {
            context.require(Operation::ChangeProject, Some(name))?;
        }
        if !context.is_admin()
            && context.is_edit(Kind::Project, name)
            && has_owner_with_account(context, current)?
            && !has_owner_with_account(context, project)?
        {
            let message = "no other owner has an account; check the name, or wait until that \
                           person has signed in";
            return Err(ResourceError::Conflict(message.to_owned()));
        }
        Ok(())
    }

    fn redact(&self, resource: &mut Resource) -> Vec<u8> {
        if let Some(Spec::Project(project)) = &mut resource.spec
            && project.is_delegated
        {
            Parts::of(project).show(project);
        }
        Vec::new()
    }

    fn prefixes(&self, resource: &Resource) -> Vec<String> {
        vec![resource.name.clone()]
    }
}

fn has_owner_with_account(context: &Context<'_>, project: &Project) -> Result<bool, ResourceError> {
    for owner in project.members.iter().filter(|member| is_owner(member)) {
        let users = context.resources.unknown_names(Kind::User, [&owner.user])?;
        let groups = context
            .resources
            .unknown_names(Kind::Group, [&owner.group])?;
        if users.is_empty() && groups.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Turns an administrator's document into the project to store.
fn by_administrator(
    context: &Context<'_>,
    name: &str,
    current: Option<&Project>,
    project: &mut Project,
) -> Result<(), ResourceError> {
    let is_edit = context.is_edit(Kind::Project, name);
    match (current, project.is_delegated) {
        (Some(current), true) if !is_edit => {
            delegation::set_platform_part(context, name, current, project)?;
        }
        (Some(current), true) if current.is_delegated => {
            delegation::edit(context, name, current, project)?;
        }
        (_, true) => delegation::start(context, name, project),
        (Some(current), false) if current.is_delegated => {
            delegation::end(context, name, current, project)?;
        }
        (Some(current), false) if !is_edit => warn_of_replacement(context, name, current, project)?,
        (_, false) => {}
    }
    Ok(())
}

/// Points out that a document removes what the members of an undelegated project have set.
fn warn_of_replacement(
    context: &Context<'_>,
    name: &str,
    current: &Project,
    project: &Project,
) -> Result<(), ResourceError> {
    let before = Project {
        names_private: true,
        ..current.clone()
    };
    if let Some(lost) = delegation::only_in(&before, project)
        && let Some(entry) = context.snapshot.get(Kind::Project, name)
        && (ownership::has_team(context, name)?
            || ownership::is_member(context, &entry.updated_by)?)
    {
        context.warn(format!(
            "{name}: this replaces what its team had set: {lost}; with `delegated: true`, a document \
             sets only the quota and owners"
        ));
    }
    Ok(())
}

/// Turns the document of a member or creator into the project to store.
fn by_member(
    context: &Context<'_>,
    rules: &Rules,
    name: &str,
    current: Option<&Project>,
    project: &mut Project,
) -> Result<(), ResourceError> {
    let delegated = current.filter(|current| current.is_delegated);
    // The team's own document may have a version too.
    let is_whole_edit = project.is_delegated && context.is_edit(Kind::Project, name);
    if let Some(current) = delegated.filter(|_| !is_whole_edit) {
        if let Some(removals) = delegation::removals_by_mistake(context, name, current, project) {
            return Err(ResourceError::Conflict(format!(
                "this looks like the platform's document, and as the team's it means {removals}. \
                 If it is the team's, remove `delegated`"
            )));
        }
        delegation::set_team_part(context, name, current, project);
        return Ok(());
    }
    let quota = current.map_or(rules.projects.quota, |current| current.quota);
    if project.quota.is_some() && project.quota != quota {
        context.require(Operation::SetQuota, Some(name))?;
    }
    project.quota = quota;
    match current {
        Some(current) if current.is_delegated => delegation::edit(context, name, current, project),
        _ if project.is_delegated => Err(ResourceError::Forbidden(
            "setting `delegated` requires the admin role".to_owned(),
        )),
        Some(current) => {
            delegation::keep_owners(context, name, current, &mut project.members);
            Ok(())
        }
        None => create(context, rules, name, project),
    }
}

/// Ties the members from a document to their robots, and points out unknown names.
fn resolve_members(
    context: &Context<'_>,
    name: &str,
    current: Option<&Project>,
    project: &mut Project,
) -> Result<(), ResourceError> {
    for member in &mut project.members {
        member.set_part(Part::Unspecified);
        if let Some(robot) = member.user.strip_prefix(ROBOT_PREFIX) {
            if member.robot_unix_ms == 0 {
                member.robot_unix_ms = bind_robot(context, name, robot, member)?;
            }
        } else if !current.is_some_and(|it| it.members.contains(member)) {
            warn_if_unknown(context, name, Kind::User, &member.user);
            warn_if_unknown(context, name, Kind::Group, &member.group);
        }
    }
    Ok(())
}

/// Warns of the quota and the policy, as far as they come from `document`.
fn warn_of_rules(
    context: &Context<'_>,
    name: &str,
    document: &Project,
    project: &Project,
) -> Result<(), ResourceError> {
    let metadata = &context.resources.metadata;
    let policy = project.policy.as_ref();
    let policy = policy.filter(|_| document.policy == project.policy);
    let mut quotas = policy.map_or(Vec::new(), |policy| policy.quotas.clone());
    if let Some(size) = project.quota.filter(|_| document.quota == project.quota) {
        let prefix = name.to_owned();
        quotas.push(Quota { prefix, size });
    }
    for warning in problems::quota_warnings(metadata, &quotas)? {
        context.warn(warning);
    }
    if let Some(policy) = policy {
        for warning in problems::rule_warnings(metadata, policy)? {
            context.warn(format!("{name}: {warning}"));
        }
    }
    Ok(())
}

/// Adds to a document with `only` the part of the stored project that it does not replace.
fn complete(current: Option<&Project>, project: &mut Project) -> Result<(), ResourceError> {
    let part = project.only();
    project.set_only(ProjectPart::Whole);
    match (part, current) {
        (ProjectPart::Whole, _) | (ProjectPart::Access, None) => {}
        (ProjectPart::Rules, None) => {
            return Err(ResourceError::Conflict(
                "`only: rules` needs a project that exists; apply its access first".to_owned(),
            ));
        }
        (_, Some(current)) if current.is_delegated => {
            return Err(ResourceError::Conflict(
                "`only` cannot change a delegated project; apply a whole document".to_owned(),
            ));
        }
        (ProjectPart::Access, Some(current)) => {
            (project.quota, project.policy) = (current.quota, current.policy.clone());
        }
        (ProjectPart::Rules, Some(current)) => {
            *project = Project {
                quota: project.quota,
                policy: project.policy.take(),
                ..current.clone()
            };
        }
    }
    Ok(())
}

/// Ties a member to the robot that has its name now. An existing member stays tied to the one that it
/// was, so that applying the same file again grants nothing to a successor.
fn bind_robot(
    context: &Context<'_>,
    name: &str,
    robot: &str,
    member: &Member,
) -> Result<u64, ResourceError> {
    let created = context
        .stored(Kind::Robot, robot)?
        .map(|it| it.created_at_unix_ms);
    let mut members = context
        .snapshot
        .project(name)
        .into_iter()
        .flat_map(|it| &it.members);
    if let Some(known) = members.find(|it| it.user == member.user) {
        if created != Some(known.robot_unix_ms) {
            let reason = format!(
                "{name}: robot {robot} was revoked and has no access; to admit a new robot of that \
                 name, remove the member and then add it again"
            );
            context.skip(Kind::Project, name, reason);
        }
        return Ok(known.robot_unix_ms);
    }
    let created = created.or(context.knows(Kind::Robot, robot).then_some(CREATED_NOW));
    created.ok_or_else(|| {
        ResourceError::Invalid(format!(
            "there is no robot {robot}; a project's robot is `robot+PROJECT+NAME`"
        ))
    })
}

/// Refuses a new exclusion that excludes nothing, because retention would remove what it was to keep.
fn check_exclusions(
    name: &str,
    current: Option<&Project>,
    project: &Project,
) -> Result<(), ResourceError> {
    let patterns = |it: &Project| {
        Vec::from_iter(
            it.policy
                .iter()
                .flat_map(|it| &it.retention)
                .flat_map(|it| it.excluded_repositories.clone()),
        )
    };
    let stored = current.map(patterns).unwrap_or_default();
    match patterns(project)
        .iter()
        .find(|it| !can_match_inside(it, name) && !stored.contains(it))
    {
        Some(pattern) => Err(ResourceError::Invalid(format!(
            "policy: retention: `exclude` has `{pattern}`, which matches nothing in the project; write `{name}/{pattern}`"
        ))),
        None => Ok(()),
    }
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
pub(crate) fn in_use() -> ResourceError {
    ResourceError::Forbidden(
        "this prefix is already in use; choose another name, or ask an administrator".to_owned(),
    )
}
