//! Garbage collection and quotas.

use std::time::Duration;

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::usage;
use roadstead_images::browse::present;
use roadstead_maintenance::space::Space;
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::admin::space_client::SpaceClient;
use roadstead_proto::rpc::admin::{
    CollectionProgress, FreeSpaceRequest, GetCollectionStatusRequest, GetPendingGarbageRequest,
    PauseCollectionRequest, ResumeCollectionRequest, RunCollectionRequest,
};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::{Console, WebError, started};

/// Time for which a page waits for a forced collection, which then continues without it.
const FREEING_TIMEOUT: Duration = Duration::from_secs(25);

/// Garbage collection. `phase`, `freed_bytes` and the sweep are those of the responding node.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Collection {
    /// Whether the responding node is the leader, which collects garbage.
    pub(crate) is_leader: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_read_only: bool,
    /// Why a safety check has suspended collection.
    pub(crate) alarm: Option<String>,
    pub(crate) phase: String,
    pub(crate) unreferenced_blobs: u64,
    pub(crate) untagged_manifests: u64,
    pub(crate) pending_objects: u64,
    /// A count that equals this limit is a lower bound.
    pub(crate) counted_up_to: u64,
    pub(crate) freed_bytes: u64,
    pub(crate) swept_at_unix_ms: Option<u64>,
    /// The leader's collector, whichever node responds. Null if the leader is unreachable.
    pub(crate) leader: Option<Collector>,
}

/// The activity of one node's garbage collector.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Collector {
    pub(crate) phase: String,
    pub(crate) alarm: Option<String>,
    /// Since the node started.
    pub(crate) freed_bytes: u64,
    pub(crate) swept_at_unix_ms: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Quota {
    /// Empty for the whole registry, which is listed even without a limit.
    pub(crate) prefix: String,
    /// Bytes in use. Null until usage has been counted.
    pub(crate) size: Option<u64>,
    /// The part of `size` that counts toward the quota.
    pub(crate) used: Option<u64>,
    /// The rest: blobs that no manifest references yet.
    pub(crate) pending: Option<u64>,
    pub(crate) limit: Option<u64>,
}

impl Console<'_> {
    pub(crate) async fn collection(&self, space: &Space) -> Result<Collection, WebError> {
        let mut client = AdministrationClient::new(self.admin.clone());
        let status = client
            .get_collection_status(GetCollectionStatusRequest {})
            .await?
            .into_inner();
        let backlog = status.backlog.unwrap_or_default();
        let leader = status
            .is_leader
            .then_some(&status)
            .or(status.leader.as_deref());
        let leader = leader.map(|leader| Collector {
            phase: leader.phase.clone(),
            alarm: present(leader.alarm.clone()),
            freed_bytes: leader.collected.unwrap_or_default().bytes,
            swept_at_unix_ms: leader.last_sweep.as_ref().map(|it| it.started_at_unix_ms),
        });
        Ok(Collection {
            leader,
            is_leader: status.is_leader,
            is_paused: status.is_paused,
            is_read_only: status.is_read_only,
            alarm: present(status.alarm),
            phase: status.phase,
            unreferenced_blobs: backlog.links,
            untagged_manifests: space.untagged_manifests,
            pending_objects: backlog.objects,
            counted_up_to: backlog.counted_up_to,
            freed_bytes: status.collected.unwrap_or_default().bytes,
            swept_at_unix_ms: status.last_sweep.map(|sweep| sweep.started_at_unix_ms),
        })
    }

    pub(crate) async fn control_collection(&self, action: &str) -> Result<(), WebError> {
        let mut client = AdministrationClient::new(self.admin.clone());
        match action {
            "pause" => drop(client.pause_collection(PauseCollectionRequest {}).await?),
            "resume" => drop(client.resume_collection(ResumeCollectionRequest {}).await?),
            "run" => {
                let progress = client
                    .run_collection(RunCollectionRequest::default())
                    .await?;
                started(progress.into_inner()).await?;
            }
            _ => return Err(WebError::BadRequest("unknown action".to_owned())),
        }
        Ok(())
    }

    /// Runs a forced collection, and returns its totals. Returns `None` if it is still running.
    pub(crate) async fn free_space(
        &self,
        request: FreeSpaceRequest,
    ) -> Result<Option<CollectionProgress>, WebError> {
        let mut client = SpaceClient::new(self.admin.clone());
        let mut progress = client.free_space(request).await?.into_inner();
        // The collection stops when its stream is dropped, so a task of its own reads it.
        let ended = spawn(async move {
            while let Some(message) = progress.message().await? {
                if message.is_finished {
                    return Ok(message);
                }
            }
            Err(tonic::Status::unavailable("the run ended early; try again"))
        });
        let Ok(ended) = timeout(FREEING_TIMEOUT, ended).await else {
            return Ok(None);
        };
        let ended = ended.map_err(|error| RegistryError::Internal(error.into()))?;
        Ok(Some(ended?))
    }

    /// Measures the garbage, and with `with_rest` the whole store.
    pub(crate) async fn space(&self, with_rest: bool) -> Result<Space, WebError> {
        let mut client = SpaceClient::new(self.admin.clone());
        let request = GetPendingGarbageRequest { with_rest };
        let measured = client.get_pending_garbage(request).await?;
        Ok(Space::of(measured.get_ref()))
    }

    pub(crate) async fn quotas(&self) -> Result<Vec<Quota>, WebError> {
        let quotas = self.web.metadata.read(|view| {
            let is_counted = usage::is_complete(view)?;
            let mut rows = usage::quotas(view)?;
            rows.retain(|(prefix, _)| !prefix.is_empty());
            rows.insert(0, (String::new(), usage::prefix(view, "")?));
            let quotas = rows.into_iter().map(|(prefix, row)| Quota {
                prefix,
                size: is_counted.then_some(row.size),
                used: is_counted.then_some(usage::Usage::from(row).used),
                pending: is_counted.then_some(row.pending),
                limit: row.limit,
            });
            Ok(quotas.collect::<Vec<_>>())
        });
        Ok(quotas.await?)
    }
}
