//! Raft's outgoing transport. Each client has its own connection, so that heartbeats do not queue
//! behind entries, or entries behind a snapshot.

use std::io;
use std::sync::Arc;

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
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::local::{LocalNode, Side};
use super::tls::{Connector, Tls};
use super::{transfer, wire};
use crate::consensus::{Peer, TypeConfig, Vote, encode_log_id, vote_message};
use crate::limits::{CONNECT_TIME, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MESSAGE_BYTES_MAX};
use crate::store::snapshot::{SnapshotDirectory, SnapshotOf};

/// The factory for Raft's clients.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    local: Arc<LocalNode>,
}

impl Network {
    pub(crate) fn new(local: Arc<LocalNode>) -> Self {
        Self { local }
    }
}

/// Creates a channel that connects on first use and reconnects after a failure. Each connection
/// attempt resolves the name again.
pub(crate) fn connection(
    address: &str,
    tls: Option<Arc<Tls>>,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIME)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect_with_connector_lazy(Connector::new(tls)))
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Client {
        Client {
            local: Arc::clone(&self.local),
            to: Side::of(target, peer),
            address: peer.address.clone(),
            raft: ArcSwapOption::empty(),
        }
    }
}

/// Returns whether a call may have reached another node than its recipient, as after the reuse of an
/// IP address. Such a connection is healthy, so only replacing it resolves the name again.
pub(super) fn may_be_misdirected(status: &Status) -> bool {
    matches!(status.code(), Code::FailedPrecondition | Code::Unavailable)
}

/// Sends Raft's messages to one node.
#[derive(Debug)]
pub(crate) struct Client {
    local: Arc<LocalNode>,
    to: Side,
    address: String,
    raft: ArcSwapOption<RaftClient<Channel>>,
}

/// Reports a peer as unreachable, so that Raft retries after a backoff. This covers both missing
/// and malformed responses.
fn unreachable(error: &(impl std::error::Error + 'static)) -> Unreachable<TypeConfig> {
    Unreachable::new(error)
}

impl Client {
    fn raft(&self) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        self.check_excluded()?;
        if let Some(raft) = self.raft.load().as_deref() {
            return Ok(raft.clone());
        } else if self.address.is_empty() {
            return Err(unreachable(&AnyError::error(
                "clustering is not enabled on this node",
            )));
        }
        let channel = connection(&self.address, self.local.tls.clone());
        let raft = RaftClient::new(channel.map_err(|error| unreachable(&error))?)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        self.raft.store(Some(Arc::new(raft.clone())));
        Ok(raft)
    }

    /// A follower that was rolled back counts as unreachable, so it is never part of a quorum.
    fn check_excluded(&self) -> Result<(), Unreachable<TypeConfig>> {
        let checked = self.local.followers.check(self.to.node);
        checked.map_err(|reason| unreachable(&AnyError::error(reason)))
    }

    fn refused(&self, status: &Status) {
        self.local.check_exclusion(status);
        if may_be_misdirected(status) {
            self.raft.store(None);
        }
    }

    /// Sends one request and waits for its response, within Raft's timeout.
    async fn call<T, A>(
        &self,
        option: &RPCOption,
        message: T,
        call: impl AsyncFnOnce(
            RaftClient<Channel>,
            tonic::Request<T>,
        ) -> Result<tonic::Response<A>, Status>,
    ) -> Result<A, Unreachable<TypeConfig>> {
        let request = self.local.addressed(message, &self.to);
        let called = timeout(option.soft_ttl(), call(self.raft()?, request)).await;
        let response = called.map_err(|elapsed| unreachable(&elapsed))?;
        let response = response.inspect_err(|status| self.refused(status));
        Ok(response
            .map_err(|status| unreachable(&status))?
            .into_inner())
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
            let mut input = input;
            // After a failure, Raft delays the first request. Opening the call before that request
            // arrives would bypass the backoff and retry in a tight loop.
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            let (node, term) = (self.to.node, first.vote.leader_id.term);
            // Read before anything is sent: responses on other connections can overtake these.
            let acknowledged = self.local.followers.acknowledged(node, term);
            let requests = stream::iter([first]).chain(input);
            let requests = requests.map(|request| wire::append(&request));
            let call = async |mut raft: RaftClient<Channel>, request| raft.append(request).await;
            let responses = self.call(&option, requests, call).await?;
            let responses = responses.map(move |response| {
                let response = response.map_err(|status| unreachable(&status))?;
                let result = or_unreachable(wire::appended_of(response))?;
                match &result {
                    Ok(Some(last)) => self.local.followers.record(node, term, last.index),
                    Err(AppendError::Conflict { log_id, .. })
                        if Some(log_id.index) <= acknowledged =>
                    {
                        self.local.followers.exclude(node);
                        self.check_excluded()?;
                    }
                    _ => {}
                }
                Ok(result)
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
        let response = self.call(option, request, call).await?;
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
        let pieces = transfer::pieces(head, or_unreachable(kept)?);
        let call =
            async |mut raft: RaftClient<Channel>, request| raft.install_snapshot(request).await;
        let response = tokio::select! {
            response = self.call(&option, pieces, call) => response?,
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
        let response = self.call(&option, message, call).await?;
        if response.refusal.is_empty() {
            Ok(Ok(()))
        } else {
            Err(unreachable(&AnyError::error(response.refusal)).into())
        }
    }
}
