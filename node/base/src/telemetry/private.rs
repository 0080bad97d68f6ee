//! Keeps the names of projects that are not public off the metrics port, which needs no login.

use roadstead_cluster::resources::Snapshot;
use roadstead_proto::rpc::resources::Visibility;

/// The label value that stands for all such names.
pub const PRIVATE: &str = "(private)";

pub fn is_public(snapshot: &Snapshot, project: &str) -> bool {
    let found = snapshot.project(project);
    found.is_some_and(|project| project.visibility() == Visibility::Public)
}

/// Returns whether a prefix belongs to a project that is not public.
pub fn is_in_private_project(snapshot: &Snapshot, prefix: &str) -> bool {
    let nearest = snapshot.projects_of(prefix).next();
    nearest.is_some_and(|(_, project)| project.visibility() != Visibility::Public)
}
