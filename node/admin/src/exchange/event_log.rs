//! The `Events` service: webhooks, the audit log and tag history.

use roadstead_base::error::{RegistryError, status};
use roadstead_projects::{Operation, Resources};
use roadstead_proto::rpc::events::events_server::Events;
use roadstead_proto::rpc::events::{
    AuditPage, Endpoint, ListAuditEntriesRequest, ListDeliveriesRequest, ListEndpointsRequest,
    ListEndpointsResponse, ListTagHistoryRequest, RestoreTagRequest, RestoreTagResponse,
    SkipEventsRequest, SkipEventsResponse, TestEndpointRequest, TestEndpointResponse,
};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::Deliveries;
use roadstead_registry::audit;
use roadstead_registry::audit::{Filter, Page};
use roadstead_registry::manifests::image_deletion::ShortDigest;
use roadstead_webhooks::{Error, Notifier};
use tonic::{Request, Response, Status};

use crate::gateway::audit::arguments;
use crate::gateway::members;
use crate::{RpcResult, Tools, page_length, parse, parse_optional};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) resources: Resources,
    pub(crate) notifier: Notifier,
}

impl Service {
    /// Confines a project's member to the webhooks that it may read.
    async fn check_member(
        &self,
        member: Option<members::Member>,
        name: &str,
    ) -> Result<(), Status> {
        if let Some(member) = member {
            self.resources
                .get(&member.principal, Kind::Webhook, name)
                .await?;
        }
        Ok(())
    }

