//! The event log's consumers: webhooks, replication and the audit log.

use roadstead_images::browse::present;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{self, ListEndpointsRequest};
use serde::Serialize;
use utoipa::ToSchema;

use super::{Console, WebError};

/// A webhook endpoint or a replication rule.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Queue {
    pub(crate) name: String,
    /// The direction and URL of a replication rule.
    pub(crate) remote: Option<String>,
    pub(crate) is_configured: bool,
    /// Events that have not been processed.
    pub(crate) backlog: u64,
    pub(crate) lag_ms: u64,
    /// Webhook events that were lost because the log was full.
    pub(crate) dropped: u64,
    pub(crate) error: Option<String>,
}

/// Fields that do not apply to the action are empty.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuditEntry {
    pub(crate) at_unix_ms: u64,
    pub(crate) action: String,
    pub(crate) repository: String,
    pub(crate) tag: String,
    pub(crate) digest: String,
    pub(crate) detail: String,
    pub(crate) error: String,
    pub(crate) user: String,
    /// How the user authenticated, such as `password` or `token:ID`.
    pub(crate) credential: String,
    pub(crate) address: String,
    pub(crate) user_agent: String,
}

impl From<events::AuditEntry> for AuditEntry {
    fn from(entry: events::AuditEntry) -> Self {
        Self {
            at_unix_ms: entry.at_unix_ms,
            action: entry.action,
            repository: entry.repository,
            tag: entry.tag,
            digest: entry.digest,
            detail: entry.detail,
            error: entry.error,
            user: entry.user,
            credential: entry.credential,
            address: entry.address,
            user_agent: entry.user_agent,
        }
    }
}

impl Console<'_> {
    pub(crate) async fn webhooks(&self) -> Result<Vec<Queue>, WebError> {
        let mut client = EventsClient::new(self.admin.clone());
        let response = client
            .list_endpoints(ListEndpointsRequest {})
            .await?
            .into_inner();
        let queues = response.endpoints.into_iter().map(|endpoint| Queue {
            name: endpoint.name,
            remote: None,
            is_configured: endpoint.is_configured,
            backlog: endpoint.backlog,
            lag_ms: endpoint.oldest_age_ms,
            dropped: endpoint.dropped,
            error: present(endpoint.last_error),
        });
        Ok(queues.collect())
    }

    pub(crate) async fn replication(&self) -> Result<Vec<Queue>, WebError> {
        let Some(replicator) = &self.shared.replicator else {
            return Ok(Vec::new());
        };
        let queues = replicator.status().await?.into_iter().map(|rule| Queue {
            name: rule.name,
            remote: Some(format!("{} {}", rule.direction, rule.url)),
            is_configured: rule.is_configured,
            backlog: rule.backlog,
            lag_ms: rule.lag_ms,
            dropped: 0,
            error: present(rule.last_error),
        });
        Ok(queues.collect())
    }
}
