//! The `Cache` service. The node that receives a call repeats it on the other members.

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use roadstead_base::error::status;
use roadstead_cluster::MemberStatus;
use roadstead_proto::rpc::admin::cache_client::CacheClient;
use roadstead_proto::rpc::admin::cache_server::Cache;
use roadstead_proto::rpc::admin::{
    CacheStatus, GetCacheStatusRequest, NodeCache, WarmCacheRequest, WarmedNode,
};
use roadstead_registry::blobs::cache_warming::{Image, Warmer};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::RpcResult;
use crate::events::{Events, events};
use crate::gateway::audit;
use crate::limits::CACHE_STATUS_TIMEOUT;

#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) warmer: Warmer,
    pub(crate) stopped: watch::Receiver<bool>,
}

/// A node that a call applies to.
struct Member {
    node: u64,
    address: String,
    /// The client of another node, or the reason that it is unreachable. `None` for this node.
    peer: Option<Result<CacheClient<Channel>, String>>,
}

impl Service {
    async fn members(&self, is_local: bool) -> Result<Vec<Member>, Status> {
        let metadata = self.warmer.0.metadata();
        let own = metadata.identity().node;
        if is_local {
            return Ok(vec![Member {
                node: own,
                address: metadata.address().to_string(),
                peer: None,
            }]);
        }
        let member = |member: MemberStatus| {
            let connect = |_| {
                metadata
                    .admin_channel(&member.address)
                    .map_err(|it| it.to_string())
            };
            let channel = member.status.and_then(connect);
            Member {
                node: member.node,
                address: member.address,
                peer: (member.node != own).then(|| channel.map(CacheClient::new)),
            }
        };
        let found = metadata.members().await;
        let found = found.map_err(|fault| status::of_metadata(fault.into()))?;
        Ok(found.members.into_iter().map(member).collect())
    }

    async fn status_of(&self, member: Member) -> NodeCache {
        let found = match member.peer {
            None => Ok(self.warmer.0.blob_cache().status()),
            Some(peer) => peer_status(peer).await,
        };
        let failed = |failure| NodeCache {
            failure,
            ..NodeCache::default()
        };
        NodeCache {
            node: member.node,
            address: member.address,
            ..found.unwrap_or_else(failed)
        }
    }

    async fn warm_on(&self, member: Member, image: &Image, platforms: &[String]) -> WarmedNode {
        let request = WarmCacheRequest {
            image: format!("{}@{}", image.repository, image.digest),
            platforms: platforms.to_vec(),
            local: true,
        };
        let warmed = match member.peer {
            None => self.warmer.warm(image).await,
            Some(peer) => warm_peer(peer, request).await,
        };
        let failed = |failure| WarmedNode {
            failure,
            ..WarmedNode::default()
        };
        WarmedNode {
            node: member.node,
            address: member.address,
            digest: image.digest.clone(),
            ..warmed.unwrap_or_else(failed)
        }
    }
}

async fn peer_status(peer: Result<CacheClient<Channel>, String>) -> Result<NodeCache, String> {
    let mut peer = peer?;
    let call = peer.get_cache_status(GetCacheStatusRequest { local: true });
    let response = timeout(CACHE_STATUS_TIMEOUT, call).await;
    let response = response.map_err(|_| "the request timed out")?;
    let found = response
        .map_err(|status| status.message().to_owned())?
        .into_inner()
        .nodes
        .pop();
    found.ok_or_else(|| "the response is empty".to_owned())
}

async fn warm_peer(
    peer: Result<CacheClient<Channel>, String>,
    request: WarmCacheRequest,
) -> Result<WarmedNode, String> {
    let mut events = peer?
        .warm_cache(request)
        .await
        .map_err(|status| status.message().to_owned())?
        .into_inner();
    let warmed = events
        .message()
        .await
        .map_err(|status| status.message().to_owned())?;
    warmed.ok_or_else(|| "the response is empty".to_owned())
}

#[tonic::async_trait]
impl Cache for Service {
    type WarmCacheStream = Events<WarmedNode>;

    async fn get_cache_status(
        &self,
        request: Request<GetCacheStatusRequest>,
    ) -> RpcResult<CacheStatus> {
        let members = self.members(request.get_ref().local).await?;
        let nodes = join_all(members.into_iter().map(|member| self.status_of(member))).await;
        Ok(Response::new(CacheStatus { nodes }))
    }

    async fn warm_cache(
        &self,
        request: Request<WarmCacheRequest>,
    ) -> RpcResult<Self::WarmCacheStream> {
        let WarmCacheRequest {
            image,
            platforms,
            local,
        } = request.into_inner();
        audit::arguments(format!(
            "image={image} platforms={} local={local}",
            platforms.join(",")
        ));
        let image = self.warmer.find(&image, &platforms).await?;
        let (service, members) = (self.clone(), self.members(local).await?);
        Ok(Response::new(events(&self.stopped, |sender| async move {
            let mut running = FuturesUnordered::new();
            for member in members {
                running.push(service.warm_on(member, &image, &platforms));
            }
            while let Some(warmed) = running.next().await {
                // The other nodes finish even if the client has disconnected.
                let _ = sender.send(Ok(warmed)).await;
            }
        })))
    }
}
