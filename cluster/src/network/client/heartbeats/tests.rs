//! Heartbeats to a follower that counts its calls, and responds when the test lets it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::BoxStream;
use openraft::RaftNetworkFactory;
use roadstead_proto::rpc::peer::raft_server::{Raft, RaftServer};
use roadstead_proto::rpc::raft;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::*;
use crate::consensus::{Peer, Vote, decode_log_id};
use crate::network::calls::Calls;
use crate::network::client::Network;
use crate::network::local::LocalNode;

const LIMIT: Duration = Duration::from_secs(60);

struct Follower {
    calls: AtomicUsize,
    received: Semaphore,
    responses: Semaphore,
    messages_per_call: usize,
}

struct Service(Arc<Follower>);

#[tonic::async_trait]
impl Raft for Service {
    type AppendStream = BoxStream<'static, Result<peer::AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let follower = Arc::clone(&self.0);
        follower.calls.fetch_add(1, Ordering::Relaxed);
        let requests = request.into_inner().take(follower.messages_per_call);
        let responses = requests.then(move |request| {
            let follower = Arc::clone(&follower);
            async move {
                let previous = request?.previous.as_ref().map(decode_log_id);
                follower.received.add_permits(1);
                follower.responses.acquire().await.unwrap().forget();
                Ok(wire::appended(Ok(previous)))
            }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn vote(
        &self,
        _: Request<peer::VoteRequest>,
    ) -> Result<Response<peer::VoteResponse>, Status> {
        Err(Status::unimplemented("vote"))
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<peer::SnapshotPiece>>,
    ) -> Result<Response<peer::InstallSnapshotResponse>, Status> {
        Err(Status::unimplemented("snapshot"))
    }

    async fn transfer_leader(
        &self,
        _: Request<peer::TransferLeaderRequest>,
    ) -> Result<Response<peer::TransferLeaderResponse>, Status> {
        Err(Status::unimplemented("transfer"))
    }
}

async fn start(responses: usize, messages_per_call: usize) -> (Client, Arc<Follower>) {
    let follower = Arc::new(Follower {
        calls: AtomicUsize::new(0),
        received: Semaphore::new(0),
        responses: Semaphore::new(responses),
        messages_per_call,
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = Peer {
        address: listener.local_addr().unwrap().to_string(),
        ..Peer::default()
    };
    let service = RaftServer::new(Service(Arc::clone(&follower)));
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    let local = LocalNode::new(String::new(), Uuid::new_v4(), String::new(), Vec::new());
    let local = Arc::new(local);
    let calls = Arc::new(Calls::new(Arc::clone(&local), LIMIT));
    let mut network = Network::new(local, calls);
    (network.new_heartbeat_client(2, &peer).await, follower)
}

/// Sends a heartbeat that names `index`, and returns the index that its response names.
async fn beat(client: &Client, index: u64) -> u64 {
    let request = AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: Some(decode_log_id(&raft::LogId { term: 1, index })),
        entries: Vec::new(),
        leader_commit: None,
    };
    let response = client.heartbeat(request, RPCOption::new(LIMIT)).await;
    response.unwrap().unwrap().unwrap().index
}

#[tokio::test]
async fn heartbeats_share_a_call_until_the_follower_ends_it() {
    let (client, follower) = start(100, 50).await;
    for index in 0..100 {
        assert_eq!(beat(&client, index).await, index);
    }
    assert_eq!(follower.calls.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn a_late_response_confirms_no_later_heartbeat() {
    let (client, follower) = start(1, usize::MAX).await;
    assert_eq!(beat(&client, 1).await, 1);
    tokio::select! {
        _ = beat(&client, 2) => panic!("the follower has not responded"),
        _ = follower.received.acquire_many(2) => {}
    }
    follower.responses.add_permits(2);
    assert_eq!(beat(&client, 3).await, 3);
}
