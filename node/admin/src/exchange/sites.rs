//! The `Sites` service.

use roadstead_proto::rpc::sites::{
    GetSiteStatusRequest, PairSiteRequest, PairSiteResponse, PromoteSiteRequest,
    PromoteSiteResponse, SiteStatus, UnpairSiteRequest, UnpairSiteResponse, sites_server,
};
use roadstead_sites::Sites;
use tonic::{Request, Response};

use crate::RpcResult;
use crate::gateway::audit;
use crate::gateway::members::principal;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) sites: Sites,
    pub(crate) registry_url: String,
}

#[tonic::async_trait]
impl sites_server::Sites for Service {
    async fn get_site_status(&self, _: Request<GetSiteStatusRequest>) -> RpcResult<SiteStatus> {
        Ok(Response::new(SiteStatus {
            registry_url: self.registry_url.clone(),
            ..self.sites.status().await?
        }))
    }

    async fn pair_site(&self, request: Request<PairSiteRequest>) -> RpcResult<PairSiteResponse> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        audit::arguments(format!(
            "name={:.128} with={:.128} primary={} term={} dry_run={}",
            request.name, request.other_name, request.is_primary, request.term, request.dry_run
        ));
        Ok(Response::new(self.sites.join(&principal, request).await?))
    }

    async fn promote_site(
        &self,
        request: Request<PromoteSiteRequest>,
    ) -> RpcResult<PromoteSiteResponse> {
        let request = request.into_inner();
        let arguments = format!("force={}", request.force);
        audit::arguments(arguments.clone());
        let response = self.sites.promote(request).await?;
        audit::arguments(match response.term {
            0 => format!("{arguments} promoted=false"),
            term => format!("{arguments} term={term}"),
        });
        Ok(Response::new(response))
    }

    async fn unpair_site(&self, _: Request<UnpairSiteRequest>) -> RpcResult<UnpairSiteResponse> {
        Ok(Response::new(self.sites.leave().await?))
    }
}
