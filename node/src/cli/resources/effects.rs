//! What the policies among the documents of a dry run would do to stored images.

use std::collections::BTreeMap;

use roadstead_cluster::resources::is_within;
use roadstead_proto::rpc::policy::{ListExpiredTagsRequest, Policy};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Kind, ProjectPart, ResourceResults};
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
    let documents = request.documents.iter();
    let resources = documents.flat_map(|document| &document.resource);
    let documents = BTreeMap::from_iter(resources.filter_map(|resource| match &resource.spec {
        Some(Spec::Project(project)) => Some((&resource.name, project)),
        _ => None,
    }));
    let mut projects = BTreeMap::new();
    for result in &plan.results {
        if result.kind() != Kind::Project || result.effect() == Effect::Unchanged {
            continue;
        }
        let document = documents.get(&result.name);
        // Such a document may leave the policy as it is.
        let is_part =
            document.is_some_and(|it| it.is_delegated || it.only() == ProjectPart::Access);
        let is_kept = document.is_none() && result.effect() != Effect::Deleted;
        if !is_kept && (!is_part || result.summary.contains("policy.")) {
            let policy = document.and_then(|project| project.policy.clone());
            projects.insert(result.name.clone(), policy.unwrap_or_default());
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
        name: &str,
        projects: &BTreeMap<String, Policy>,
    ) -> Result<(), CliError> {
        let policy = &projects[name];
        let mut lines = Vec::new();
        if let Some(Some(images)) = if_member(denied::list(node, policy, name).await)? {
            lines = denied::lines(&images);
            self.document["projects"][name]["denied_images"] =
                images.iter().map(denied::to_json).collect();
        }
        let mut related = projects.clone();
        related.retain(|other, _| is_within(name, other) || is_within(other, name));
        let request = ListExpiredTagsRequest {
            repository: name.to_owned(),
            policy: global,
            projects: related,
            lists_kept: false,
        };
        // Without its own rules, a project's tags can fall to the rules around it.
        if let Some(totals) = if_member(retention::totals(node, request).await)?
            && (!policy.retention.is_empty() || totals.removes_something())
        {
            lines.push(totals.to_string());
            self.document["projects"][name]["retention"] = json!(totals);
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
