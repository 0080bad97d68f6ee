//! The peer server. It starts before the node is a cluster member, and until then it only reports
//! its identity and accepts invitations.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{Stream, StreamExt, TryStreamExt, future};
use openraft::Snapshot;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest as Transfer;
use prost::Message;
use roadstead_proto::rpc::metadata::Command;
use roadstead_proto::rpc::peer::peer_server::{Peer, PeerServer};
use roadstead_proto::rpc::peer::raft_server::{Raft, RaftServer};
use roadstead_proto::rpc::peer::{
    AppendRequest, AppendResponse, ChangeRequest, ChangeResponse, DescribeRequest, DrainRequest,
    DrainResponse, InstallSnapshotResponse, IntroduceRequest, IntroduceResponse, InviteRequest,
    InviteResponse, JoinRequest, JoinResponse, NodeStatus, ProposeBatchRequest,
    ProposeBatchResponse, ProposeRequest, ProposeResponse, ReadIndexRequest, ReadIndexResponse,
    ReleaseUploadRequest, ReleaseUploadResponse, SnapshotPiece, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use roadstead_proto::rpc::state::Caller;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::MetadataMap;
use tonic::service::{AxumBody, Routes};
use tonic::{Request, Response, Status, Streaming};

use super::accepted::Accepted;
use super::local::{LocalNode, refused, removed};
use super::{names, tls, transfer, wire};
use crate::consensus::{Applied, SnapshotMeta, Vote, decode_log_id, vote_message, vote_of};
use crate::context::Span;
use crate::error::Error;
use crate::handle::Metadata;
use crate::limits::{
    BULK_KEEPALIVE_TIMEOUT, COMMAND_BYTES_MAX, KEEPALIVE_INTERVAL, MESSAGE_BYTES_MAX,
    SERVER_STOP_TIMEOUT,
};
use crate::store::state::verify;

/// The implementation of the Raft and peer services.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    local: Arc<LocalNode>,
    metadata: Arc<RwLock<Option<Metadata>>>,
    receiving: PathBuf,
}

/// The handle to a running peer server.
#[derive(Debug)]
pub(crate) struct ServerHandle {
    metadata: Arc<RwLock<Option<Metadata>>>,
    administration: Administration,
    stopping: watch::Sender<bool>,
}

impl ServerHandle {
    /// Starts to serve the calls that need Raft and the metadata.
    pub(crate) fn open(&self, metadata: Metadata) {
        *self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Some(metadata);
    }

    /// Starts to serve the admin API on the peer port.
    pub(crate) fn administer(&self, routes: Routes) {
        self.administration.set(Some(routes));
    }

    /// Releases the metadata and stops the server. Calls in progress may finish.
    pub(crate) fn stop(&self) {
        *self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner) = None;
        self.administration.set(None);
        self.stopping.send_replace(true);
    }
}

/// Forwards to the admin service, which another crate implements and starts later.
#[derive(Debug, Clone, Default)]
struct Administration {
    routes: Arc<RwLock<Option<Routes>>>,
}

impl Administration {
    fn set(&self, routes: Option<Routes>) {
        *self.routes.write().unwrap_or_else(PoisonError::into_inner) = routes;
    }
}

impl Service<http::Request<AxumBody>> for Administration {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<AxumBody>) -> Self::Future {
        let routes = self.routes.read().unwrap_or_else(PoisonError::into_inner);
        match routes.clone() {
            // Routes are always ready.
            Some(mut routes) => Box::pin(routes.call(request)),
            None => {
                let starting = Status::unavailable("this node is starting");
                Box::pin(future::ready(Ok(starting.into_http())))
            }
        }
    }
}

