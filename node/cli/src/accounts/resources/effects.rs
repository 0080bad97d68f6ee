//! What the policies among the documents of a dry run would do to stored images.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_proto::rpc::policy::{ListExpiredTagsRequest, Policy};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Kind, ProjectPart, ResourceResults};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Node};
use crate::limits::CALLS_CONCURRENT;
use crate::policies::{denied, retention};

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
    /// Adds the effects of each project's policy.
    pub(super) async fn add_projects(
        &mut self,
        node: &Node,
        global: Option<&Policy>,
        projects: &BTreeMap<String, Policy>,
    ) -> Result<(), CliError> {
        let previews = stream::iter(projects.keys()).map(|name| async move {
            let effects = of_project(node, global.cloned(), name, projects).await?;
            Ok::<_, CliError>((name, effects))
        });
        let mut previews = previews.buffered(CALLS_CONCURRENT);
        while let Some((name, Self { lines, document })) = previews.try_next().await? {
            if !document.is_null() {
                self.document["projects"][name] = document;
            }
            if !lines.is_empty() {
                self.lines.push(format!("under the policy of {name}:"));
                self.lines
                    .extend(lines.iter().map(|line| format!("  {line}")));
            }
        }
        Ok(())
    }
}

/// Returns what the gate would refuse in a project, and what retention would remove from it.
async fn of_project(
    node: &Node,
    global: Option<Policy>,
    name: &str,
    projects: &BTreeMap<String, Policy>,
) -> Result<Effects, CliError> {
    let (policy, mut effects) = (&projects[name], Effects::default());
    if let Some(Some(images)) = if_member(denied::list(node, policy, name).await)? {
        effects.lines = denied::lines(&images);
        effects.document["denied_images"] = images.iter().map(denied::to_json).collect();
    }
    let request = ListExpiredTagsRequest {
        repository: name.to_owned(),
        policy: global,
        projects: retention::related(projects, name),
        lists_kept: false,
    };
    // Without its own rules, a project's tags can fall to the rules around it.
    if let Some(totals) = if_member(retention::totals(node, request).await)?
        && (!policy.retention.is_empty() || totals.removes_something())
    {
        effects.lines.push(totals.to_string());
        effects.document["retention"] = json!(totals);
    }
    Ok(effects)
}

/// The creator of a project is not its member yet, and has no images in it.
fn if_member<T>(preview: Result<T, CliError>) -> Result<Option<T>, CliError> {
    match preview {
        Err(error) if error.is_refused() || error.is_not_found() => Ok(None),
        preview => preview.map(Some),
    }
}
