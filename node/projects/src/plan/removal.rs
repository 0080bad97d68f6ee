//! Plans deletions: the requested one, pruning, and what must not outlive either.

use std::collections::BTreeSet;

use roadstead_base::format::count;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::policy::{self, Immutability};
use roadstead_cluster::read;
use roadstead_cluster::resources::{
    KINDS, Snapshot, has_content, has_repositories, is_within, kind_name, project_of,
};
use roadstead_config::resources::visibility_name;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{DeleteResourceRequest, Kind, Part, Project, Resource};

use super::operation::{Operation, require_visible};
use super::{Plan, check_version, place};
use crate::delegation::ownership;
use crate::delegation::ownership::owner;
use crate::delegation::parts::is_owner;
use crate::limits::COUNTED_ROWS;
use crate::{Context, ResourceError, settings};

type Names<'a> = BTreeSet<(Kind, &'a str)>;

pub(crate) fn plan(context: &Context<'_>, plan: &mut Plan) -> Result<(), ResourceError> {
    let mut deleted = Names::new();
    if let Some(request) = &context.request.deletion {
        check_requested(context, request)?;
        deleted.insert((request.kind(), request.name.as_str()));
    }
    if context.request.prunes {
        prune(context, &mut deleted)?;
    }
    if let Some(rule) = settings::rule_of_pair(context)? {
        let is_of_pair = |(kind, name): (Kind, &str)| kind == Kind::ReplicationRule && name == rule;
        if (context.request.deletion.iter()).any(|it| is_of_pair((it.kind(), &it.name))) {
            return Err(ResourceError::Conflict(format!(
                "rule {rule} belongs to the pair of sites; run `roadstead site unpair` to end both"
            )));
        }
        deleted.retain(|it| !is_of_pair(*it));
    }
    if deleted.is_empty() {
        return Ok(());
    }
    for kind in KINDS.iter().copied() {
        for entry in context.all_stored(kind)? {
            if owner(kind, entry.name()).is_some_and(|it| deleted.contains(&(Kind::Project, it))) {
                deleted.insert((kind, entry.name()));
            }
        }
    }
    for (kind, name) in deleted.iter().copied() {
        if kind == Kind::Project {
            check_repositories(context, name, &deleted)?;
        }
        plan.add(context, kind, name, None)?;
    }
    // The configuration's definition of the same name takes over the memberships.
    deleted.retain(|(kind, name)| !context.in_files.contains_key(&(*kind, (*name).to_owned())));
    check_documents(context, &deleted)?;
    warn_of_known_secrets(context, &deleted)?;
    // The stored members of a delegated project are not in its document.
    for (index, result) in plan
        .results
        .results
        .clone()
        .iter()
        .enumerate()
        .rev()
        .filter(|it| it.1.kind() == Kind::Project)
    {
        let changed = plan
            .changes
            .iter()
            .position(|it| (it.kind, &it.name) == (result.kind, &result.name));
        let resource = match changed {
            Some(at) => plan.changes[at].resource.as_ref(),
            None => context
                .stored(Kind::Project, &result.name)?
                .and_then(|it| it.resource.as_ref()),
        };
        if let Some(rest) = resource.and_then(|it| without_members(it, &deleted)) {
            plan.changes
                .retain(|it| (it.kind, &it.name) != (result.kind, &result.name));
            plan.results.results.remove(index);
            plan.add(context, Kind::Project, &result.name, Some(rest))?;
        }
    }
    for kind in [Kind::Group, Kind::Project] {
        for resource in context.snapshot.all(kind).flat_map(|it| &it.resource) {
            let name = (kind, resource.name.as_str());
            if !deleted.contains(&name)
                && !context.documents.contains_key(&name)
                && let Some(rest) = without_members(resource, &deleted)
            {
                if has_owner(resource) && !has_owner(&rest) {
                    context.warn(format!(
                        "project {} loses its last owner; give it another",
                        resource.name
                    ));
                }
                plan.add(context, kind, &resource.name, Some(rest))?;
            }
        }
    }
    Ok(())
}

/// Names the robots that keep a secret which a deleted user has received.
fn warn_of_known_secrets(context: &Context<'_>, deleted: &Names<'_>) -> Result<(), ResourceError> {
    if deleted.iter().all(|(kind, _)| *kind != Kind::User) {
        return Ok(());
    }
    let metadata = &context.resources.metadata;
    let robots = metadata.read_local(|view| read::robots(view, None, ROBOTS_MAX as usize))?;
    let known = robots.items.iter().filter_map(|(name, robot)| {
        let user = match robot.rotated_by.as_str() {
            "" => robot.created_by.as_str(),
            user => user,
        };
        let is_known = deleted.contains(&(Kind::User, user));
        (is_known && !deleted.contains(&(Kind::Robot, name))).then(|| format!("{name} ({user})"))
    });
    let known = Vec::from_iter(known).join(", ");
    if !known.is_empty() {
        context.warn(format!(
            "these robots keep a secret that a deleted user may know: {known:.1000}; run \
             `roadstead robot rotate` for each"
        ));
    }
    Ok(())
}