    /// Like [`Self::check_member`], for a call that sends or discards an event.
    async fn check_action(
        &self,
        member: Option<members::Member>,
        name: &str,
    ) -> Result<(), Status> {
        if member.is_some() {
            self.check_member(member, name).await?;
            self.notifier.require_in_project(name).map_err(failed)?;
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Events for Service {
    async fn list_endpoints(
        &self,
        _request: Request<ListEndpointsRequest>,
    ) -> RpcResult<ListEndpointsResponse> {
        let backlogs = self.notifier.backlogs().await.map_err(failed)?;
        let endpoints = backlogs.into_iter().map(|backlog| Endpoint {
            is_configured: self.notifier.is_configured(&backlog.endpoint),
            name: backlog.endpoint,
            backlog: backlog.length,
            oldest_age_ms: backlog.oldest_age_ms,
            dropped: backlog.cursor.dropped,
            last_error: backlog.cursor.error,
        });
        let endpoints = endpoints.collect();
        Ok(Response::new(ListEndpointsResponse { endpoints }))
    }

    async fn test_endpoint(
        &self,
        request: Request<TestEndpointRequest>,
    ) -> RpcResult<TestEndpointResponse> {
        let (member, name) = (members::member(&request), request.into_inner().name);
        arguments(format!("endpoint={name}"));
        self.check_action(member, &name).await?;
        let http_status = self.notifier.test(&name).await.map_err(failed)?.into();
        Ok(Response::new(TestEndpointResponse { http_status }))
    }

    async fn list_deliveries(
        &self,
        request: Request<ListDeliveriesRequest>,
    ) -> RpcResult<Deliveries> {
        let (member, name) = (members::member(&request), request.into_inner().name);
        self.check_member(member, &name).await?;
        let deliveries = self.notifier.deliveries(&name).await.map_err(failed)?;
        Ok(Response::new(Deliveries { deliveries }))
    }

    async fn skip_events(
        &self,
        request: Request<SkipEventsRequest>,
    ) -> RpcResult<SkipEventsResponse> {
        let member = members::member(&request);
        let SkipEventsRequest { name, all } = request.into_inner();
        let skipping = async {
            // The length of a long backlog can include the events of other projects.
            if all && member.is_some() {
                return Err(Status::permission_denied(
                    "skipping all events requires the operator role; delete the webhook and \
                     create it again instead",
                ));
            }
            let is_member = member.is_some();
            self.check_action(member, &name).await?;
            if is_member {
                self.resources.require_teams_webhook(&name)?;
            }
            self.notifier.skip(&name, all).await.map_err(failed)
        };
        let result = skipping.await;
        let mut text = format!("endpoint={name} all={all}");
        if let Ok((_, Some(event))) = &result {
            let (action, image) = (audit::action(event), [&*event.repository, &*event.tag]);
            let image = image.join(":");
            text += &format!(" event={action} image={}", image.trim_end_matches(':'));
        }
        arguments(text);
        let (skipped, _) = result?;
        Ok(Response::new(SkipEventsResponse { skipped }))
    }

    async fn list_audit_entries(
        &self,
        request: Request<ListAuditEntriesRequest>,
    ) -> RpcResult<AuditPage> {
        let (member, request) = (members::member(&request), request.into_inner());
        let mut filter = Filter {
            repository: parse_optional(&request.repository)?,
            user: parse_optional(&request.user)?,
            action: request.action.to_lowercase(),
            matches_wording: request.matches_wording,
            hides_layers: false,
            hides_scanner: false,
            unix_ms: request.since_unix_ms..request.until_unix_ms.unwrap_or(u64::MAX),
        };
        let (metadata, limit) = (&self.tools.metadata, page_length(request.limit));
        let found = if let Some(member) = member {
            let (principal, operation) = (&member.principal, Operation::ReadAudit);
            let (project, is_part) = self
                .resources
                .enclosing(principal, operation, &request.repository)
                .await?;
            filter.repository.take_if(|_| !is_part);
            let found = self
                .resources
                .audit(principal, &project, &filter, request.before, limit);
            found.await?
        } else {
            let found = audit::search(metadata, &filter, request.before, limit);
            found.await.map_err(status::of_metadata)?
        };
        let mut response = page(found);
        let begins = audit::begins_unix_ms(metadata).map_err(status::of_metadata)?;
        response.get_mut().begins_at_unix_ms = begins;
        Ok(response)
    }

    async fn list_tag_history(
        &self,
        request: Request<ListTagHistoryRequest>,
    ) -> RpcResult<AuditPage> {
        let (member, request) = (members::member(&request), request.into_inner());
        let (repository, tag) = (parse(&request.repository)?, parse(&request.tag)?);
        let (metadata, limit) = (&self.tools.metadata, page_length(request.limit));
        let found = audit::tag_history(metadata, &repository, &tag, request.before, limit);
        let mut found = found.await.map_err(status::of_metadata)?;
        if let Some(member) = member {
            members::require_visible(&member.principal, &repository)?;
            found.confine(&member.principal, repository.as_str());
        }
        Ok(page(found))
    }

    async fn restore_tag(
        &self,
        request: Request<RestoreTagRequest>,
    ) -> RpcResult<RestoreTagResponse> {
        let (member, request) = (members::member(&request), request.into_inner());
        let (repository, tag) = (parse(&request.repository)?, parse(&request.tag)?);
        arguments(format!("tag={repository}:{tag}"));
        if let Some(member) = member {
            member.require_restore(&repository)?;
        }
        let access = self.tools.write_access()?;
        let metadata = &self.tools.metadata;
        let digest = match parse_optional::<ShortDigest>(&request.digest)? {
            Some(digest) => digest.in_repository(metadata, &repository).await?,
            None => audit::previous_digest(metadata, &repository, &tag)
                .await
                .map_err(status::of_metadata)?
                .ok_or_else(|| {
                    Status::not_found(format!("{repository}:{tag} has no recorded earlier value"))
                })?,
        };
        // An explicit digest is not checked, because an index may have been pushed incomplete.
        if request.digest.is_empty() {
            let missing = audit::missing_child(metadata, &repository, &digest).await;
            if let Some(child) = missing.map_err(status::of_metadata)? {
                return Err(Status::not_found(format!(
                    "index {digest} lists the missing manifest {child:?}; \
                     to restore it anyway, specify the digest of the index"
                )));
            }
        }
        let restored = audit::restore_tag(access, metadata, &repository, &tag, &digest).await;
        restored.map_err(|error| match error {
            RegistryError::ManifestBlobsUnknown(blobs) => Status::not_found(format!(
                "manifest {digest} references damaged blobs: {}; push the image again to repair it",
                blobs.join(", ")
            )),
            error @ RegistryError::ManifestUnknown(_) => Status::not_found(format!(
                "{}; if it was deleted, run `roadstead trash restore {repository}@{digest}`",
                status::of(&error).message()
            )),
            error => status::of(&error),
        })?;
        Ok(Response::new(RestoreTagResponse { digest }))
    }
}

fn failed(error: Error) -> Status {
    match error {
        Error::Metadata(error) => status::of_metadata(error),
        Error::Unknown(_) => Status::not_found(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    }
}

fn page(page: Page) -> Response<AuditPage> {
    Response::new(AuditPage {
        entries: page.events.into_iter().map(audit::entry).collect(),
        next: page.next,
        ..AuditPage::default()
    })
}
