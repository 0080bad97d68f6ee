//! The `Space` service: pending garbage and forced collection.

use roadstead_base::error::status;
use roadstead_maintenance::space;
use roadstead_proto::rpc::admin::space_server::Space;
use roadstead_proto::rpc::admin::{
    CollectionProgress, FreeSpaceRequest, GetPendingGarbageRequest, PendingGarbage,
};
use tokio::sync::watch;
use tonic::{Request, Response};

use super::collection;
use crate::events::{Events, events};
use crate::gateway::audit;
use crate::{RpcResult, Tools};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) stopped: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Space for Service {
    type FreeSpaceStream = Events<CollectionProgress>;

    async fn get_pending_garbage(
        &self,
        request: Request<GetPendingGarbageRequest>,
    ) -> RpcResult<PendingGarbage> {
        let store = self.tools.verifier.tools.store.as_ref();
        let pending =
            space::measure(&self.tools.metadata, store, request.get_ref().with_rest).await;
        pending.map(Response::new).map_err(status::of_metadata)
    }

    async fn free_space(
        &self,
        request: Request<FreeSpaceRequest>,
    ) -> RpcResult<Self::FreeSpaceStream> {
        let request = request.into_inner();
        let FreeSpaceRequest {
            older_than_ms,
            dry_run,
            delete_untagged,
            ..
        } = request;
        audit::arguments(format!(
            "older_than_ms={older_than_ms} dry_run={dry_run} delete_untagged={delete_untagged}"
        ));
        if delete_untagged && !dry_run {
            // An imported manifest is untagged until its tag or subject follows.
            super::migration::check_no_unfinished_import(&self.tools).await?;
        }
        let (running, guard) = self.tools.collector.force(request)?;
        let keeps_versions = self.tools.verifier.tools.store.keeps_versions();
        Ok(Response::new(events(
            &self.stopped,
            move |sender| async move {
                collection::stream_progress(running, keeps_versions, sender).await;
                drop(guard);
            },
        )))
    }
}
