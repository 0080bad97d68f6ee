//! What owners and operators do with a webhook, in pages and in the JSON API.

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_config::Role;
use roadstead_http::Shared;
use roadstead_images::browse::present;
use roadstead_proto::rpc::events::SkipEventsRequest;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::AdminCall;
use roadstead_webhooks::{Notifier, Rejection};
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Web, WebError};

/// The latest attempt to send an event. Fields that do not apply to the action are empty.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Delivery {
    pub(crate) at_unix_ms: u64,
    pub(crate) action: String,
    pub(crate) repository: String,
    pub(crate) tag: String,
    pub(crate) digest: String,
    /// The HTTP status; null if there was no response.
    pub(crate) status: Option<u32>,
    /// Null if the endpoint accepted the event. It ends with the start of the endpoint's answer.
    pub(crate) error: Option<String>,
    pub(crate) duration_ms: u64,
    pub(crate) attempts: u32,
}

/// One webhook, for an operator or an owner of its project.
pub(crate) struct Hook<'a> {
    notifier: &'a Notifier,
    web: &'a Web,
    name: &'a str,
    is_operator: bool,
}

impl<'a> Hook<'a> {
    pub(crate) async fn open(
        shared: &'a Shared,
        web: &'a Web,
        principal: &Principal,
        name: &'a str,
    ) -> Result<Self, WebError> {
        // An operator needs no right to read the webhook's keys.
        let is_operator = principal.role() >= Some(Role::Operator);
        let admin = Principal::trusted(Role::Admin);
        let reader = if is_operator { &admin } else { principal };
        web.resources.get(reader, Kind::Webhook, name).await?;
        let notifier = shared.events.as_ref().map(|it| &it.notifier);
        Ok(Self {
            notifier: notifier
                .ok_or_else(|| RegistryError::internal("this node sends no events"))?,
            web,
            name,
            is_operator,
        })
    }

    /// Returns the last deliveries, newest first.
    pub(crate) async fn deliveries(&self) -> Result<Vec<Delivery>, WebError> {
        let rows = match self.notifier.deliveries(self.name).await {
            // A disabled webhook has no history.
            Err(roadstead_webhooks::Error::Unknown(_)) => Vec::new(),
            rows => rows.map_err(failed)?,
        };
        let deliveries = rows.into_iter().map(|row| Delivery {
            at_unix_ms: row.at_unix_ms,
            action: row.action,
            repository: row.repository,
            tag: row.tag,
            digest: row.digest,
            status: present(row.status),
            error: present(row.error),
            duration_ms: row.duration_ms,
            attempts: row.attempts,
        });
        Ok(deliveries.collect())
    }

    /// Returns the failure that later events wait behind.
    pub(crate) fn rejection(&self) -> Result<Option<Rejection>, WebError> {
        match self.require_active() {
            Ok(()) => self.notifier.rejection(self.name).map_err(failed),
            Err(_) => Ok(None),
        }
    }

    /// Sends a test event, and returns the status with which the endpoint accepted it.
    pub(crate) async fn test(&self) -> Result<u16, WebError> {
        self.require_active()?;
        self.notifier.test(self.name).await.map_err(failed)
    }

    /// Like [`Self::test`], with an audit entry by which a repeated form knows of the test.
    pub(crate) async fn test_and_record(&self) -> Result<(), WebError> {
        self.test().await?;
        let call = AdminCall {
            method: "TestEndpoint".to_owned(),
            arguments: format!("endpoint={}", self.name),
            error: String::new(),
        };
        Box::pin(self.web.metadata.propose(Action::RecordAdminCall(call))).await?;
        Ok(())
    }

    /// Discards the event whose delivery has failed, and returns whether there was one. A repeated
    /// request therefore discards no event that was never sent.
    pub(crate) async fn skip(&self) -> Result<bool, WebError> {
        self.require_active()?;
        if !self.is_operator {
            self.web.resources.require_teams_webhook(self.name)?;
        }
        self.web.metadata.read(|_| Ok(())).await?;
        if self.rejection()?.is_none() {
            return Ok(false);
        }
        // The admin API records the call in the audit log.
        let mut client = EventsClient::new(self.web.admin.for_role(Role::Operator));
        let request = SkipEventsRequest {
            name: self.name.to_owned(),
            all: false,
        };
        Ok(client.skip_events(request).await?.into_inner().skipped > 0)
    }

    /// Like [`Self::skip`], but only for the rejection that a form showed. A repeated submission
    /// therefore discards no other event.
    pub(crate) async fn skip_shown(&self, position: &str) -> Result<(), WebError> {
        let rejection = self.rejection()?;
        if rejection.is_none_or(|it| it.position.to_string() != position) {
            return Err(WebError::Stale(
                "that event was already delivered or skipped".to_owned(),
            ));
        }
        self.skip().await.map(drop)
    }

    fn require_active(&self) -> Result<(), WebError> {
        if self.is_operator {
            return Ok(());
        }
        self.notifier.require_in_project(self.name).map_err(failed)
    }
}

fn failed(error: roadstead_webhooks::Error) -> WebError {
    match error {
        roadstead_webhooks::Error::Metadata(error) => error.into(),
        error => WebError::Conflict(error.to_string()),
    }
}
