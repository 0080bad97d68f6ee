//! The `Administration` service, which dispatches each call to the module for its topic.

use roadstead_proto::rpc::admin::administration_server::Administration as Rpc;
use roadstead_proto::rpc::admin::{
    AddNodeRequest, AddNodeResponse, BackupRequest, CancelUploadRequest, CancelUploadResponse,
    ClusterStatus, CollectionProgress, CollectionStatus, DeleteRepositoryRequest, DeletionProgress,
    DownloadBackupRequest, DrainNodeRequest, DrainNodeResponse, ExplainDigestRequest, Explanation,
    GetClusterStatusRequest, GetCollectionStatusRequest, HashStateRequest, ListRepositoriesRequest,
    ListUploadsRequest, PauseCollectionRequest, PauseCollectionResponse, PromoteNodeRequest,
    PromoteNodeResponse, RaiseFeatureLevelRequest, RaiseFeatureLevelResponse, RemoveNodeRequest,
    RemoveNodeResponse, RepositoryPage, ResumeCollectionRequest, ResumeCollectionResponse,
    RunCollectionRequest, SetLogLevelRequest, SetLogLevelResponse, StateHash, TakeSnapshotRequest,
    TakeSnapshotResponse, TransferLeadershipRequest, TransferLeadershipResponse, UploadPage,
    VerifyEvent, VerifyRequest,
};
use roadstead_proto::rpc::peer::change_request::Change;
use tonic::{Request, Response};

use crate::cluster::backup;
use crate::content::repositories;
use crate::events::Events;
use crate::gateway::{audit, forward};
use crate::storage::{collection, uploads, verify};
use crate::{RpcResult, Service, cluster};

#[tonic::async_trait]
impl Rpc for Service {
    type RunCollectionStream = Events<CollectionProgress>;
    type DeleteRepositoryStream = Events<DeletionProgress>;
    type VerifyStream = Events<VerifyEvent>;
    type BackupStream = backup::Pieces;
    type DownloadBackupStream = backup::File;

    async fn get_collection_status(
        &self,
        request: Request<GetCollectionStatusRequest>,
    ) -> RpcResult<CollectionStatus> {
        let mut status = collection::status(&self.tools).await?;
        if !status.is_leader && request.extensions().get::<forward::Via>().is_none() {
            status.leader = collection::leader_status(&self.tools).await.map(Box::new);
        }
        Ok(Response::new(status))
    }

    async fn run_collection(
        &self,
        request: Request<RunCollectionRequest>,
    ) -> RpcResult<Self::RunCollectionStream> {
        let RunCollectionRequest { dry_run, sweep } = request.get_ref();
        audit::arguments(format!("dry_run={dry_run} sweep={sweep}"));
        let events = collection::run(&self.tools, &self.stopped, request.get_ref());
        Ok(Response::new(events))
    }

    async fn pause_collection(
        &self,
        _request: Request<PauseCollectionRequest>,
    ) -> RpcResult<PauseCollectionResponse> {
        collection::set_paused(&self.tools, true).await?;
        Ok(Response::new(PauseCollectionResponse {}))
    }

    async fn resume_collection(
        &self,
        _request: Request<ResumeCollectionRequest>,
    ) -> RpcResult<ResumeCollectionResponse> {
        collection::set_paused(&self.tools, false).await?;
        Ok(Response::new(ResumeCollectionResponse {}))
    }

    async fn explain_digest(
        &self,
        request: Request<ExplainDigestRequest>,
    ) -> RpcResult<Explanation> {
        let explained = collection::explain(&self.tools, &request.get_ref().digest);
        explained.await.map(Response::new)
    }

    async fn list_repositories(
        &self,
        request: Request<ListRepositoriesRequest>,
    ) -> RpcResult<RepositoryPage> {
        let reader = crate::gateway::members::reader(&request);
        let page = repositories::list(&self.tools, &reader, request.get_ref());
        page.await.map(Response::new)
    }

    async fn delete_repository(
        &self,
        request: Request<DeleteRepositoryRequest>,
    ) -> RpcResult<Self::DeleteRepositoryStream> {
        let DeleteRepositoryRequest { repository, purge } = request.get_ref();
        let purge = if *purge { " purge=true" } else { "" };
        audit::arguments(format!("repository={repository}{purge}"));
        let events = repositories::delete(&self.tools, &self.stopped, &request);
        events.await.map(Response::new)
    }

