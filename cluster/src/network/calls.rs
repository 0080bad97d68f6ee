//! Requests to other nodes, mostly to the leader. Connections to members are reused.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use roadstead_proto::rpc::metadata::{Command, Response};
use roadstead_proto::rpc::peer::peer_client::PeerClient;
use roadstead_proto::rpc::peer::{
    ChangeRequest, DescribeRequest, DrainRequest, IntroduceRequest, IntroduceResponse,
    InviteRequest, JoinRequest, JoinResponse, NodeStatus, ProposeBatchRequest, ProposeRequest,
    ReadIndexRequest, ReadIndexResponse, ReleaseUploadRequest, change_request,
};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use super::channel::{connection, may_be_misdirected};
use super::local::{LocalNode, Side};
use crate::batcher::Batcher;
use crate::consensus::Peer;
use crate::context::Span;
use crate::limits::{INTRODUCE_TIME, MESSAGE_BYTES_MAX};
use crate::mutex::lock;

/// The client for requests to other members.
#[derive(Debug)]
pub(crate) struct Calls {
    local: Arc<LocalNode>,
    connections: Mutex<BTreeMap<u64, Arc<Link>>>,
    runtime: Handle,
    proposal_timeout: Duration,
}

/// The connection to one node.
#[derive(Debug)]
struct Link {
    node: u64,
    peer: Peer,
    local: Arc<LocalNode>,
    channel: Channel,
    proposals: Batcher<Command, Result<Response, Status>>,
}

impl Link {
    async fn propose_batch(
        self: Arc<Self>,
        commands: Vec<Command>,
        limit: Duration,
    ) -> Vec<Result<Response, Status>> {
        let (count, side) = (commands.len(), Side::of(self.node, &self.peer));
        let request = ProposeBatchRequest { commands };
        let request = self.local.addressed(request, &side);
        match with_timeout(
            limit,
            client_on(self.channel.clone()).propose_batch(request),
        )
        .await
        {
            Ok(batch) => batch.responses.into_iter().map(Ok).collect(),
            Err(status) => {
                self.local.check_exclusion(&status);
                vec![Err(status); count]
            }
        }
    }
}

