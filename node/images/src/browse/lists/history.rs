//! The history of a tag, without the client details that the audit log has.

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_proto::{RepositoryName, Tag};
use roadstead_registry::audit;
use serde::Serialize;
use utoipa::ToSchema;

use crate::browse::{Batch, Browser, Error, Parameters, present};

#[derive(Debug, Serialize, ToSchema)]
pub struct TagChange {
    pub at_unix_ms: u64,
    /// Null if the tag was deleted.
    pub digest: Option<String>,
    /// Null if the tag was created.
    pub previous_digest: Option<String>,
    /// Shown only to callers who can push to the repository.
    pub user: Option<String>,
}

impl Browser {
    #[boxed]
    pub async fn history(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        tag: &Tag,
        parameters: &Parameters<'_>,
    ) -> Result<Batch<TagChange>, Error> {
        self.repository(principal, name).await?;
        let (before, limit) = (parameters.sequence()?, parameters.limit()?);
        let mut page = audit::tag_history(&self.metadata, name, tag, before, limit).await?;
        page.confine(principal, name.as_str());
        let changes = page.events.into_iter().map(|event| TagChange {
            at_unix_ms: event.at_unix_ms,
            digest: present(event.digest),
            previous_digest: present(event.previous_digest),
            user: event.caller.and_then(|it| present(it.user)),
        });
        Ok(Batch {
            items: changes.collect(),
            next: page.next.map(|it| it.to_string()),
        })
    }
}