fn has_owner(resource: &Resource) -> bool {
    matches!(&resource.spec, Some(Spec::Project(project)) if project.members.iter().any(is_owner))
}

fn check_requested(
    context: &Context<'_>,
    request: &DeleteResourceRequest,
) -> Result<(), ResourceError> {
    let (kind, name) = (request.kind(), request.name.as_str());
    context.resources.handler(kind)?;
    require_visible(
        context.principal,
        Operation::to_delete(kind),
        project_of(kind, name),
    )?;
    let label = format!("{} {name}", kind_name(kind));
    let in_file = context.in_files.get(&(kind, name.to_owned()));
    match (context.stored(kind, name)?, in_file) {
        (None, None) => Err(ResourceError::not_found(kind, name)),
        (None, Some(key)) => Err(ResourceError::Conflict(format!(
            "{label} is read-only, because `{key}` in the node's configuration defines it"
        ))),
        (Some(entry), _)
            if (entry.resource.as_ref()).is_some_and(|it| ownership::is_withheld(context, it)) =>
        {
            Err(ResourceError::Forbidden(ownership::withheld(kind, name)))
        }
        (entry, _) => check_version(entry, request.version).map_err(|error| error.at(&label)),
    }
}

/// Selects the resources that have no document, but the kind and project of one that has. A file of
/// projects therefore prunes neither users nor the robots that teams have created.
fn prune<'a>(context: &'a Context<'_>, deleted: &mut Names<'a>) -> Result<(), ResourceError> {
    let names = || context.documents.keys().copied();
    let scopes = BTreeSet::from_iter(names().map(|(kind, name)| (kind, owner(kind, name))));
    let mut projects =
        BTreeSet::from_iter(names().filter_map(|(kind, name)| project_of(kind, name)));
    projects.extend(context.request.as_team.iter().map(String::as_str));
    let mut uncovered = Vec::new();
    let (spares_teams, mut spared) = (
        context.is_admin() && !context.request.prunes_teams,
        Vec::new(),
    );
    for kind in KINDS.iter().copied() {
        let mut kept = 0;
        for entry in context.all_stored(kind)? {
            let (name, owner) = (entry.name(), owner(kind, entry.name()));
            let resource = entry.resource.as_ref();
            let is_platforms = resource
                .is_some_and(|it| ownership::part_of(context.snapshot, it) == Part::Platform);
            if context.documents.contains_key(&(kind, name))
                || is_platforms && !context.is_admin()
                || owner.is_some_and(|it| !projects.contains(it))
                || !context.allows(Operation::to_delete(kind), owner)
            {
                continue;
            }
            let is_teams = spares_teams
                && match owner {
                    Some(project) => !is_platforms && ownership::has_team(context, project)?,
                    None => kind == Kind::Project && ownership::is_self_created(context, entry)?,
                };
            let is_covered =
                scopes.contains(&(kind, owner)) || context.request.prune_kinds.contains(&kind);
            match (is_covered, is_teams) {
                (true, false) => drop(deleted.insert((kind, name))),
                (true, true) => spared.push(name),
                (false, false) => kept += 1,
                (false, true) => {}
            }
        }
        if kept > 0 {
            uncovered.push(format!("{} ({kept})", kind_name(kind)));
        }
    }
    if !spared.is_empty() {
        context.warn(format!(
            "not pruned, because teams manage them: {:.1000}; see `--prune-teams`",
            spared.join(", ")
        ));
    }
    if !uncovered.is_empty() {
        context.warn(format!(
            "not pruned, because the files have none of their kind: {}; see `--prune-kind`",
            uncovered.join(", ")
        ));
    }
    Ok(())
}

/// Only an administrator may leave repositories without their project, which also lifts its quota
/// and policy.
fn check_repositories(
    context: &Context<'_>,
    project: &str,
    deleted: &Names<'_>,
) -> Result<(), ResourceError> {
    if context
        .snapshot
        .project(project)
        .is_some_and(|it| it.is_delegated)
        && !context.is_admin()
    {
        return Err(ResourceError::Forbidden(
            "deleting a delegated project requires the admin role".to_owned(),
        ));
    }
    let metadata = &context.resources.metadata;
    if !metadata.read_local(|view| has_repositories(view, project))? {
        if metadata.read_local(|view| has_content(view, project))? {
            context.warn(format!(
                "the trash has images of project {project}; until they expire, only an administrator \
                 can restore them or create the project again"
            ));
        }
        return Ok(());
    }
    if !context.is_admin() {
        return Err(ResourceError::Conflict(format!(
            "project {project} still has repositories; delete them first, or ask an administrator"
        )));
    }
    check_visibility(context, project, deleted)?;
    let (tags, immutable) =
        metadata.read_local(|view| count_tags(view, context.snapshot, project))?;
    context.warn(format!(
        "the images of project {project} remain, but its members lose access, and its policy stops \
         protecting {}, including {}; global retention rules may now remove them",
        count(tags, "tag"),
        count(immutable, "immutable tag")
    ));
    Ok(())
}

