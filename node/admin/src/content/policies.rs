//! The gRPC service for the policy document, usage and retention.

use roadstead_base::error::{RegistryError, status};
use roadstead_config::policy_document;
use roadstead_gate::Preview;
use roadstead_policy::retention::Pass;
use roadstead_policy::{Policies, blocks, changes, usage};
use roadstead_projects::{Operation, Resources, allows, check_primary, policy_warnings};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::{
    ApplyPolicyRequest, ApplyPolicyResponse, DeniedImage, ExpiredTags, GetPolicyRequest,
    ListDeniedImagesRequest, ListExpiredTagsRequest, ListUsageRequest, RetentionTotals,
    RunRetentionRequest, StoredPolicy, UsagePage, policies_server,
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::events::{EventSender, Events, events};
use crate::gateway::{audit, members};
use crate::{RpcResult, Tools, parse_optional};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) policies: Policies,
    pub(crate) resources: Resources,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl Service {
    async fn current(&self) -> Result<StoredPolicy, Status> {
        Ok(self.policies.current().await?)
    }
}

#[tonic::async_trait]
impl policies_server::Policies for Service {
    type ListDeniedImagesStream = Events<DeniedImage>;
    type ListExpiredTagsStream = Events<ExpiredTags>;
    type RunRetentionStream = Events<RetentionTotals>;

    async fn apply_policy(
        &self,
        request: Request<ApplyPolicyRequest>,
    ) -> RpcResult<ApplyPolicyResponse> {
        let ApplyPolicyRequest {
            policy,
            dry_run,
            revision,
        } = request.into_inner();
        let mut document = policy.ok_or_else(|| Status::invalid_argument("policy is missing"))?;
        policy_document::validate(&document).map_err(Status::invalid_argument)?;
        if let (Some(file), false) = (&self.policies.file, dry_run) {
            return Err(Status::failed_precondition(format!(
                "the policy is managed by policy.file; change {} or the Helm value `policy` instead",
                file.display()
            )));
        }
        let action = Action::SetPolicy(document.clone());
        let allowed = self.tools.metadata.require_level_of(&action).await;
        allowed.map_err(status::of_metadata)?;
        let _turn = self.policies.turn.lock().await;
        let stored = self.current().await?;
        if revision.is_some_and(|read| read != stored.revision) {
            return Err(Status::aborted(
                "the policy has changed meanwhile; try again",
            ));
        }
        let exceeded = self
            .tools
            .metadata
            .read_local(|view| usage::exceeded(view, &document.quotas));
        let current = stored.policy.unwrap_or_default();
        let kept = blocks::keep(&current, &mut document);
        if dry_run && self.policies.file.is_none() {
            let command = Action::SetPolicy(document.clone());
            check_primary(&self.tools.metadata, &command)?;
        }
        let changes = changes::describe(&current, &document);
        let warnings = policy_warnings(&self.tools.metadata, &document);
        let mut response = ApplyPolicyResponse {
            revision: stored.revision,
            is_changed: current != document,
            exceeded: exceeded.map_err(status::of_metadata)?,
            warnings: warnings.map_err(status::of_metadata)?,
        };
        response.warnings.extend(kept);
        let lost = changes::lost_exceptions(&current, &document, roadstead_cluster::unix_ms());
        response.warnings.extend(lost);
        if response.is_changed && !dry_run {
            response.revision = self.policies.replace(document).await?;
        }
        audit::arguments(format!(
            "revision={} dry_run={dry_run}{changes}",
            response.revision
        ));
        Ok(Response::new(response))
    }

    async fn get_policy(&self, _: Request<GetPolicyRequest>) -> RpcResult<StoredPolicy> {
        self.current().await.map(Response::new)
    }

