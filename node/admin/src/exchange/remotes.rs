//! The `Remotes` service.

use roadstead_base::error::status;
use roadstead_cache::Cache;
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::replication::{TestRemoteRequest, TestStep, remotes_server};
use roadstead_replication::Replicator;
use roadstead_replication::remote_test::Remotes;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::RpcResult;
use crate::events::{Events, events};
use crate::gateway::audit;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) metadata: Metadata,
    pub(crate) cache: Option<Cache>,
    pub(crate) replicator: Replicator,
    pub(crate) stopped: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl remotes_server::Remotes for Service {
    type TestRemoteStream = Events<TestStep>;

    async fn test_remote(
        &self,
        request: Request<TestRemoteRequest>,
    ) -> RpcResult<Events<TestStep>> {
        let TestRemoteRequest { name, image } = request.into_inner();
        audit::arguments(format!("name={name:.256}"));
        let image = image.as_deref().map(str::parse).transpose();
        let image = image.map_err(Status::invalid_argument)?;
        // The resource may just have been applied through another node.
        let barrier = self.metadata.read(|_| Ok(())).await;
        barrier.map_err(status::of_metadata)?;
        let rules = self.replicator.rules("");
        let remotes = Remotes {
            upstreams: self.cache.iter().flat_map(Cache::upstreams).collect(),
            rules: rules.iter().map(|rule| rule.config.clone()).collect(),
        };
        let remotes = remotes.named(&name).map_err(Status::invalid_argument)?;
        Ok(Response::new(events(&self.stopped, |client| async move {
            let results = match remotes.test(image).await {
                Ok(steps) => steps.into_iter().map(Ok).collect(),
                Err(message) => vec![Err(Status::failed_precondition(message))],
            };
            for result in results {
                let _ = client.send(result).await;
            }
        })))
    }
}
