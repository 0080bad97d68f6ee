//! What the policies among the documents of a dry run would do to stored images.

use std::collections::BTreeMap;

use roadstead_proto::rpc::policy::{ListExpiredTagsRequest, Policy};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Kind, ResourceResults};
use serde_json::{Value, json};

use crate::cli::remote::{CliError, Node};
use crate::cli::{denied, retention};

#[derive(Default)]
pub(super) struct Effects {
    pub(super) lines: Vec<String>,
    pub(super) document: Value,
}

/// Returns the next policy of each project that a plan creates, changes or deletes.
pub(super) fn changed_projects(
    request: &ApplyResourcesRequest,
    plan: &ResourceResults,
) -> BTreeMap<String, Policy> {
    let mut projects = BTreeMap::new();
    for result in &plan.results {
        if result.kind() == Kind::Project && result.effect() != Effect::Unchanged {
            projects.insert(result.name.clone(), Policy::default());
        }
    }
    for resource in request
        .documents
        .iter()
        .flat_map(|document| &document.resource)
    {
        if let Some(Spec::Project(project)) = &resource.spec
            && let Some(next) = projects.get_mut(&resource.name)
        {
            match &project.policy {
                Some(policy) => next.clone_from(policy),
                // The team's policy stays.
                None if project.is_delegated => drop(projects.remove(&resource.name)),
                None => {}
            }
        }
    }
    projects
}

impl Effects {
    /// Adds what the gate would refuse in a project, and what retention would remove from it.
    pub(super) async fn add_project(
        &mut self,
        node: &Node,
        global: Option<Policy>,
        name: String,
        policy: Policy,
    ) -> Result<(), CliError> {
        let mut lines = Vec::new();
        if let Some(Some(images)) = if_member(denied::list(node, &policy, &name).await)? {
            lines = denied::lines(&images);
            self.document["projects"][&name]["denied_images"] =
                images.iter().map(denied::to_json).collect();
        }
        if !policy.retention.is_empty() {
            let request = ListExpiredTagsRequest {
                repository: name.clone(),
                policy: global,
                projects: [(name.clone(), policy)].into(),
            };
            if let Some(totals) =
                if_member(retention::visit_expired(node, request, |_| Ok(())).await)?
            {
                lines.push(totals.to_string());
                self.document["projects"][&name]["retention"] = json!(totals);
            }
        }
        if !lines.is_empty() {
            self.lines.push(format!("under the policy of {name}:"));
            self.lines
                .extend(lines.iter().map(|line| format!("  {line}")));
        }
        Ok(())
    }
}

/// The creator of a project is not its member yet, and has no images in it.
fn if_member<T>(preview: Result<T, CliError>) -> Result<Option<T>, CliError> {
    match preview {
        Err(error) if error.is_refused() || error.is_not_found() => Ok(None),
        preview => preview.map(Some),
    }
}
