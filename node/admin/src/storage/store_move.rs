//! The `StoreMoves` service.

use std::sync::Arc;

use roadstead_base::error::OperationError;
use roadstead_maintenance::store_move::{Error, Mover};
use roadstead_proto::rpc::admin::store_moves_server::StoreMoves;
use roadstead_proto::rpc::admin::{
    AbortMoveRequest, FinishMoveRequest, GetMoveReadinessRequest, GetMoveStatusRequest,
    MoveReadiness, MoveStatus, PauseMoveRequest, StartMoveRequest,
};
use roadstead_proto::rpc::metadata::change_move::Abort;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use crate::events::{Events, events};
use crate::gateway::audit;
use crate::limits::MOVE_PROGRESS_INTERVAL;
use crate::{RpcResult, Tools};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) mover: Arc<Mover>,
    pub(crate) stopped: watch::Receiver<bool>,
}

fn failed(error: Error) -> Status {
    OperationError::from(error).into()
}

impl Service {
    async fn status_after(&self, result: Result<(), Error>) -> RpcResult<MoveStatus> {
        result.map_err(failed)?;
        self.mover.status().await.map(Response::new).map_err(failed)
    }
}

#[tonic::async_trait]
impl StoreMoves for Service {
    type FinishMoveStream = Events<MoveStatus>;

    async fn start_move(&self, request: Request<StartMoveRequest>) -> RpcResult<MoveStatus> {
        let limit = request.get_ref().bytes_per_second;
        if let Some(limit) = limit {
            audit::arguments(format!("bytes_per_second={limit}"));
        }
        let started = Box::pin(self.mover.start(self.tools.write_access()?, limit));
        let mut response = self.status_after(started.await).await?;
        let status = response.get_mut();
        status.stranded_datadir = self
            .mover
            .datadir_beside(&status.source)
            .await
            .unwrap_or_default();
        Ok(response)
    }

    async fn get_move_status(&self, _: Request<GetMoveStatusRequest>) -> RpcResult<MoveStatus> {
        self.status_after(Ok(())).await
    }

    async fn pause_move(&self, _: Request<PauseMoveRequest>) -> RpcResult<MoveStatus> {
        self.status_after(self.mover.pause().await).await
    }

    async fn abort_move(&self, request: Request<AbortMoveRequest>) -> RpcResult<MoveStatus> {
        let AbortMoveRequest {
            bytes_per_second,
            cancel_uploads,
            allow_missing,
        } = request.into_inner();
        audit::arguments(format!(
            "cancel_uploads={cancel_uploads} allow_missing={allow_missing}"
        ));
        let abort = Abort {
            bytes_per_second,
            allows_missing: allow_missing,
        };
        let access = self.tools.write_access()?;
        let aborted = self.mover.abort(access, abort, cancel_uploads);
        self.status_after(aborted.await).await
    }

    async fn finish_move(
        &self,
        request: Request<FinishMoveRequest>,
    ) -> RpcResult<Self::FinishMoveStream> {
        let FinishMoveRequest {
            cancel_uploads,
            allow_missing,
        } = request.into_inner();
        audit::arguments(format!(
            "cancel_uploads={cancel_uploads} allow_missing={allow_missing}"
        ));
        let (access, mover) = (self.tools.write_access()?, Arc::clone(&self.mover));
        Ok(Response::new(events(&self.stopped, |sender| async move {
            let reporting = async {
                loop {
                    sleep(MOVE_PROGRESS_INTERVAL).await;
                    // The work continues if the client is slow or gone.
                    if let Ok(status) = mover.status().await {
                        let _ = sender.try_send(Ok(status));
                    }
                }
            };
            let finished = tokio::select! {
                finished = Box::pin(mover.finish(access, cancel_uploads, allow_missing)) => finished,
                never = reporting => never,
            };
            let last = match finished {
                Ok(()) => mover.status().await,
                Err(error) => Err(error),
            };
            let _ = sender.send(last.map_err(failed)).await;
        })))
    }

    async fn get_move_readiness(
        &self,
        request: Request<GetMoveReadinessRequest>,
    ) -> RpcResult<MoveReadiness> {
        self.tools.write_access()?;
        let boot = self.mover.readiness(request.get_ref().id).await;
        let boot = boot.map_err(failed)?;
        Ok(Response::new(MoveReadiness { boot }))
    }
}
