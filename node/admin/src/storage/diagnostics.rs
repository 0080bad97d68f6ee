//! The `Diagnostics` service: the scrub's progress and the damaged blobs.

use roadstead_base::error::status;
use roadstead_base::integrity::ownership;
use roadstead_maintenance::verify::damaged::survey;
use roadstead_maintenance::verify::scrub::Scrub;
use roadstead_proto::rpc::admin::diagnostics_server::Diagnostics;
use roadstead_proto::rpc::admin::{GetDiagnosticsRequest, GetDiagnosticsResponse};
use tonic::{Request, Response};

use crate::{RpcResult, Tools};

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Tools, pub(crate) Scrub);

#[tonic::async_trait]
impl Diagnostics for Service {
    async fn get_diagnostics(
        &self,
        request: Request<GetDiagnosticsRequest>,
    ) -> RpcResult<GetDiagnosticsResponse> {
        let Self(tools, scrub) = self;
        let survey = survey(&tools.metadata).await;
        let survey = survey.map_err(status::of_metadata)?;
        let suspension = ownership::check(&tools.metadata).await.err();
        let with_metrics = request.get_ref().with_metrics;
        let metrics = with_metrics.then(|| tools.metrics.encode());
        Ok(Response::new(GetDiagnosticsResponse {
            scrub: Some(scrub.status()),
            damaged_in_images: survey.in_images,
            damaged_in_trash: survey.in_trash,
            damaged: survey.summaries(),
            suspension: suspension.map(|it| it.to_string()).unwrap_or_default(),
            metrics: metrics.unwrap_or_default(),
        }))
    }
}
