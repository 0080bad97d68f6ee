//! Operations that run on the leader: appending commands and admitting nodes.

use std::sync::atomic::Ordering;

use futures::StreamExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::WriteOption;
use prost::Message;
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdmitNode, Admitted, Command, Response};
use roadstead_proto::rpc::peer::{JoinRequest, JoinResponse};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::group::{Leader, until};
use super::{Metadata, StateRaft, stopped};
use crate::clock::unix_ms;
use crate::consensus::{Peer, Proposal, TypeConfig};
use crate::error::Error;
use crate::metadata::state::read;
use crate::network::calls;
use crate::outcome::CommandError;

impl Metadata {
    /// Returns the Raft instance, for the peer server.
    pub(crate) fn raft(&self) -> &StateRaft {
        &self.raft
    }

    /// Stamps a command with the time, appends it and waits until it is applied. Requires that this
    /// node is the leader.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the caller should retry, possibly on a new leader. The command may
    /// have been applied.
    pub(crate) async fn propose_here(&self, mut command: Command) -> Result<Response, Error> {
        let limit = self.shared.proposal_timeout;
        let deadline = Instant::now() + limit;
        let term = self.term();
        // Check the cached flag first: every proposal passes here, and only the few that must wait
        // should subscribe to Raft's metrics.
        if !self.has_own_entry(term) {
            timeout_at(deadline, self.wait_for_own_entry(term))
                .await
                .map_err(|_elapsed| Error::TimedOut(limit))??;
        }
        command.now_ms = self.clock_here(term)?;
        command.unix_ms = unix_ms();
        point(Point::Propose);
        let (raft, bytes) = ((*self.raft).clone(), command.encoded_len());
        let send = move |commands| append(raft.clone(), commands);
        let proposed = self.shared.appends.submit(command, bytes, send);
        match timeout_at(deadline, proposed).await {
            Ok(Ok(Ok(response))) => {
                point(Point::Proposed);
                Ok(response)
            }
            Ok(Ok(Err(error))) => Err(error),
            Ok(Err(ended)) => Err(Error::Stopped(ended.into())),
            Err(_elapsed) => Err(Error::TimedOut(limit)),
        }
    }

    /// Waits until an entry of `term` is applied. Before that, entries of earlier terms may be
    /// unapplied, so the base of the term's clock is unknown.
    async fn wait_for_own_entry(&self, term: u64) -> Result<(), Error> {
        let is_applied = until(self.raft.metrics(), |_| {
            if self.has_own_entry(term) {
                return Some(true);
            }
            let is_over = !matches!(self.leader(), Leader::Local) || self.term() != term;
            is_over.then_some(false)
        });
        if is_applied.await? {
            Ok(())
        } else {
            Err(Error::Unavailable("the leader has changed".into()))
        }
    }

    /// Returns whether the first entry of `term`, which this node leads, is applied.
    pub(super) fn has_own_entry(&self, term: u64) -> bool {
        if self.shared.own_entry_in_term.load(Ordering::Acquire) == term {
            return true;
        }
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        let has_own_entry = applied.is_some_and(|log_id| log_id.leader_id.term == term);
        if has_own_entry {
            self.shared.own_entry_in_term.store(term, Ordering::Release);
        }
        has_own_entry
    }

    /// Returns cluster time on this node, the leader of `term`. All entries of earlier terms must
    /// be applied.
    pub(super) fn clock_here(&self, term: u64) -> Result<u64, Error> {
        let applied = || self.state.view(|view| read::now_ms(view));
        Ok(self.shared.clock.now_ms(term, applied)?)
    }

    /// Admits a new node as a learner. A follower forwards the request to the leader.
    ///
    /// # Errors
    /// `FailedPrecondition`, with the remedy, if the node must not join. `Unavailable` if it can
    /// retry.
    pub(crate) async fn admit(&self, request: JoinRequest) -> Result<JoinResponse, Status> {
        let leader = match self.leader() {
            Leader::Local => None,
            Leader::Remote((_, peer)) if !request.is_forwarded => Some(peer),
            _ => return Err(Status::unavailable("no leader is elected")),
        };
        if let Some(peer) = leader {
            let request = JoinRequest {
                is_forwarded: true,
                ..request
            };
            let limit = self.shared.proposal_timeout;
            return calls::join(&peer.address, &self.shared.local, request, limit).await;
        }
        self.admit_or_replace(request).await
    }

    /// Admits a node whose address is free. Requires that this node is the leader.
    pub(super) async fn admit_here(&self, request: JoinRequest) -> Result<JoinResponse, Status> {
        let unavailable = |error: &Error| Status::unavailable(crate::error::with_source(error));
        // No node may join before the bootstrapping node has assigned the cluster ID.
        let bootstrapping = || Status::unavailable("the cluster is still bootstrapping");
        let cluster_id = self.shared.local.cluster_id().ok_or_else(bootstrapping)?;
        let admit = AdmitNode {
            instance: request.instance.clone(),
            address: request.address.clone(),
            feature_level_max: request.feature_level_max,
            version: request.version,
        };
        let node = match self.execute(Action::AdmitNode(admit)).await {
            Ok(Admitted { node }) => node,
            Err(CommandError::Failed(error)) => return Err(unavailable(&error)),
            Err(_) => {
                return Err(Status::failed_precondition(format!(
                    "cannot admit {}: either a member with a different data directory has that \
                     address, or this version of roadstead does not support the cluster's feature \
                     level. If the node lost its data directory, run `roadstead cluster remove` \
                     before reusing its address, or set `cluster.autoreplace`",
                    request.address
                )));
            }
        };
        let peer = Peer {
            instance: request.instance,
            address: request.address,
        };
        // Check the committed membership, because the next leader may undo an uncommitted change.
        if !self.is_settled_member(node) {
            let added = self.raft.add_learner(node, peer.clone(), false).await;
            added.map_err(|error| unavailable(&refused(error)))?;
            tracing::info!(node, address = peer.address, "node joined as learner");
        }
        Ok(JoinResponse {
            node,
            cluster_id: cluster_id.to_owned(),
        })
    }
}

/// Appends commands to the log and waits until they are applied.
///
/// Must not be cancelled: after Raft has stopped, that makes openraft panic on the next call.
async fn append(raft: StateRaft, commands: Vec<Command>) -> Vec<Result<Response, Error>> {
    let count = commands.len();
    let proposals: Vec<_> = commands.into_iter().map(|it| Proposal(it.into())).collect();
    let results = match raft
        .client_write_many(proposals, WriteOption::default())
        .await
    {
        Ok(results) => results,
        Err(fatal) => return (0..count).map(|_| Err(stopped(fatal.clone()))).collect(),
    };
    let responses = results.map(|result| match result {
        Ok(Ok(written)) => Ok(written.response),
        Ok(Err(error)) => Err(Error::Unavailable(error.into())),
        Err(fatal) => Err(stopped(fatal)),
    });
    responses.collect().await
}

pub(super) fn refused(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Error {
    match error {
        RaftError::Fatal(fatal) => stopped(fatal),
        RaftError::APIError(error) => Error::Unavailable(error.into()),
    }
}
