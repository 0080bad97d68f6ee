//! The `Descriptions` service.

use roadstead_projects::descriptions;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::descriptions_server::Descriptions;
use roadstead_proto::rpc::admin::{
    GetDescriptionRequest, RepositoryDescription, SetDescriptionRequest,
};
use roadstead_proto::rpc::state::Description;
use tonic::{Request, Response};

use crate::gateway::{audit, members};
use crate::{RpcResult, Tools, parse};

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Tools);

#[tonic::async_trait]
impl Descriptions for Service {
    async fn get_description(
        &self,
        request: Request<GetDescriptionRequest>,
    ) -> RpcResult<RepositoryDescription> {
        let name: RepositoryName = parse(&request.get_ref().repository)?;
        let found = descriptions::get(&self.0.metadata, &members::reader(&request), &name).await?;
        Ok(respond(found))
    }

    async fn set_description(
        &self,
        request: Request<SetDescriptionRequest>,
    ) -> RpcResult<RepositoryDescription> {
        let (principal, request) = (members::reader(&request), request.into_inner());
        let name: RepositoryName = parse(&request.repository)?;
        audit::arguments(format!("repository={name}"));
        let (access, metadata) = (self.0.write_access()?, &self.0.metadata);
        let (text, version) = (&request.text, request.expected_version);
        let stored = descriptions::set(access, metadata, &principal, &name, text, version).await?;
        Ok(respond(stored))
    }
}

fn respond(description: Description) -> Response<RepositoryDescription> {
    Response::new(RepositoryDescription {
        text: description.text,
        version: description.version,
        updated_at_unix_ms: description.updated_at_unix_ms,
    })
}