/// Refuses to leave images to a project that shows them to more clients.
fn check_visibility(
    context: &Context<'_>,
    project: &str,
    deleted: &Names<'_>,
) -> Result<(), ResourceError> {
    let snapshot = context.snapshot;
    let visibility_afterwards = |name: &str| {
        let document = context.documents.get(&(Kind::Project, name));
        let stated = match document.and_then(|it| it.resource.as_ref()?.spec.as_ref()) {
            Some(Spec::Project(stated)) => Some(stated.visibility()),
            _ => None,
        };
        let stored = snapshot.project(name).map(Project::visibility);
        // A document may be carried out only in part, so the wider of the two counts.
        stated.max(stored.filter(|_| !deleted.contains(&(Kind::Project, name))))
    };
    let outer = outer_names(project).find_map(|name| Some((name, visibility_afterwards(name)?)));
    let (Some((outer, wider)), Some(own)) = (outer, snapshot.project(project)) else {
        return Ok(());
    };
    let metadata = &context.resources.metadata;
    if wider <= own.visibility()
        || !metadata.read_local(|view| decides_visibility(view, snapshot, project))?
    {
        return Ok(());
    }
    let wider = visibility_name(wider);
    Err(ResourceError::Conflict(format!(
        "without project {project}, its images would become {wider}, like those of project {outer}; \
         delete its repositories first, or set its visibility to {wider}"
    )))
}

/// Returns the names that a project around this one can have, the nearest first.
pub(crate) fn outer_names(project: &str) -> impl Iterator<Item = &str> {
    project.rmatch_indices('/').map(|(end, _)| &project[..end])
}

/// Returns whether a project has a repository that is not in a project nested in it.
pub(crate) fn decides_visibility(
    view: &dyn View,
    snapshot: &Snapshot,
    project: &str,
) -> Result<bool, Fault> {
    if view.has(&keys::repository(project))? {
        return Ok(true);
    }
    let is_own = |name: &String| {
        let nearest = snapshot.projects_of(name).next();
        nearest.is_some_and(|(entry, _)| entry.name() == project)
    };
    let mut last = Some(format!("{project}/"));
    while let Some(after) = last {
        let mut names = read::repositories(view, Some(&after), COUNTED_ROWS)?.items;
        names.retain(|name| is_within(name, project));
        if names.iter().any(is_own) {
            return Ok(true);
        }
        last = names.pop();
    }
    Ok(false)
}

/// Counts the tags of a project, and those that only its own policy makes immutable.
fn count_tags(view: &dyn View, snapshot: &Snapshot, project: &str) -> Result<(u64, u64), Fault> {
    let global = policy::current(view)?
        .policy
        .unwrap_or_default()
        .immutability;
    let (mut tags, mut immutable, mut last) = (0, 0, format!("{project}/"));
    let mut names = vec![project.to_owned()];
    while !names.is_empty() {
        for name in &names {
            let others = snapshot
                .projects_of(name)
                .filter(|it| it.0.name() != project)
                .flat_map(|it| &it.1.policy);
            let rules = global
                .iter()
                .chain(others.flat_map(|it| &it.immutability))
                .cloned()
                .collect();
            let (before, after) = (
                policy::immutability(view, name)?,
                Immutability::new(rules, name),
            );
            let mut from = None;
            while let Some(mut page) = read::tags(view, name, from.as_deref(), COUNTED_ROWS)?
                .filter(|it| !it.items.is_empty())
            {
                tags += page.items.len() as u64;
                immutable += page
                    .items
                    .iter()
                    .filter(|it| before.covers(it) && !after.covers(it))
                    .count() as u64;
                from = page.items.pop();
            }
        }
        names = read::repositories(view, Some(&last), COUNTED_ROWS)?.items;
        names.retain(|it| is_within(it, project));
        last = names.last().cloned().unwrap_or_default();
    }
    Ok((tags, immutable))
}

/// Refuses a document that depends on something that the same request deletes.
fn check_documents(context: &Context<'_>, deleted: &Names<'_>) -> Result<(), ResourceError> {
    for (&(kind, name), document) in &context.documents {
        let resource = document.resource.as_ref();
        let reason = if owner(kind, name).is_some_and(|it| deleted.contains(&(Kind::Project, it))) {
            "its project has no document, and would be pruned"
        } else if resource.is_some_and(|it| without_members(it, deleted).is_some()) {
            "one of its members has no document, and would be pruned; remove the member too"
        } else {
            continue;
        };
        return Err(ResourceError::Invalid(reason.to_owned()).at(&place(document)));
    }
    Ok(())
}

/// Returns a project or group without the deleted users and groups, or `None` if it names none.
fn without_members(resource: &Resource, deleted: &Names<'_>) -> Option<Resource> {
    let stays = |kind, name: &String| !deleted.contains(&(kind, name.as_str()));
    let mut rest = resource.clone();
    match &mut rest.spec {
        Some(Spec::Project(project)) => {
            for list in [&mut project.members, &mut project.required_owners] {
                list.retain(|it| stays(Kind::User, &it.user) && stays(Kind::Group, &it.group));
            }
        }
        Some(Spec::Group(group)) => group.members.retain(|it| stays(Kind::User, it)),
        _ => {}
    }
    (rest != *resource).then_some(rest)
}