impl Server {
    /// Starts the server on the current runtime. Incoming snapshots are written to `receiving`.
    pub(crate) fn start(
        listener: TcpListener,
        local: Arc<LocalNode>,
        receiving: PathBuf,
    ) -> io::Result<ServerHandle> {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let incoming = tls::incoming(listener, local.tls.clone()).map_ok(Accepted);
        let administration = Administration::default();
        let metadata: Arc<RwLock<Option<Metadata>>> = Arc::default();
        let server = Self {
            local,
            metadata: Arc::clone(&metadata),
            receiving,
        };
        let (stopping, stopped) = watch::channel(false);
        let raft = RaftServer::new(server.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let peer = PeerServer::new(server)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let router = Routes::new(raft).add_service(peer).into_axum_router();
        let router = router.fallback_service(administration.clone());
        let serving = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(BULK_KEEPALIVE_TIMEOUT))
            .add_routes(router.into())
            .serve_with_incoming_shutdown(incoming, stop_requested(stopped.clone()));
        tokio::spawn(async move {
            // A graceful shutdown tells connected peers to reconnect. Limit the wait, because
            // replication streams never end.
            let ended = async {
                stop_requested(stopped).await;
                sleep(SERVER_STOP_TIMEOUT).await;
            };
            tokio::select! {
                result = serving => if let Err(error) = result {
                    tracing::error!(%error, "peer server failed");
                },
                () = ended => {}
            }
        });
        Ok(ServerHandle {
            metadata,
            administration,
            stopping,
        })
    }

    fn metadata(&self) -> Result<Metadata, Status> {
        let metadata = self.metadata.read().unwrap_or_else(PoisonError::into_inner);
        let absent = || Status::unavailable("this node is starting or stopping");
        metadata.clone().ok_or_else(absent)
    }

    /// Validates the headers of a Raft call and returns the metadata. An unknown caller is
    /// accepted: it may have joined before this node learned of it, and its vote may be needed.
    fn validate_call(&self, headers: &MetadataMap) -> Result<Metadata, Status> {
        let from = self.local.check(headers)?;
        self.local
            .followers
            .check(from.node)
            .map_err(Status::permission_denied)?;
        let metadata = self.metadata()?;
        match metadata.instance_of(from.node) {
            Some(instance) if instance == from.instance => Ok(metadata),
            Some(instance) => Err(refused(format!(
                "node {} is registered with data directory instance {instance}, not {}",
                from.node, from.instance
            ))),
            None => match metadata.is_removed(from.node) {
                Ok(false) => Ok(metadata),
                Ok(true) => Err(removed(from.node)),
                Err(error) => Err(failed(&error)),
            },
        }
    }

    /// Validates a call that only a known member may make. Returns the metadata and the caller's
    /// ID.
    fn validate_member_call(&self, headers: &MetadataMap) -> Result<(Metadata, u64), Status> {
        let metadata = self.validate_call(headers)?;
        let from = self.local.check(headers)?;
        if metadata.instance_of(from.node).is_none() {
            return Err(Status::unavailable(format!(
                "node {} is not a known member",
                from.node
            )));
        }
        Ok((metadata, from.node))
    }
}

/// Completes when the server is told to stop.
async fn stop_requested(mut stopped: watch::Receiver<bool>) {
    // A dropped sender also means that the server must stop.
    let _ = stopped.wait_for(|is_stopping| *is_stopping).await;
}

fn malformed(error: &io::Error) -> Status {
    tracing::warn!(%error, "malformed peer message");
    Status::invalid_argument(error.to_string())
}

