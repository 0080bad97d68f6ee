//! The audit log, as pages and the JSON API search it.

use roadstead_auth::Principal;
use roadstead_http::request::Query;
use roadstead_images::browse::{Batch, Parameters, present};
use roadstead_projects::{Operation, require};
use roadstead_proto::RepositoryGlob;
use roadstead_registry::audit;
use roadstead_registry::audit::{Filter, Page};

use crate::console::AuditEntry;
use crate::limits::AUDIT_WINDOWS_MAX;
use crate::{Web, WebError};

/// Reads the parameters `repository`, `user` and `action`.
pub(crate) fn filter(query: &Query, hides_layers: bool) -> Result<Filter, WebError> {
    let action = query.text("action").to_lowercase();
    let repository = present(query.text("repository")).map(str::parse::<RepositoryGlob>);
    Ok(Filter {
        repository: repository
            .transpose()
            .map_err(|error| WebError::BadRequest(error.to_string()))?,
        user: present(query.text("user").to_owned()),
        unix_ms: 0..u64::MAX,
        hides_layers: hides_layers && !action.starts_with("blob"),
        hides_scanner: false,
        matches_wording: false,
        action,
    })
}

impl Web {
    /// Searches the log of a project, or that of the registry.
    pub(crate) async fn audit(
        &self,
        principal: &Principal,
        project: Option<&str>,
        filter: &Filter,
        paging: &Parameters<'_>,
    ) -> Result<Batch<AuditEntry>, WebError> {
        let (before, limit) = (paging.sequence()?, paging.limit()?);
        let page = self.audit_page(principal, project, filter, before, limit);
        let page = page.await?;
        let entries = page.events.into_iter().map(audit::entry);
        Ok(Batch {
            items: entries.map(AuditEntry::from).collect(),
            next: page.next.map(|sequence| sequence.to_string()),
        })
    }

    /// Like [`Self::audit`], with the events themselves.
    pub(crate) async fn audit_page(
        &self,
        principal: &Principal,
        project: Option<&str>,
        filter: &Filter,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page, WebError> {
        if let Some(project) = project {
            let resources = &self.resources;
            let page = resources.audit(principal, project, filter, before, limit);
            return Ok(page.await?);
        }
        require(principal, Operation::ReadAudit, None)?;
        self.search_log(filter, before, limit).await
    }

    async fn search_log(
        &self,
        filter: &Filter,
        mut next: Option<u64>,
        limit: usize,
    ) -> Result<Page, WebError> {
        let mut events = Vec::new();
        for _ in 0..AUDIT_WINDOWS_MAX {
            let page = audit::search(&self.metadata, filter, next, limit - events.len()).await?;
            events.extend(page.events);
            next = page.next;
            if next.is_none() || events.len() >= limit {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(Page { events, next })
    }
}
