//! Projects and other resources in the form that pages and JSON responses show. `Resources` decides
//! all access.

use roadstead_auth::Principal;
use roadstead_cluster::usage::Usage;
use roadstead_config::resources::{role_name, visibility_name};
use roadstead_images::browse::{Batch, Parameters, present};
use roadstead_projects::Summary;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::{Entry, Kind, ListResourcesRequest};
use serde::Serialize;
use utoipa::ToSchema;

use crate::console::Robot;
use crate::{Web, WebError};

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ProjectSummary {
    pub(crate) name: String,
    pub(crate) description: String,
    /// `private`, `internal` or `public`.
    pub(crate) visibility: &'static str,
    /// The caller's highest role, which may be limited to some repositories.
    pub(crate) role: Option<&'static str>,
    /// Bytes in use. Null unless the caller may read the whole project.
    pub(crate) size: Option<u64>,
    /// The part of `size` that counts toward the quota.
    pub(crate) used: Option<u64>,
    /// The rest: blobs that no manifest references yet.
    pub(crate) pending: Option<u64>,
    pub(crate) quota: Option<u64>,
    /// The project's conditions, such as robots that expire soon, each with its remedy.
    pub(crate) problems: Vec<String>,
}

impl From<Summary> for ProjectSummary {
    fn from(summary: Summary) -> Self {
        Self {
            name: summary.name,
            problems: summary.problems,
            description: summary.description,
            visibility: visibility_name(summary.visibility),
            role: summary.role.map(role_name),
            size: summary.usage.as_ref().map(|it| it.size),
            used: summary.usage.map(|row| Usage::from(row).used),
            pending: summary.usage.map(|row| row.pending),
            quota: summary.usage.and_then(|it| it.limit),
        }
    }
}

/// What retention would remove.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Preview {
    pub(crate) items: Vec<Expired>,
    /// Whether retention would remove more than is listed.
    pub(crate) is_truncated: bool,
    /// Tags that `last` keeps because their push time is unknown.
    pub(crate) undated_tags: u64,
    /// Tags and untagged images that stay only for one trash period after their restore.
    pub(crate) postponed: u64,
    /// Tags and untagged images that stay until an in-use source sends a complete report.
    pub(crate) waiting: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Expired {
    pub(crate) repository: String,
    /// Null for an untagged image.
    pub(crate) tag: Option<String>,
    pub(crate) digest: String,
    /// Why no rule keeps it.
    pub(crate) reason: String,
    /// Bytes by which the repository shrinks.
    pub(crate) size: u64,
    pub(crate) pushed_at_unix_ms: Option<u64>,
}

impl Web {
    /// Lists the resources of a kind. An empty `project` selects all that the principal may read.
    pub(crate) async fn list(
        &self,
        principal: &Principal,
        kind: Kind,
        project: &str,
        paging: &Parameters<'_>,
    ) -> Result<Batch<Entry>, WebError> {
        let request = ListResourcesRequest {
            kind: kind.into(),
            project: project.to_owned(),
            last: paging.cursor.to_owned(),
            limit: paging.limit()? as u32,
        };
        let page = self.resources.list(principal, &request).await?;
        Ok(Batch::by_name(page.entries, page.has_more, Entry::name))
    }

    pub(crate) async fn projects(
        &self,
        principal: &Principal,
        paging: &Parameters<'_>,
    ) -> Result<Batch<ProjectSummary>, WebError> {
        let (last, limit) = (paging.cursor, paging.limit()?);
        let (page, has_more) = self.resources.projects(principal, last, limit).await?;
        let items = Vec::from_iter(page.into_iter().map(ProjectSummary::from));
        Ok(Batch::by_name(items, has_more, |it| &it.name))
    }

    pub(crate) async fn project(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<ProjectSummary, WebError> {
        Ok(self.resources.project(principal, name).await?.into())
    }

    pub(crate) async fn robots(
        &self,
        principal: &Principal,
        project: Option<&str>,
        paging: &Parameters<'_>,
    ) -> Result<Batch<Robot>, WebError> {
        let (last, limit) = (paging.cursor, paging.limit()?);
        let page = self.resources.robots(principal, project, last, limit);
        Ok(crate::console::robots::batch(page.await?))
    }

    /// Previews retention under the project's policy, or under `policy` in its place.
    pub(crate) async fn preview(
        &self,
        principal: &Principal,
        project: &str,
        policy: Option<Policy>,
    ) -> Result<Preview, WebError> {
        let found = self.resources.preview_retention(principal, project, policy);
        let (groups, is_truncated) = Box::pin(found).await?;
        let items = groups.iter().flat_map(|group| {
            group.tags.iter().map(|it| Expired {
                repository: group.repository.clone(),
                tag: present(it.tag.clone()),
                digest: it.digest.clone(),
                reason: group.reason.clone(),
                size: it.size,
                pushed_at_unix_ms: present(it.pushed_at_unix_ms),
            })
        });
        Ok(Preview {
            items: items.collect(),
            is_truncated,
            undated_tags: groups.iter().map(|it| it.undated_tags).sum(),
            postponed: groups.iter().map(|group| group.postponed).sum(),
            waiting: groups.iter().map(|group| group.waiting).sum(),
        })
    }
}
