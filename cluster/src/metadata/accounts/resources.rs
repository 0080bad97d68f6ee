//! The store of replicated resources: projects, users, groups and robots.
//!
//! The store has one revision. A proposer validates and authorizes its changes against one revision,
//! and `apply` refuses them at any other. Rules that span resources therefore hold across nodes.

pub(in crate::metadata) mod change;
pub mod cursors;
pub mod deleted;
pub mod export;
mod names;
pub(crate) mod policies;
mod snapshot;

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{self as rpc, Entry, Kind, Part, Resource};
use roadstead_proto::rpc::state::Robot;

pub use self::names::{KINDS, PROJECT_SEPARATOR, is_within, kind_name, kind_of, project_of};
pub use self::policies::{Policies, policies};
pub use self::snapshot::Snapshot;
use super::imported;
use crate::metadata::limits::ROBOTS_MAX;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys, read};

/// Returns the revision of the store, or 0 if it was never changed.
pub fn revision<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    let row = view.row(&keys::resources::revision())?;
    Ok(row.unwrap_or_default().value)
}

/// Returns whether a repository or the trash has anything at or below a prefix.
pub fn has_content<V: View + ?Sized>(view: &V, prefix: &str) -> Result<bool, Fault> {
    for start in [format!("{prefix}\0"), format!("{prefix}/")] {
        for rows in keys::trash::content_beginning(&start) {
            if view.any(&rows)? {
                return Ok(true);
            }
        }
    }
    has_repositories(view, prefix)
}

/// Returns the first selected repository below a prefix whose trash has a manifest that the cache
/// did not fetch. It scans the trash below the prefix.
pub fn pushed_in_trash<V: View + ?Sized>(
    view: &V,
    prefix: &str,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Option<String>, Fault> {
    let (rows, mut found) = (
        keys::trash::manifests_beginning(&format!("{prefix}/")),
        None,
    );
    for_each(view, &rows, Vec::new(), |key, row| {
        if found.is_none() && !row.manifest.unwrap_or_default().is_cached {
            found = keys::parts(key)
                .into_iter()
                .nth(1)
                .filter(|it| is_selected(it));
        }
        Ok(())
    })?;
    Ok(found)
}

/// Returns whether a repository exists at or below a prefix.
pub fn has_repositories<V: View + ?Sized>(view: &V, prefix: &str) -> Result<bool, Fault> {
    let (all, below) = (keys::repositories(), format!("{prefix}/"));
    Ok(view.has(&keys::repository(prefix))?
        || !view.scan(all.table(), &all.at(&below), &[], 1)?.is_empty())
}

/// Returns the robots of a project, ordered by name.
pub fn robots_in<V: View + ?Sized>(view: &V, project: &str) -> Result<Vec<(String, Robot)>, Fault> {
    let prefix = keys::robots_beginning(&format!("{project}{PROJECT_SEPARATOR}"));
    let rows = view.rows(&prefix, &[], ROBOTS_MAX as usize)?.into_iter();
    Ok(rows
        .map(|(key, row)| (keys::last_part(&key), row))
        .collect())
}

/// Presents a robot account as a resource.
pub fn robot_entry(name: &str, row: &Robot) -> Entry {
    let part = if row.belongs_to_platform {
        Part::Platform
    } else {
        Part::Unspecified
    };
    let spec = rpc::Robot {
        part: part.into(),
        description: row.description.clone(),
        grants: row.grants.clone(),
        login: Some(row.login.clone()).filter(|it| !it.is_empty()),
        is_disabled: row.is_disabled,
        ..rpc::Robot::default()
    };
    Entry {
        resource: Some(Resource {
            name: name.to_owned(),
            spec: Some(Spec::Robot(spec)),
        }),
        // `CreateRobot` assigns no version.
        version: match row.version {
            0 => row.created_at_unix_ms.max(1),
            version => version,
        },
        created_at_unix_ms: row.created_at_unix_ms,
        created_by: row.created_by.clone(),
        ..Entry::default()
    }
}

/// Checks that nothing outlives its project, and that the copies of project policies are current.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let robots = read::robots(view, None, ROBOTS_MAX as usize)?.items;
    let mut names = Vec::from_iter(robots.into_iter().map(|(name, _)| (Kind::Robot, name)));
    let mut copies = 0;
    for_each(view, &keys::resources::entries(), Vec::new(), |_, entry| {
        let resource = entry.resource.unwrap_or_default();
        if let Some(Spec::Project(project)) = &resource.spec {
            let copy = view.row(&keys::resources::policy(&resource.name))?;
            let copy = copy.and_then(|it| it.policy);
            copies += usize::from(copy.is_some());
            if copy != policies::of(&resource.name, project) {
                violations.push(format!("project {} has a stale policy", resource.name));
            }
        }
        names.push((kind_of(&resource), resource.name));
        Ok(())
    })?;
    let rows = view.rows(&keys::resources::policies(), &[], usize::MAX)?;
    if rows.iter().filter(|(_, row)| row.policy.is_some()).count() != copies {
        violations.push("a policy has outlived its project".to_owned());
    }
    for (kind, name) in names {
        if let Some(project) = project_of(kind, &name)
            && !view.has(&keys::resources::entry(Kind::Project, project))?
        {
            violations.push(format!("{name} has outlived its project"));
        }
    }
    imported::check(view, violations)
}

/// Stands for the creation time of a robot that becomes a member in the command that creates it.
pub const CREATED_NOW: u64 = u64::MAX;