    async fn list_uploads(&self, request: Request<ListUploadsRequest>) -> RpcResult<UploadPage> {
        let page = uploads::list(&self.tools, request.get_ref());
        page.await.map(Response::new)
    }

    async fn cancel_upload(
        &self,
        request: Request<CancelUploadRequest>,
    ) -> RpcResult<CancelUploadResponse> {
        audit::arguments(format!("id={}", request.get_ref().id));
        uploads::cancel(&self.tools, &request.get_ref().id).await?;
        Ok(Response::new(CancelUploadResponse {}))
    }

    async fn verify(&self, request: Request<VerifyRequest>) -> RpcResult<Self::VerifyStream> {
        let events = verify::verify(&self.tools, &self.stopped, request.get_ref());
        Ok(Response::new(events))
    }

    async fn get_cluster_status(
        &self,
        _request: Request<GetClusterStatusRequest>,
    ) -> RpcResult<ClusterStatus> {
        cluster::show(&self.tools).await.map(Response::new)
    }

    async fn add_node(&self, request: Request<AddNodeRequest>) -> RpcResult<AddNodeResponse> {
        audit::arguments(format!("address={}", request.get_ref().address));
        let added = cluster::add(&self.tools, &request.get_ref().address);
        added.await.map(Response::new)
    }

    async fn promote_node(
        &self,
        request: Request<PromoteNodeRequest>,
    ) -> RpcResult<PromoteNodeResponse> {
        audit::arguments(format!("node={}", request.get_ref().node));
        cluster::change(&self.tools, Change::Promote(request.get_ref().node)).await?;
        Ok(Response::new(PromoteNodeResponse {}))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> RpcResult<RemoveNodeResponse> {
        audit::arguments(format!("node={}", request.get_ref().node));
        crate::cluster::removal::remove(&self.tools, request.get_ref().node).await?;
        Ok(Response::new(RemoveNodeResponse {}))
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> RpcResult<TransferLeadershipResponse> {
        audit::arguments(format!("node={}", request.get_ref().node));
        let transferred = cluster::transfer(&self.tools, request.get_ref().node);
        transferred.await.map(Response::new)
    }

    async fn drain_node(&self, request: Request<DrainNodeRequest>) -> RpcResult<DrainNodeResponse> {
        audit::arguments(format!("node={}", request.get_ref().node));
        cluster::drain(&self.tools, request.get_ref().node).await?;
        Ok(Response::new(DrainNodeResponse {}))
    }

    async fn take_snapshot(
        &self,
        _request: Request<TakeSnapshotRequest>,
    ) -> RpcResult<TakeSnapshotResponse> {
        cluster::take_snapshot(&self.tools).await.map(Response::new)
    }

    async fn raise_feature_level(
        &self,
        request: Request<RaiseFeatureLevelRequest>,
    ) -> RpcResult<RaiseFeatureLevelResponse> {
        let level = request.get_ref().level;
        audit::arguments(format!("level={level}"));
        if let Some(sites) = &self.sites {
            Box::pin(sites.check_raise(level)).await?;
        }
        cluster::raise_level(&self.tools, level).await?;
        Ok(Response::new(RaiseFeatureLevelResponse {}))
    }

    async fn set_log_level(
        &self,
        request: Request<SetLogLevelRequest>,
    ) -> RpcResult<SetLogLevelResponse> {
        audit::arguments(format!("filter={}", request.get_ref().filter));
        cluster::set_log_level(&self.tools, &request.get_ref().filter)?;
        Ok(Response::new(SetLogLevelResponse {}))
    }

    async fn backup(&self, _request: Request<BackupRequest>) -> RpcResult<Self::BackupStream> {
        backup::pieces(&self.tools).await.map(Response::new)
    }

    async fn download_backup(
        &self,
        _request: Request<DownloadBackupRequest>,
    ) -> RpcResult<Self::DownloadBackupStream> {
        let pieces = backup::pieces(&self.tools).await?;
        Ok(Response::new(backup::file(pieces)))
    }

    async fn hash_state(&self, _request: Request<HashStateRequest>) -> RpcResult<StateHash> {
        cluster::hash_state(&self.tools).await.map(Response::new)
    }
}
