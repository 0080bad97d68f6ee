//! The heading and tabs that the pages of a repository share.

use roadstead_config::Action;
use roadstead_images::browse::Repository;
use roadstead_projects::{Operation, allows, descriptions};
use roadstead_proto::RepositoryName;

use super::{delete, description};
use crate::ui::{Visit, WebError};

pub(crate) struct Heading {
    pub(crate) repository: Repository,
    pub(crate) tab: &'static str,
    /// The innermost project that contains the repository, among those that the client may see.
    pub(crate) project: Option<String>,
    /// Whether there is a description, or the client may write one.
    pub(crate) has_description: bool,
    pub(crate) may_delete_tags: bool,
    pub(crate) may_delete_repository: bool,
}

impl Heading {
    pub(crate) async fn load(
        visit: &Visit<'_>,
        name: &RepositoryName,
        tab: &'static str,
    ) -> Result<Self, WebError> {
        let (metadata, principal) = (&visit.web.metadata, visit.principal()?);
        let repository = visit.web.browser.repository(principal, name).await?;
        let text = descriptions::get(metadata, principal, name).await?.text;
        let snapshot = metadata.resources()?;
        let projects = snapshot.projects_of(name.as_str()).map(|it| it.0.name());
        let project = projects
            .filter(|it| allows(principal, Operation::ViewProject, Some(it)))
            .max()
            .map(str::to_owned);
        Ok(Self {
            repository,
            tab,
            project,
            has_description: !text.is_empty() || description::may_edit(visit, name),
            may_delete_tags: delete::authorize(visit, Action::Delete, name).is_ok(),
            may_delete_repository: delete::authorize(visit, Action::Admin, name).is_ok()
                && visit.web.browser.is_repository_deletable(name).await?,
        })
    }
}