fn new_channel(address: &str, local: &LocalNode) -> Result<Channel, Status> {
    connection(address, local).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn client_on(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn client(address: &str, local: &LocalNode) -> Result<PeerClient<Channel>, Status> {
    new_channel(address, local).map(client_on)
}

async fn with_timeout<T>(
    limit: Duration,
    response: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match timeout(limit, response).await {
        Ok(response) => Ok(response?.into_inner()),
        Err(_elapsed) => Err(Status::deadline_exceeded(format!(
            "no response within {limit:?}"
        ))),
    }
}

/// Requests the identity of the node at `address`.
pub(crate) async fn introduce(
    address: &str,
    local: &LocalNode,
) -> Result<IntroduceResponse, Status> {
    introduce_within(local.allow(INTRODUCE_TIME), address, local).await
}

/// Like [`introduce`], with another timeout.
pub(crate) async fn introduce_within(
    limit: Duration,
    address: &str,
    local: &LocalNode,
) -> Result<IntroduceResponse, Status> {
    let mut client = client(address, local)?;
    with_timeout(limit, client.introduce(IntroduceRequest {})).await
}

/// Invites the new node at `address` to join through the member at `join`.
pub(crate) async fn invite(address: &str, local: &LocalNode, join: String) -> Result<(), Status> {
    let mut client = client(address, local)?;
    let limit = local.allow(INTRODUCE_TIME);
    let invited = with_timeout(limit, client.invite(InviteRequest { join })).await;
    invited.map(drop)
}

/// Requests admission to the cluster of the node at `address`.
pub(crate) async fn join(
    address: &str,
    local: &LocalNode,
    request: JoinRequest,
    limit: Duration,
) -> Result<JoinResponse, Status> {
    let mut client = client(address, local)?;
    with_timeout(limit, client.join(request)).await
}

impl Calls {
    /// Connections and batches run on the current runtime.
    pub(crate) fn new(local: Arc<LocalNode>, proposal_timeout: Duration) -> Self {
        Self {
            local,
            connections: Mutex::default(),
            runtime: Handle::current(),
            proposal_timeout,
        }
    }

    fn link(&self, node: u64, peer: &Peer) -> Result<Arc<Link>, Status> {
        let mut connections = lock(&self.connections);
        if let Some(link) = connections.get(&node).filter(|link| link.peer == *peer) {
            return Ok(Arc::clone(link));
        }
        // The caller may be an HTTP worker, which stops before the connection is last needed.
        let _runtime = self.runtime.enter();
        let link = Arc::new(Link {
            node,
            peer: peer.clone(),
            local: Arc::clone(&self.local),
            channel: new_channel(&peer.address, &self.local)?,
            proposals: Batcher::new(self.runtime.clone()),
        });
        connections.insert(node, Arc::clone(&link));
        Ok(link)
    }

    fn to(&self, node: u64, peer: &Peer) -> Result<(Side, PeerClient<Channel>), Status> {
        Ok((Side::of(node, peer), client_on(self.channel(node, peer)?)))
    }

    /// Returns the connection to a member that all small calls share.
    pub(super) fn channel(&self, node: u64, peer: &Peer) -> Result<Channel, Status> {
        Ok(self.link(node, peer)?.channel.clone())
    }

    /// Makes the next call to a member open a new connection.
    pub(super) fn disconnect(&self, node: u64) {
        lock(&self.connections).remove(&node);
    }

    async fn await_response<T>(
        &self,
        limit: Duration,
        response: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        let response = with_timeout(limit, response).await;
        response.inspect_err(|status| self.local.check_exclusion(status))
    }

    pub(crate) async fn propose(
        &self,
        (node, peer): &(u64, Peer),
        command: Command,
        limit: Duration,
    ) -> Result<Response, Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let command = Some(command);
        let mut request = self.local.addressed(ProposeRequest { command }, &side);
        let span = Span::client("raft forward", request.metadata_mut());
        let response = span.end(self.await_response(limit, client.propose(request)).await)?;
        let absent = || Status::internal("the leader sent an empty response");
        response.response.ok_or_else(absent)
    }

    /// Like [`Self::propose`], but shares a call with concurrent proposals and carries no trace.
    pub(crate) async fn propose_batched(
        &self,
        (node, peer): &(u64, Peer),
        command: Command,
        limit: Duration,
    ) -> Result<Response, Status> {
        let link = self.link(*node, peer)?;
        let (proposals, batch_limit) = (link.proposals.clone(), self.proposal_timeout);
        let send = move |commands| Arc::clone(&link).propose_batch(commands, batch_limit);
        let bytes = command.encoded_len();
        match timeout(limit, proposals.submit(command, bytes, send)).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(Status::internal("the leader sent too few responses")),
            Err(elapsed) => Err(Status::deadline_exceeded(elapsed.to_string())),
        }
    }

    pub(crate) async fn read_index(
        &self,
        (node, peer): &(u64, Peer),
        limit: Duration,
    ) -> Result<ReadIndexResponse, Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let request = self.local.addressed(ReadIndexRequest {}, &side);
        self.await_response(limit, client.read_index(request)).await
    }

    pub(crate) async fn release_upload(
        &self,
        (node, peer): &(u64, Peer),
        upload: String,
        limit: Duration,
    ) -> Result<(), Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let request = ReleaseUploadRequest { upload };
        let request = self.local.addressed(request, &side);
        self.await_response(limit, client.release_upload(request))
            .await
            .map(drop)
    }

    pub(crate) async fn change(
        &self,
        (node, peer): &(u64, Peer),
        change: change_request::Change,
        limit: Duration,
    ) -> Result<(), Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let change = Some(change);
        let request = self.local.addressed(ChangeRequest { change }, &side);
        self.await_response(limit, client.change(request))
            .await
            .map(drop)
    }

    pub(crate) async fn describe(
        &self,
        (node, peer): &(u64, Peer),
        unreachable: Vec<u64>,
        limit: Duration,
    ) -> Result<NodeStatus, Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let request = self.local.addressed(DescribeRequest { unreachable }, &side);
        let response = self.await_response(limit, client.describe(request)).await;
        // Every member is polled with this call, so it repairs the connection for the others too.
        if response.as_ref().is_err_and(may_be_misdirected) {
            self.disconnect(*node);
        }
        response
    }

    pub(crate) async fn drain(
        &self,
        (node, peer): &(u64, Peer),
        limit: Duration,
    ) -> Result<(), Status> {
        let (side, mut client) = self.to(*node, peer)?;
        let request = self.local.addressed(DrainRequest {}, &side);
        self.await_response(limit, client.drain(request))
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::copy_bidirectional;
    use tokio::net::{TcpListener, TcpStream};
    use uuid::Uuid;

    use super::*;
    use crate::network::Server;

    #[tokio::test]
    async fn a_connection_that_reached_another_node_is_replaced() {
        let [caller, wrong, right] = [1, 2, 3].map(|node| {
            let local = LocalNode::new(String::new(), Uuid::new_v4(), String::new(), Vec::new());
            local.set_node(node);
            Arc::new(local)
        });
        let name = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = name.local_addr().unwrap().to_string();
        let there = (
            3,
            Peer {
                address,
                ..right.peer()
            },
        );
        // The address leads to the wrong node once, and then to the right one.
        tokio::spawn(async move {
            for local in [wrong, right] {
                let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
                let (mut near, _) = name.accept().await.unwrap();
                let mut far = TcpStream::connect(listener.local_addr().unwrap())
                    .await
                    .unwrap();
                tokio::spawn(async move {
                    let _server = Server::start(listener, local, Default::default()).unwrap();
                    copy_bidirectional(&mut near, &mut far).await
                });
            }
        });
        let limit = Duration::from_secs(60);
        let calls = Calls::new(caller, limit);
        for expected in ["is addressed to", "is starting"] {
            let refusal = calls.describe(&there, Vec::new(), limit).await.unwrap_err();
            assert!(refusal.message().contains(expected), "{refusal}");
        }
    }
}