    async fn list_denied_images(
        &self,
        request: Request<ListDeniedImagesRequest>,
    ) -> RpcResult<Events<DeniedImage>> {
        let member = members::member(&request);
        let ListDeniedImagesRequest { policy, project } = request.into_inner();
        if let Some(member) = member {
            let principal = &member.principal;
            self.resources.check_preview(principal, &project).await?;
            if policy.is_none() {
                return Err(Status::invalid_argument("policy is missing"));
            }
        }
        if let Some(document) = &policy {
            policy_document::validate(document).map_err(Status::invalid_argument)?;
        }
        let document = policy.or(self.current().await?.policy).unwrap_or_default();
        let registry = self.policies.registry.clone();
        let registry =
            registry.ok_or_else(|| Status::unimplemented("this node serves no images"))?;
        let preview = Preview::new(registry, &document, &project)?;
        Ok(Response::new(events(&self.stopped, |client| async move {
            if let Err(error) = send_denied(preview, &client).await {
                let _ = client.send(Err(status::of(&error))).await;
            }
        })))
    }

    async fn list_usage(&self, request: Request<ListUsageRequest>) -> RpcResult<UsagePage> {
        let (member, request) = (members::member(&request), request.into_inner());
        if let Some(member) = member {
            let page = self
                .resources
                .usage(&member.principal, &request.prefix, &request.last);
            return Ok(Response::new(page.await?));
        }
        let prefix = request.prefix.trim_end_matches('/');
        if !prefix.is_empty() {
            policy_document::validate_prefix(prefix).map_err(Status::invalid_argument)?;
        }
        let page = self
            .tools
            .metadata
            .read(|view| usage::page(view, prefix, &request.last));
        page.await.map(Response::new).map_err(status::of_metadata)
    }

    async fn list_expired_tags(
        &self,
        request: Request<ListExpiredTagsRequest>,
    ) -> RpcResult<Events<ExpiredTags>> {
        let member = members::member(&request);
        let ListExpiredTagsRequest {
            repository,
            policy,
            mut projects,
            lists_kept,
        } = request.into_inner();
        let filter = parse_optional::<RepositoryGlob>(&repository)?;
        for document in policy.iter().chain(projects.values()) {
            policy_document::validate(document).map_err(Status::invalid_argument)?;
        }
        let own = projects.remove(&repository);
        let mut pass = if let Some(member) = member {
            let (principal, operation) = (&member.principal, Operation::PreviewRetention);
            let (project, is_part) = self
                .resources
                .enclosing(principal, operation, &repository)
                .await?;
            projects.retain(|name, _| allows(principal, operation, Some(name)));
            self.resources
                .retention_pass(
                    principal,
                    &project,
                    own.or(policy),
                    filter.filter(|_| is_part),
                )
                .await?
        } else {
            let document = policy.or(self.current().await?.policy).unwrap_or_default();
            let snapshot = self
                .tools
                .metadata
                .resources()
                .map_err(status::of_metadata)?;
            if own.is_some() || snapshot.project(&repository).is_some() {
                Pass::new(self.policies.clone(), document, None).within(&repository, own)
            } else {
                Pass::new(self.policies.clone(), document, filter)
            }
        };
        pass.replacements.extend(projects);
        pass.lists_kept = lists_kept;
        Ok(Response::new(events(&self.stopped, |client| async move {
            if let Err(error) = preview(pass, &client).await {
                let _ = client.send(Err(status::of(&error))).await;
            }
        })))
    }

    async fn run_retention(
        &self,
        _: Request<RunRetentionRequest>,
    ) -> RpcResult<Events<RetentionTotals>> {
        let access = self.tools.write_access()?;
        let policies = self.policies.clone();
        Ok(Response::new(events(
            &self.stopped,
            |client: EventSender<RetentionTotals>| async move {
                let totals = tokio::select! {
                    totals = policies.run_retention(access, |totals| drop(client.try_send(Ok(totals)))) => totals,
                    () = client.closed() => return,
                };
                let _ = client.send(totals.map_err(Status::from)).await;
            },
        )))
    }
}

/// Streams the denied images until the pass ends or the client disconnects.
async fn send_denied(
    mut preview: Preview,
    client: &EventSender<DeniedImage>,
) -> Result<(), RegistryError> {
    while !client.is_closed()
        && let Some(images) = preview.next().await?
    {
        for image in images {
            let _ = client.send(Ok(image)).await;
        }
    }
    Ok(())
}

/// Streams the expired tags until the pass ends or the client disconnects.
async fn preview(mut pass: Pass, client: &EventSender<ExpiredTags>) -> Result<(), RegistryError> {
    while let Some(messages) = pass.preview().await? {
        for message in messages {
            if client.send(Ok(message)).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}
