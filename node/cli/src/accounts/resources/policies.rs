//! The policies in a file that is previewed: a policy document, or resources with projects.

use std::collections::BTreeMap;
use std::path::Path;

use roadstead_config::{ConfigError, policy_document, resources};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Document, ProjectPart};

use super::{files, only_retention};
use crate::connection::remote::{CliError, Node};
use crate::print_warning;

#[derive(Default)]
pub(crate) struct Policies {
    pub(crate) global: Option<Policy>,
    documents: Vec<Document>,
}

/// Returns the policy of each project whose document replaces it.
fn of_projects(documents: &[Document]) -> BTreeMap<String, Policy> {
    let resources = documents.iter().flat_map(|document| &document.resource);
    BTreeMap::from_iter(resources.filter_map(|resource| match &resource.spec {
        Some(Spec::Project(project)) => {
            let is_part = project.is_delegated || project.only() == ProjectPart::Access;
            let policy = project
                .policy
                .clone()
                .or((!is_part).then(Policy::default))?;
            Some((resource.name.clone(), policy))
        }
        _ => None,
    }))
}

impl Policies {
    pub(crate) fn load(path: &Path) -> Result<Self, CliError> {
        let invalid = |error: ConfigError| CliError::config(error.to_string());
        let (name, bytes) = files::read(path)?;
        let directory = path.parent().unwrap_or(Path::new(""));
        let (global, documents, warnings) = if resources::has_resources(&bytes) {
            let mut found = resources::parse(&name, &bytes, Some(directory)).map_err(invalid)?;
            (
                found.policies.pop().map(|it| it.1),
                found.documents,
                found.warnings,
            )
        } else {
            let parsed = policy_document::parse(&name, &bytes, directory);
            let (policy, warnings) = parsed.map_err(invalid)?;
            (Some(policy), Vec::new(), warnings)
        };
        if global.is_none() && of_projects(&documents).is_empty() {
            return Err(CliError::config(format!(
                "{name}: has no policy and no project's rules"
            )));
        }
        warnings.iter().for_each(|it| print_warning(it));
        Ok(Self { global, documents })
    }

    /// Returns the policies that the projects would have.
    pub(crate) async fn projects(
        &mut self,
        node: &Node,
    ) -> Result<BTreeMap<String, Policy>, CliError> {
        Box::pin(only_retention::complete(node, &mut self.documents)).await?;
        Ok(of_projects(&self.documents))
    }
}
