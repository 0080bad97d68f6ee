//! The `InUse` service. It works in read-only mode, where a report restores nothing.

use roadstead_proto::rpc::admin::in_use_server::InUse;
use roadstead_proto::rpc::admin::{
    BindSourceRequest, ForgetSourceRequest, ForgetSourceResponse, ListImagesInUseRequest,
    ListImagesInUseResponse, ListSourcesRequest, ListSourcesResponse, ReportInUseRequest,
    ReportInUseResponse, Source,
};
use roadstead_registry::in_use;
use roadstead_registry::in_use::Report;
use tonic::{Request, Response};

use crate::gateway::audit;
use crate::{RpcResult, Tools};

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Tools);

#[tonic::async_trait]
impl InUse for Service {
    async fn bind_source(&self, request: Request<BindSourceRequest>) -> RpcResult<Source> {
        let request = request.into_inner();
        let BindSourceRequest {
            name,
            identity,
            repositories,
            ..
        } = &request;
        audit::arguments(format!(
            "name={name} identity={identity} repositories={}",
            repositories.join(",")
        ));
        Ok(Response::new(
            in_use::bind(&self.0.metadata, request).await?,
        ))
    }

    async fn report_in_use(
        &self,
        request: Request<ReportInUseRequest>,
    ) -> RpcResult<ReportInUseResponse> {
        let request = request.into_inner();
        let source = request.source.clone();
        audit::arguments(format!(
            "source={source} references={}",
            request.references.len()
        ));
        let (metadata, report) = (&self.0.metadata, Report::new(request)?);
        if in_use::find(metadata, &source).await?.is_none() {
            let everywhere = BindSourceRequest {
                name: source.clone(),
                repositories: vec!["**".to_owned()],
                ..BindSourceRequest::default()
            };
            in_use::bind(metadata, everywhere).await?;
        }
        Ok(Response::new(
            report
                .submit(metadata, &source, self.0.write_access().ok())
                .await?,
        ))
    }

    async fn list_sources(&self, _: Request<ListSourcesRequest>) -> RpcResult<ListSourcesResponse> {
        let sources = in_use::list(&self.0.metadata).await?;
        Ok(Response::new(ListSourcesResponse { sources }))
    }

    async fn list_images_in_use(
        &self,
        request: Request<ListImagesInUseRequest>,
    ) -> RpcResult<ListImagesInUseResponse> {
        let images = in_use::images(&self.0.metadata, request.into_inner().source).await?;
        Ok(Response::new(ListImagesInUseResponse { images }))
    }

    async fn forget_source(
        &self,
        request: Request<ForgetSourceRequest>,
    ) -> RpcResult<ForgetSourceResponse> {
        let name = &request.get_ref().name;
        audit::arguments(format!("name={name}"));
        in_use::forget(&self.0.metadata, name).await?;
        Ok(Response::new(ForgetSourceResponse {}))
    }
}
