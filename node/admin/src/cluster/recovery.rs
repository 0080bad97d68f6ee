//! The `Recovery` service.

use std::sync::Arc;

use roadstead_base::error::{OperationError, status};
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::recovery::carry;
use roadstead_maintenance::store_move::Mover;
use roadstead_proto::rpc::admin::recovery_server::Recovery;
use roadstead_proto::rpc::admin::{
    AcceptRestoreReviewRequest, BackupPrefixes, GetRestoreReviewRequest, ListBackupPrefixesRequest,
};
use roadstead_proto::rpc::metadata::AcceptRestore;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::RestoreReview;
use tonic::{Request, Response};

use crate::RpcResult;
use crate::gateway::audit;

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Metadata, pub(crate) Arc<Mover>);

#[tonic::async_trait]
impl Recovery for Service {
    async fn list_backup_prefixes(
        &self,
        _: Request<ListBackupPrefixesRequest>,
    ) -> RpcResult<BackupPrefixes> {
        let stores = self
            .1
            .backup_prefixes()
            .await
            .map_err(OperationError::from)?;
        Ok(Response::new(BackupPrefixes { stores }))
    }

    async fn get_restore_review(
        &self,
        _: Request<GetRestoreReviewRequest>,
    ) -> RpcResult<RestoreReview> {
        self.0
            .read(carry::review)
            .await
            .map(Response::new)
            .map_err(status::of_metadata)
    }

    async fn accept_restore_review(
        &self,
        _: Request<AcceptRestoreReviewRequest>,
    ) -> RpcResult<RestoreReview> {
        let review = self
            .0
            .read(carry::review)
            .await
            .map_err(status::of_metadata)?;
        audit::arguments(review.items.join("; "));
        self.0
            .execute::<()>(Action::AcceptRestore(AcceptRestore {}))
            .await
            .map_err(status::of_command)?;
        Ok(Response::new(review))
    }
}
