//! Raft's outgoing transport. Each client has its own connection, so that heartbeats do not queue
//! behind entries, or entries behind a snapshot.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend, RaftNetworkFactory};
use roadstead_proto::rpc::peer;
use roadstead_proto::rpc::peer::raft_client::RaftClient;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::place::{Place, Side};
use super::tls::{Connector, Tls};
use super::{transfer, wire};
use crate::consensus::{Peer, TypeConfig, Vote, encode_log_id, vote_message};
use crate::limits::{ALIVE_ANSWERED, ALIVE_ASKED, CONNECT_TIME, MESSAGE_BYTES_MAX};
use crate::store::snapshot::{SnapshotFolder, SnapshotOf};

/// The factory for Raft's clients.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    place: Arc<Place>,
}

impl Network {
    pub(crate) fn new(place: Arc<Place>) -> Self {
        Self { place }
    }
}

/// Creates a channel that connects on first use and reconnects after a failure. Each connection
/// attempt resolves the name again.
pub(super) fn connection(
    address: &str,
    tls: Option<Arc<Tls>>,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIME)
        .http2_keep_alive_interval(ALIVE_ASKED)
        .keep_alive_timeout(ALIVE_ANSWERED)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect_with_connector_lazy(Connector::new(tls)))
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Client {
        let connection = match peer.address.as_str() {
            "" => Err(Unreachable::new(&AnyError::error(
                "clustering is not enabled on this node",
            ))),
            address => connection(address, self.place.tls.clone())
                .map_err(|error| Unreachable::new(&error)),
        };
        Client {
            place: Arc::clone(&self.place),
            to: Side::of(target, peer),
            raft: connection.map(|channel| {
                RaftClient::new(channel)
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(MESSAGE_BYTES_MAX)
            }),
        }
    }
}

/// Sends Raft's messages to one node.
#[derive(Debug)]
pub(crate) struct Client {
    place: Arc<Place>,
    to: Side,
    raft: Result<RaftClient<Channel>, Unreachable<TypeConfig>>,
}

/// Reports a peer as unreachable, so that Raft retries after a backoff. This covers both missing
/// and malformed responses.
fn unreachable(error: &(impl std::error::Error + 'static)) -> Unreachable<TypeConfig> {
    Unreachable::new(error)
}

impl Client {
    fn raft(&self) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        self.check_excluded()?;
        self.raft.clone()
    }

    /// A follower that was rolled back counts as unreachable, so it is never part of a quorum.
    fn check_excluded(&self) -> Result<(), Unreachable<TypeConfig>> {
        let checked = self.place.followers.check(self.to.node);
        checked.map_err(|reason| unreachable(&AnyError::error(reason)))
    }

    /// Sends one request and waits for its response, within Raft's timeout.
    async fn ask<T, A>(
        &self,
        option: &RPCOption,
        message: T,
        ask: impl AsyncFnOnce(
            RaftClient<Channel>,
            tonic::Request<T>,
        ) -> Result<tonic::Response<A>, Status>,
    ) -> Result<A, Unreachable<TypeConfig>> {
        let request = self.place.addressed(message, &self.to);
        let asked = timeout(option.soft_ttl(), ask(self.raft()?, request)).await;
        let answer = asked.map_err(|elapsed| unreachable(&elapsed))?;
        let answer = answer.inspect_err(|status| self.place.heed(status));
        Ok(answer.map_err(|status| unreachable(&status))?.into_inner())
    }
}

fn understood<T>(decoded: io::Result<T>) -> Result<T, Unreachable<TypeConfig>> {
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
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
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
            let acknowledged = self.place.followers.acknowledged(node, term);
            let requests = stream::iter([first]).chain(input);
            let requests = requests.map(|request| wire::append(&request));
            let ask = async |mut raft: RaftClient<Channel>, request| raft.append(request).await;
            let answers = self.ask(&option, requests, ask).await?;
            let answers = answers.map(move |answer| {
                let answer = answer.map_err(|status| unreachable(&status))?;
                let result = understood(wire::appended_of(answer))?;
                match &result {
                    Ok(Some(last)) => self.place.followers.record(node, term, last.index),
                    Err(StreamAppendError::Conflict(at)) if Some(at.index) <= acknowledged => {
                        self.place.followers.exclude(node);
                        self.check_excluded()?;
                    }
                    _ => {}
                }
                Ok(result)
            });
            Ok(Box::pin(answers) as BoxStream<'s, _>)
        })
    }
}

impl NetVote<TypeConfig> for Client {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(wire::vote(&request, false), &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(wire::vote(&request, true), &option).await
    }
}

impl Client {
    async fn ask_vote(
        &self,
        request: peer::VoteRequest,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let ask = async |mut raft: RaftClient<Channel>, request| raft.vote(request).await;
        let answer = self.ask(option, request, ask).await?;
        Ok(understood(wire::voted_of(answer))?)
    }
}

impl NetSnapshot<TypeConfig> for Client {
    type SnapshotData = SnapshotFolder;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let _sending = self.place.transfers.begin().await;
        let head = wire::head(&vote, &snapshot.meta);
        let sending = self.place.sending.clone();
        let folder = snapshot.snapshot;
        let kept = spawn_blocking(move || transfer::Kept::of(&sending, &folder)).await;
        let kept = kept.map_err(|error| unreachable(&error))?;
        let pieces = transfer::pieces(head, understood(kept)?);
        let ask =
            async |mut raft: RaftClient<Channel>, request| raft.install_snapshot(request).await;
        let answer = tokio::select! {
            answer = self.ask(&option, pieces, ask) => answer?,
            closed = cancel => return Err(closed.into()),
        };
        let theirs = understood(wire::installed_of(answer))?;
        if let Some(last) = snapshot.meta.last_log_id.filter(|_| theirs == vote) {
            self.place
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
        let ask =
            async |mut raft: RaftClient<Channel>, request| raft.transfer_leader(request).await;
        let answer = self.ask(&option, message, ask).await?;
        if answer.refusal.is_empty() {
            Ok(Ok(()))
        } else {
            Err(unreachable(&AnyError::error(answer.refusal)).into())
        }
    }
}
