//! `only: retention`, which replaces the retention of a project and keeps its other rules.

use prost::Message;
use roadstead_config::resources::ONLY_RETENTION;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Document, Entry, Kind, Project, ProjectPart};

use crate::connection::remote::{CliError, Node};

/// Turns each such document into one with `only: rules` that repeats the stored rules.
pub(super) async fn complete(node: &Node, documents: &mut [Document]) -> Result<(), CliError> {
    let mut entries = Vec::new();
    for document in documents {
        if let Some(resource) = &mut document.resource
            && let Some(Spec::Project(project)) = &mut resource.spec
            && project.only == ONLY_RETENTION
        {
            if entries.is_empty() {
                entries = node.list_resources(Kind::Project, "").await?;
            }
            let Some((stored, version)) = find(&entries, &resource.name) else {
                return Err(CliError::refused(format!(
                    "{}: `only: retention` needs a project that exists; apply its access and rules first",
                    document.origin
                )));
            };
            let mut policy = stored.policy.clone().unwrap_or_default();
            policy.retention = project.policy.take().unwrap_or_default().retention;
            project.policy = (policy.encoded_len() > 0).then_some(policy);
            project.quota = stored.quota;
            project.set_only(ProjectPart::Rules);
            // A concurrent change of the other rules must not be undone.
            document.version.get_or_insert(version);
        }
    }
    Ok(())
}

/// Returns a project and its version.
fn find<'a>(entries: &'a [Entry], name: &str) -> Option<(&'a Project, u64)> {
    let entry = entries.iter().find(|entry| entry.name() == name)?;
    match &entry.resource.as_ref()?.spec {
        Some(Spec::Project(project)) => Some((project, entry.version)),
        _ => None,
    }
}
