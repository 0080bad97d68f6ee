//! Raft's outgoing transport.
//!
//! Heartbeats and votes use the connection that polls keep open, so that an election on a slow
//! network does not wait for handshakes. Entries and snapshots each have their own, so that
//! nothing queues behind them.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend, RaftNetworkFactory};
use roadstead_proto::rpc::peer;
use roadstead_proto::rpc::peer::raft_client::RaftClient;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use self::heartbeats::Heartbeats;
use super::calls::Calls;
use super::channel::{bulk_connection, may_be_misdirected};
use super::local::{LocalNode, Side};
use super::{transfer, wire};
use crate::consensus::{Peer, TypeConfig, Vote, encode_log_id, vote_message};
use crate::limits::{MESSAGE_BYTES_MAX, REQUEST_TIMEOUT};
use crate::store::snapshot::{SnapshotDirectory, SnapshotOf};

mod heartbeats;

/// The factory for Raft's clients.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    local: Arc<LocalNode>,
    calls: Arc<Calls>,
}

impl Network {
    pub(crate) fn new(local: Arc<LocalNode>, calls: Arc<Calls>) -> Self {
        Self { local, calls }
    }

    fn client(&self, target: u64, peer: &Peer, appends: Lane) -> Client {
        Client {
            local: Arc::clone(&self.local),
            calls: Arc::clone(&self.calls),
            to: Side::of(target, peer),
            peer: peer.clone(),
            appends,
            bulk: ArcSwapOption::empty(),
            heartbeats: Mutex::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Client {
        self.client(target, peer, Lane::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> Client {
        self.client(target, peer, Lane::Shared)
    }
}

/// The connection that a message takes.
#[derive(Debug, Clone, Copy)]
enum Lane {
    Shared,
    Bulk,
}

/// Sends Raft's messages to one node.
#[derive(Debug)]
pub(crate) struct Client {
    local: Arc<LocalNode>,
    calls: Arc<Calls>,
    to: Side,
    peer: Peer,
    appends: Lane,
    bulk: ArcSwapOption<Channel>,
    /// Only while every request has its response. The mutex makes the client `Sync`.
    heartbeats: Mutex<Option<Heartbeats>>,
}

/// Reports a peer as unreachable, so that Raft retries after a backoff. This covers both missing
/// and malformed responses.
fn unreachable(error: &(impl std::error::Error + 'static)) -> Unreachable<TypeConfig> {
    Unreachable::new(error)
}

impl Client {
    fn raft(&self, lane: Lane) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        self.check_excluded()?;
        if self.peer.address.is_empty() {
            return Err(unreachable(&AnyError::error(
                "clustering is not enabled on this node",
            )));
        }
        let channel = match (lane, self.bulk.load().as_deref()) {
            (Lane::Shared, _) => {
                let shared = self.calls.channel(self.to.node, &self.peer);
                shared.map_err(|status| unreachable(&status))?
            }
            (Lane::Bulk, Some(channel)) => channel.clone(),
            (Lane::Bulk, None) => {
                let channel = bulk_connection(&self.peer.address, &self.local);
                let channel = channel.map_err(|error| unreachable(&error))?;
                self.bulk.store(Some(Arc::new(channel.clone())));
                channel
            }
        };
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// A follower that was rolled back counts as unreachable, so it is never part of a quorum.
    fn check_excluded(&self) -> Result<(), Unreachable<TypeConfig>> {
        let checked = self.local.followers.check(self.to.node);
        checked.map_err(|reason| unreachable(&AnyError::error(reason)))
    }

    fn refused(&self, lane: Lane, status: &Status) {
        self.local.check_exclusion(status);
        match lane {
            _ if !may_be_misdirected(status) => {}
            Lane::Shared => self.calls.disconnect(self.to.node),
            Lane::Bulk => self.bulk.store(None),
        }
    }

    /// Returns how long to wait for a response. Raft suggests less than the heartbeat interval, but
    /// it also uses a response that is late.
    fn limit(&self, option: &RPCOption) -> Duration {
        option.soft_ttl().max(self.local.allow(REQUEST_TIMEOUT))
    }

    /// Sends one request and waits for its response.
    async fn call<T, A>(
        &self,
        lane: Lane,
        option: &RPCOption,
        message: T,
        call: impl AsyncFnOnce(
            RaftClient<Channel>,
            tonic::Request<T>,
        ) -> Result<tonic::Response<A>, Status>,
    ) -> Result<A, Unreachable<TypeConfig>> {
        let request = self.local.addressed(message, &self.to);
        let called = timeout(self.limit(option), call(self.raft(lane)?, request)).await;
        let response = called.map_err(|elapsed| unreachable(&elapsed))?;
        let response = response.inspect_err(|status| self.refused(lane, status));
        Ok(response
            .map_err(|status| unreachable(&status))?
            .into_inner())
    }

    /// Records the response to a request of `term`. `acknowledged` is what the follower had
    /// acknowledged before that request was sent: responses on other connections can overtake it.
    fn appended(
        &self,
        response: peer::AppendResponse,
        term: u64,
        acknowledged: Option<u64>,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let result = or_unreachable(wire::appended_of(response))?;
        match &result {
            Ok(Some(last)) => self.local.followers.record(self.to.node, term, last.index),
            Err(AppendError::Conflict { log_id, .. }) if Some(log_id.index) <= acknowledged => {
                self.local.followers.exclude(self.to.node);
                self.check_excluded()?;
            }
            _ => {}
        }
        Ok(result)
    }
}

fn or_unreachable<T>(decoded: io::Result<T>) -> Result<T, Unreachable<TypeConfig>> {
    decoded.map_err(|error| unreachable(&error))
}

impl NetBackoff<TypeConfig> for Client {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetStreamAppend<TypeConfig> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let (client, mut input) = (&*self, input);
            if matches!(client.appends, Lane::Shared) {
                let responses =
                    input.then(move |request| client.heartbeat(request, option.clone()));
                return Ok(Box::pin(responses) as BoxStream<'s, _>);
            }
            // After a failure, Raft delays the first request. Opening the call before that request
            // arrives would bypass the backoff and retry in a tight loop.
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            let term = first.vote.leader_id.term;
            let acknowledged = client.local.followers.acknowledged(client.to.node, term);
            let requests = stream::iter([first]).chain(input);
            let requests = requests.map(|request| wire::append(&request));
            let call = async |mut raft: RaftClient<Channel>, request| raft.append(request).await;
            let responses = client.call(Lane::Bulk, &option, requests, call).await?;
            let responses = responses.map(move |response| {
                let response = response.map_err(|status| unreachable(&status))?;
                client.appended(response, term, acknowledged)
            });
            Ok(Box::pin(responses) as BoxStream<'s, _>)
        })
    }
}

impl NetVote<TypeConfig> for Client {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(wire::vote(&request, false), &option)
            .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(wire::vote(&request, true), &option).await
    }
}

impl Client {
    async fn request_vote(
        &self,
        request: peer::VoteRequest,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let call = async |mut raft: RaftClient<Channel>, request| raft.vote(request).await;
        let response = self.call(Lane::Shared, option, request, call).await?;
        Ok(or_unreachable(wire::voted_of(response))?)
    }
}

impl NetSnapshot<TypeConfig> for Client {
    type SnapshotData = SnapshotDirectory;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let _sending = self.local.transfers.begin().await;
        let head = wire::head(&vote, &snapshot.meta);
        let sending = self.local.sending.clone();
        let directory = snapshot.snapshot;
        let kept = spawn_blocking(move || transfer::TempSnapshot::of(&sending, &directory)).await;
        let kept = kept.map_err(|error| unreachable(&error))?;
        let local = Arc::clone(&self.local);
        let check = move |database: &Path| local.damage.verify(database).map(drop);
        let pieces = transfer::pieces(head, or_unreachable(kept)?, check);
        let call =
            async |mut raft: RaftClient<Channel>, request| raft.install_snapshot(request).await;
        let response = tokio::select! {
            response = self.call(Lane::Bulk, &option, pieces, call) => response?,
            closed = cancel => return Err(closed.into()),
        };
        let theirs = or_unreachable(wire::installed_of(response))?;
        if let Some(last) = snapshot.meta.last_log_id.filter(|_| theirs == vote) {
            self.local
                .followers
                .record(self.to.node, vote.leader_id.term, last.index);
        }
        Ok(SnapshotResponse::new(theirs))
    }
}

impl NetTransferLeader<TypeConfig> for Client {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = peer::TransferLeaderRequest {
            from: Some(vote_message(request.from_leader())),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(encode_log_id),
        };
        let call =
            async |mut raft: RaftClient<Channel>, request| raft.transfer_leader(request).await;
        let response = self.call(Lane::Shared, &option, message, call).await?;
        if response.refusal.is_empty() {
            Ok(Ok(()))
        } else {
            Err(unreachable(&AnyError::error(response.refusal)).into())
        }
    }
}