fn failed(error: &impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn check_forwarded(command: &Command, from: u64) -> Result<(), Status> {
    if command
        .origin
        .as_ref()
        .is_some_and(|origin| origin.node != from)
    {
        return Err(refused(format!(
            "node {from} proposed a command on behalf of another node"
        )));
    }
    if command.action.is_none() || command.encoded_len() > COMMAND_BYTES_MAX {
        let reason = "the command is too large or is not supported by this version";
        return Err(refused(reason.to_owned()));
    }
    Ok(())
}

/// Checks that a snapshot is intact and matches its header. No other snapshot may reach Raft, which
/// would replace the state with it.
async fn check_snapshot(
    received: transfer::TempSnapshot,
    vote: &Vote,
    applied: Applied,
) -> Result<(transfer::TempSnapshot, Applied), Status> {
    let term = applied.0.map_or(0, |log_id| log_id.leader_id.term);
    if term > vote.leader_id.term {
        return Err(Status::invalid_argument(
            "the snapshot's term is later than its sender's",
        ));
    }
    let directory = received.directory().database();
    let position = tokio::task::spawn_blocking(move || verify(&directory)).await;
    let position = position.map_err(|error| failed(&error))?;
    let position = position.map_err(|error| malformed(&error))?;
    if position != applied {
        let reason = "the snapshot's log position does not match its header";
        return Err(malformed(&io::Error::new(
            io::ErrorKind::InvalidData,
            reason,
        )));
    }
    Ok((received, applied))
}

#[tonic::async_trait]
impl Raft for Server {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let metadata = self.validate_call(request.metadata())?;
        // End the stream at the first lost or malformed message. The sender then opens a new one.
        let requests = request.into_inner().scan((), |(), message| {
            let message = message.inspect_err(|status| {
                tracing::debug!(%status, "replication stream interrupted");
            });
            let request = message.ok().and_then(|message| {
                let decoded = wire::append_of(message);
                decoded.inspect_err(|error| drop(malformed(error))).ok()
            });
            future::ready(request)
        });
        let replies = metadata.raft().stream_append(requests);
        let recorder = Arc::clone(&self.local.recorder);
        let replies = replies.inspect(move |reply| {
            if matches!(reply, Ok(Ok(_))) {
                recorder.leader_contact();
            }
        });
        let replies = replies.map(|reply| match reply {
            Ok(result) => Ok(wire::appended(result)),
            Err(fatal) => Err(failed(&fatal)),
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let metadata = self.validate_call(request.metadata())?;
        let message = request.into_inner();
        let is_trial = message.is_trial;
        let own = metadata.raft().server_metrics().borrow_watched().vote;
        let request = wire::vote_request_of(message, own).map_err(|error| malformed(&error))?;
        let reply = if is_trial {
            metadata.raft().pre_vote(request).await
        } else {
            metadata.raft().vote(request).await
        };
        let reply = reply.map_err(|error| failed(&error))?;
        Ok(Response::new(wire::voted(&reply)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<InstallSnapshotResponse>, Status> {
        let metadata = self.validate_call(request.metadata())?;
        let received = transfer::receive(&self.receiving, request.into_inner()).await;
        let (head, received) = received.map_err(|error| malformed(&error))?;
        let (vote, applied) = wire::head_of(head).map_err(|error| malformed(&error))?;
        // Install in a separate task: the caller may disconnect, and the received files must exist
        // until the installation completes.
        let installing = tokio::spawn(async move {
            let (received, applied) = check_snapshot(received, &vote, applied).await?;
            let snapshot = Snapshot {
                meta: SnapshotMeta {
                    last_log_id: applied.0,
                    last_membership: applied.1,
                },
                snapshot: received.directory(),
            };
            tracing::info!(position = ?snapshot.meta.last_log_id, "snapshot received");
            let installed = metadata.raft().install_full_snapshot(vote, snapshot).await;
            drop(received);
            let installed = installed.map_err(|fatal| failed(&fatal))?;
            // openraft skips a snapshot whose entries are already committed here. The leader counts
            // them as durable, so they must be synced before the response.
            let synced = metadata.sync_log().await;
            synced.map(|()| installed).map_err(|error| failed(&error))
        });
        let reply = installing.await.map_err(|error| failed(&error))??;
        Ok(Response::new(InstallSnapshotResponse {
            vote: Some(vote_message(&reply.vote)),
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let metadata = self.validate_call(request.metadata())?;
        let TransferLeaderRequest {
            from,
            to,
            last_log_id,
        } = request.into_inner();
        let from = from.ok_or_else(|| {
            Status::invalid_argument("the leadership transfer request has no vote")
        })?;
        let last_log_id = last_log_id.as_ref().map(decode_log_id);
        let transfer = Transfer::new(vote_of(&from), to, last_log_id);
        let reply = metadata.raft().handle_transfer_leader(transfer).await;
        let refusal = match reply.map_err(|fatal| failed(&fatal))? {
            Ok(()) => String::new(),
            Err(refusal) => refusal.to_string(),
        };
        Ok(Response::new(TransferLeaderResponse { refusal }))
    }
}

#[tonic::async_trait]
impl Peer for Server {
    async fn introduce(
        &self,
        _request: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        let local = &self.local;
        Ok(Response::new(IntroduceResponse {
            name: local.name.clone(),
            instance: local.instance.to_string(),
            node: local.node().unwrap_or_default(),
            cluster_id: local.cluster_id().unwrap_or_default().to_owned(),
            members: local.members.clone(),
            feature_level_max: local.feature_level_max,
            address: local.address.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }))
    }

    async fn invite(
        &self,
        request: Request<InviteRequest>,
    ) -> Result<Response<InviteResponse>, Status> {
        let join = request.into_inner().join;
        tracing::info!(join, "received an invitation to join a cluster");
        self.local.invite(join)?;
        Ok(Response::new(InviteResponse {}))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let message = request.into_inner();
        if message.name != self.local.name {
            return Err(refused(format!(
                "`cluster.name` is {:?} on this node but {:?} at {}",
                self.local.name, message.name, message.address
            )));
        }
        let joined = self.metadata()?.admit(message).await?;
        Ok(Response::new(joined))
    }

    async fn change(
        &self,
        request: Request<ChangeRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        let (metadata, _) = self.validate_member_call(request.metadata())?;
        let change = request.into_inner().change;
        let change = change.ok_or_else(|| {
            Status::invalid_argument(
                "this version does not support the requested membership change",
            )
        })?;
        metadata.change_here(change).await?;
        Ok(Response::new(ChangeResponse {}))
    }

    async fn describe(
        &self,
        request: Request<DescribeRequest>,
    ) -> Result<Response<NodeStatus>, Status> {
        let (metadata, from) = self.validate_member_call(request.metadata())?;
        let caller = request.extensions().get::<Caller>();
        let source = caller.and_then(|caller| caller.address.parse::<SocketAddr>().ok());
        // A call through a proxy on this host says nothing about where the member is.
        if let Some(source) = source.map(|source| source.ip().to_canonical())
            && !source.is_loopback()
            && let Some(member) = metadata.peer_of(from)
        {
            names::note_caller(&member.address, source);
        }
        Ok(Response::new(
            metadata.describe_with(&request.get_ref().unreachable),
        ))
    }

    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        let (metadata, from) = self.validate_member_call(request.metadata())?;
        tracing::info!(from, "drain requested through a peer");
        metadata.drain_here();
        Ok(Response::new(DrainResponse {}))
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        let (metadata, from) = self.validate_member_call(request.metadata())?;
        let span = Span::server("raft commit", request.metadata());
        let command = request.into_inner().command;
        let command =
            command.ok_or_else(|| Status::invalid_argument("the request has no command"))?;
        check_forwarded(&command, from)?;
        let response = span.end(metadata.propose_here(command).await);
        let response = Some(response.map_err(|error| failed(&error))?);
        Ok(Response::new(ProposeResponse { response }))
    }

    async fn propose_batch(
        &self,
        request: Request<ProposeBatchRequest>,
    ) -> Result<Response<ProposeBatchResponse>, Status> {
        let (metadata, from) = self.validate_member_call(request.metadata())?;
        let commands = request.into_inner().commands;
        for command in &commands {
            check_forwarded(command, from)?;
        }
        let proposals = commands.into_iter().map(|it| metadata.propose_here(it));
        let responses = future::try_join_all(proposals).await;
        let responses = responses.map_err(|error| failed(&error))?;
        Ok(Response::new(ProposeBatchResponse { responses }))
    }

    async fn release_upload(
        &self,
        request: Request<ReleaseUploadRequest>,
    ) -> Result<Response<ReleaseUploadResponse>, Status> {
        let (metadata, _) = self.validate_member_call(request.metadata())?;
        metadata.release_here(request.into_inner().upload).await;
        Ok(Response::new(ReleaseUploadResponse {}))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let (metadata, _) = self.validate_member_call(request.metadata())?;
        let index = metadata.read_index_here().await;
        let (index, now_ms) = index.map_err(|error| match error {
            Error::TimedOut(_) => {
                Status::aborted("the leader has not applied all committed entries yet")
            }
            error => failed(&error),
        })?;
        Ok(Response::new(ReadIndexResponse { index, now_ms }))
    }
}
