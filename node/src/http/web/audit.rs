//! The audit log, as pages and the JSON API search it.

use roadstead_proto::RepositoryGlob;

use super::console::AuditEntry;
use super::{Web, WebError};
use crate::auth::Principal;
use crate::content::audit::{self, Filter, Page};
use crate::http::limits::AUDIT_WINDOWS_MAX;
use crate::http::request::Query;
use crate::manage::browse::{Batch, Parameters, present};
use crate::manage::resources::{Operation, require};

/// Reads the parameters `repository`, `user` and `action`.
pub(in crate::http) fn filter(query: &Query, hides_layers: bool) -> Result<Filter, WebError> {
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
    pub(in crate::http) async fn audit(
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
    pub(in crate::http) async fn audit_page(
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
