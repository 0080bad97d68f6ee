//! The `Resources` service. The use cases decide what each caller may do.

use std::sync::Arc;

use roadstead_base::format::time;
use roadstead_cluster::resources::kind_name;
use roadstead_images::browse::Browser;
use roadstead_projects::Resources;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    AccessList, AccountsExport, ApplyAccountsRequest, ApplyResourcesRequest, DeleteResourceRequest,
    Entry, ExplainProjectAccessRequest, ExportAccountsRequest, GetResourceRequest, Kind,
    ListAccessRequest, ListResourcesRequest, ProjectAccess, ResourcePage, ResourceResults,
    resources_server,
};
use tonic::{Request, Response};

use crate::RpcResult;
use crate::gateway::audit;
use crate::gateway::members::principal;

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Resources, pub(crate) Option<Arc<Browser>>);

#[tonic::async_trait]
impl resources_server::Resources for Service {
    async fn apply_resources(
        &self,
        request: Request<ApplyResourcesRequest>,
    ) -> RpcResult<ResourceResults> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let mut arguments = format!(
            "documents={} dry_run={} prune={}",
            request.documents.len(),
            request.dry_run,
            request.prune || !request.prune_kinds.is_empty()
        );
        if !request.as_team.is_empty() {
            arguments += &format!(" as_team={:.256}", request.as_team.join(","));
        }
        audit::arguments(arguments);
        Ok(Response::new(self.0.apply(&principal, request).await?))
    }

    async fn export_accounts(
        &self,
        request: Request<ExportAccountsRequest>,
    ) -> RpcResult<AccountsExport> {
        let principal = principal(&request)?;
        Ok(Response::new(self.0.export_accounts(&principal).await?))
    }

    async fn apply_accounts(
        &self,
        request: Request<ApplyAccountsRequest>,
    ) -> RpcResult<ResourceResults> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let mut arguments = format!(
            "dry_run={} keep={:.256}",
            request.dry_run,
            request.keep.join(",")
        );
        if let Some(export) = &request.export {
            let exported = time(export.exported_at_unix_ms);
            arguments += &format!(" origin={:.64} exported={exported}", export.origin);
        }
        let applied = self.0.apply_accounts(&principal, request).await;
        // Resources have entries of their own.
        for result in applied.iter().flat_map(|it| &it.results) {
            match (result.kind(), result.effect()) {
                (_, Effect::Unchanged) => {}
                (_, effect) if result.is_binding => {
                    arguments +=
                        &format!(" {}={}", effect.as_str_name().to_lowercase(), result.name);
                }
                (Kind::Unspecified, _) => arguments += &format!(" {}", result.summary),
                _ => {}
            }
        }
        audit::arguments(arguments);
        Ok(Response::new(applied?))
    }

    async fn list_resources(
        &self,
        request: Request<ListResourcesRequest>,
    ) -> RpcResult<ResourcePage> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        Ok(Response::new(self.0.list(&principal, &request).await?))
    }

    async fn get_resource(&self, request: Request<GetResourceRequest>) -> RpcResult<Entry> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let entry = self.0.get(&principal, request.kind(), &request.name);
        Ok(Response::new(entry.await?))
    }

    async fn delete_resource(
        &self,
        request: Request<DeleteResourceRequest>,
    ) -> RpcResult<ResourceResults> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let (kind, name, dry_run) = (kind_name(request.kind()), &request.name, request.dry_run);
        audit::arguments(format!("kind={kind} name={name:.256} dry_run={dry_run}"));
        Ok(Response::new(self.0.delete(&principal, request).await?))
    }

    async fn explain_project_access(
        &self,
        request: Request<ExplainProjectAccessRequest>,
    ) -> RpcResult<ProjectAccess> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let mut access = self.0.explain(&principal, &request).await?.access;
        // Without `with_rules`, the caller's own rules may still allow the account.
        let may_be_allowed = access.is_allowed || !request.with_rules;
        if let Some(browser) = &self.1
            && may_be_allowed
            && !request.reference.is_empty()
        {
            let prospect = Box::pin(browser.prospect(&request)).await;
            access.image = Some(prospect.map_err(crate::content::browse::failed)?.summary());
        }
        Ok(Response::new(access))
    }

    async fn list_access(&self, request: Request<ListAccessRequest>) -> RpcResult<AccessList> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        Ok(Response::new(self.0.holders(&principal, &request).await?))
    }
}
