//! Cluster membership: changes, leadership transfer and draining.
//!
//! Any node accepts a change and forwards it to the leader. A change that would leave the cluster
//! without a quorum is rejected before anything is modified.

use crate::boxed;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use roadstead_proto::Digest;
use roadstead_proto::rpc::metadata::RemoveNode;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::peer::NodeStatus;
use roadstead_proto::rpc::peer::change_request::Change;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::group::{Leader, until};
use super::leader::refused;
use super::{MemberStatus, Metadata, stopped};
use crate::conditions::node_name;
use crate::consensus::Peer;
use crate::error::{Error, with_source};
use crate::limits::{CHANGE_TIME, DESCRIBE_TIME, PROMOTED_LAG_MAX, RETRY_AFTER, TRANSFER_TIME};
use crate::metadata::Fault;
use crate::metadata::state::read;
use crate::network::calls;

impl Metadata {
    /// Invites the new node at `address` to join this cluster, waits until it is a voter, and
    /// returns its ID.
    ///
    /// # Errors
    /// `FailedPrecondition` if the node already belongs to a cluster. `Unavailable` if it is
    /// unreachable or has not caught up yet.
    #[boxed]
    pub async fn add(&self, address: &str) -> Result<u64, Status> {
        let local = &self.shared.local;
        if local.address.is_empty() {
            return Err(Status::failed_precondition(
                "clustering is not enabled on this node; set `cluster.listen` and restart it",
            ));
        }
        let found = calls::introduce(address, local).await;
        let found = found.map_err(|status| {
            Status::unavailable(format!("{address} is unreachable: {}", status.message()))
        })?;
        if found.node != 0 {
            return Err(Status::failed_precondition(format!(
                "{address} is already node {} of a cluster",
                found.node
            )));
        }
        calls::invite(address, local, local.address.clone()).await?;
        let voter = until(self.raft.metrics(), |metrics| {
            let mut nodes = metrics.membership_config.membership().nodes();
            let (node, _) = nodes.find(|(_, peer)| peer.instance == found.instance)?;
            self.is_voter(*node).then_some(*node)
        });
        match timeout(CHANGE_TIME, voter).await {
            Ok(voter) => voter.map_err(|error| Status::unavailable(with_source(&error))),
            Err(_elapsed) => Err(Status::unavailable(format!(
                "{address} was invited but is not a voter yet; check its log and `roadstead \
                 cluster status`"
            ))),
        }
    }

    /// Sends a promotion, removal or leadership transfer to the leader, and waits until it
    /// completes. Repeating a completed change succeeds.
    ///
    /// # Errors
    /// `NotFound` for an unknown node, `FailedPrecondition` with the remedy, or `Unavailable` if
    /// the caller can retry.
    #[boxed]
    pub async fn change(&self, change: Change) -> Result<(), Status> {
        if let Err(error @ Error::Unavailable(_)) = self.barrier().await {
            return Err(Status::unavailable(format!(
                "{error}; {}",
                Error::QUORUM_HINT
            )));
        }
        let deadline = Instant::now() + CHANGE_TIME;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let attempt = match self.leader() {
                Leader::Local => self.change_here(change).await,
                Leader::Remote(leader) => self.shared.calls.change(&leader, change, left).await,
                Leader::Unknown => Err(Status::unavailable("no leader is elected")),
            };
            match attempt {
                Err(status)
                    if status.code() == Code::Unavailable
                        && Instant::now() + RETRY_AFTER < deadline => {}
                Err(status) if status.code() == Code::Unavailable => {
                    return Err(Status::unavailable(format!(
                        "the membership change did not complete within {CHANGE_TIME:?}: {}; check \
                         for a quorum with `roadstead cluster status`",
                        status.message()
                    )));
                }
                response => return response,
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Performs a change. Requires that this node is the leader.
    ///
    /// # Errors
    /// As [`Self::change`].
    pub(crate) async fn change_here(&self, change: Change) -> Result<(), Status> {
        self.finish_change().await?;
        match change {
            Change::Promote(node) => self.promote_here(node).await,
            Change::Remove(node) => self.remove_here(node).await,
            Change::Transfer(to) => self.transfer_leadership(to).await.map(drop),
        }
    }

    /// Completes a change that an earlier leader left in joint consensus. Until then, every commit
    /// needs a majority of both configurations.
    pub(super) async fn finish_change(&self) -> Result<(), Status> {
        let is_joint = {
            let metrics = self.raft.server_metrics();
            let server = metrics.borrow_watched();
            let committed = server.committed_membership_config.membership();
            committed.get_joint_config().len() > 1
        };
        if !is_joint {
            return Ok(());
        }
        // An empty change moves to the target configuration of the joint one.
        let change = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.change_voters(change, "interrupted membership change completed".to_owned())
            .await
    }

    /// Checks that a node has caught up and that a majority of the resulting voters is reachable.
    /// Otherwise the promotion would leave the cluster without a quorum.
    async fn check_promotion(&self, node: u64) -> Result<(), Status> {
        let members = self.describe_all().await.map_err(internal)?;
        let Some(status) = status_of(&members, node) else {
            return Err(Status::failed_precondition(format!(
                "{} is unreachable; start it or remove it",
                self.name_of(node)
            )));
        };
        let last = self.status().last_log_index;
        if status.last_applied_index + PROMOTED_LAG_MAX < last {
            return Err(Status::unavailable(format!(
                "{} has not caught up yet: it is at entry {} of {last}",
                self.name_of(node),
                status.last_applied_index
            )));
        }
        let mut voters = self.settled_voters();
        voters.insert(node);
        check_quorum(&voters, &members, &format!("with {}", self.name_of(node)))
    }

    async fn promote_here(&self, node: u64) -> Result<(), Status> {
        if self.is_voter(node) {
            return Ok(());
        }
        if self.instance_of(node).is_none() || self.is_removed(node).map_err(internal)? {
            return Err(unknown(node));
        }
        let _changing = self.shared.changing.lock().await;
        self.check_promotion(node).await?;
        self.change_voters(
            ChangeMembers::AddVoterIds(BTreeSet::from([node])),
            format!("{} promoted to voter", self.name_of(node)),
        )
        .await
    }

    /// Removes a node in a separate task, so that both steps complete even if the caller is
    /// cancelled.
    async fn remove_here(&self, node: u64) -> Result<(), Status> {
        let metadata = self.clone();
        let removing = async move { metadata.remove(node).await };
        let removed = self.shared.runtime.spawn(removing).await;
        removed.map_err(|error| Status::unavailable(error.to_string()))?
    }

    pub(super) async fn remove(&self, node: u64) -> Result<(), Status> {
        let _changing = self.shared.changing.lock().await;
        let row = self.state.view(|view| read::member(view, node));
        let row = row.map_err(internal)?;
        let is_member = self.instance_of(node).is_some();
        match row {
            None if !is_member => return Err(unknown(node)),
            Some(row) if row.removed && !is_member => return Ok(()),
            _ => {}
        }
        if is_member {
            let voters = self.settled_voters();
            if voters.is_empty() {
                return Err(Status::unavailable(
                    "another membership change is in progress",
                ));
            }
            let ids = BTreeSet::from([node]);
            let change = if voters.contains(&node) {
                self.check_quorum_without(node, &voters).await?;
                if node == self.shared.identity.node {
                    self.transfer_leadership(0).await?;
                    return Err(Status::unavailable(
                        "leadership was transferred away from the node being removed; retry the \
                         removal",
                    ));
                }
                ChangeMembers::RemoveVoters(ids)
            } else {
                ChangeMembers::RemoveNodes(ids)
            };
            let log_message = format!("{} removed from the membership", self.name_of(node));
            self.change_voters(change, log_message).await?;
        }
        // Mark the node as removed only after it has left the membership. Until then, its vote may
        // be needed.
        let removed = self.propose(Action::RemoveNode(RemoveNode { node })).await;
        let removed = removed.map_err(|error| Status::unavailable(with_source(&error)));
        removed.map(drop)
    }

    /// Checks that the remaining voters have a reachable quorum without `node`.
    async fn check_quorum_without(&self, node: u64, voters: &BTreeSet<u64>) -> Result<(), Status> {
        let mut left = voters.clone();
        left.remove(&node);
        if left.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{} is the only voter; add another node before removing it",
                self.name_of(node)
            )));
        }
        // Query the members now, because a follower may have failed since its last heartbeat.
        let members = self.describe_all().await;
        let members = members.map_err(internal)?;
        check_quorum(&left, &members, &format!("without {}", self.name_of(node)))
    }

    /// Runs a membership change in a separate task, so that both steps of joint consensus complete
    /// even if the caller is cancelled.
    async fn change_voters(
        &self,
        change: ChangeMembers<u64, Peer>,
        log_message: String,
    ) -> Result<(), Status> {
        let raft = self.raft.clone();
        let changing = self.shared.runtime.spawn(async move {
            let changed = raft.change_membership(change, false).await;
            changed.map(|_| tracing::info!("{log_message}"))
        });
        let changed = timeout(CHANGE_TIME, changing).await;
        let changed = changed.map_err(|_elapsed| {
            Status::deadline_exceeded(
                "the membership change has started and is waiting for a quorum",
            )
        })?;
        let changed = changed.map_err(|error| Status::unavailable(error.to_string()))?;
        changed.map_err(|error| Status::unavailable(with_source(&refused(error))))
    }

    /// Transfers leadership from this node to `to`, or to the most up-to-date reachable voter if
    /// `to` is 0. Returns the new leader.
    ///
    /// # Errors
    /// `FailedPrecondition` if no suitable voter exists. `Unavailable` if the transfer times out.
    #[boxed]
    pub async fn transfer_leadership(&self, to: u64) -> Result<u64, Status> {
        let own = self.shared.identity.node;
        if to == own {
            return Ok(own);
        }
        let wanted = to;
        let to = self.successor(to)?;
        let result = self.raft.trigger().transfer_leader(to).await;
        result.map_err(|fatal| Status::unavailable(with_source(&stopped(fatal))))?;
        let moved = until(self.raft.server_metrics(), |metrics| {
            metrics.current_leader.filter(|leader| *leader != own)
        });
        let limit = self.allow(TRANSFER_TIME);
        match timeout(limit, moved).await {
            Ok(Ok(leader)) if wanted > 0 && leader != wanted => {
                Err(Status::failed_precondition(format!(
                    "{} became the leader instead of {}",
                    self.name_of(leader),
                    self.name_of(wanted)
                )))
            }
            Ok(leader) => {
                let leader = leader.map_err(|error| Status::unavailable(with_source(&error)))?;
                tracing::info!(leader, "leadership transferred");
                Ok(leader)
            }
            Err(_elapsed) => Err(Status::unavailable(format!(
                "{} did not become the leader within {limit:?}",
                self.name_of(to)
            ))),
        }
    }

    fn successor(&self, to: u64) -> Result<u64, Status> {
        let own = self.shared.identity.node;
        let mut others = self.settled_voters();
        others.remove(&own);
        if to > 0 {
            let refused = |reason: &str| {
                let status = "run `roadstead cluster status` to list the reachable voters";
                Err(Status::failed_precondition(format!(
                    "{} {reason}; {status}",
                    self.name_of(to)
                )))
            };
            return match (others.contains(&to), self.is_responsive(to)) {
                (false, _) => refused("is not a voter"),
                (true, false) => refused("is unreachable"),
                (true, true) => Ok(to),
            };
        }
        let matched = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.replication.clone().unwrap_or_default()
        };
        // A draining node would only have to hand over again, possibly without a quorum.
        let status_of = |node: &u64| self.polled_status(*node).unwrap_or_default();
        let alive = others
            .into_iter()
            .filter(|node| self.is_responsive(*node) && !status_of(node).is_draining);
        // A read-only leader does not archive the metadata.
        let rank = |node: &u64| {
            let report = status_of(node).report.unwrap_or_default();
            let position = matched.get(node).copied().flatten();
            (!report.is_deferring, !report.is_read_only, position)
        };
        alive.max_by_key(rank).ok_or_else(|| {
            Status::failed_precondition(
                "cannot transfer leadership: no other voter is reachable, except draining ones",
            )
        })
    }

    /// Prepares for a graceful shutdown. A leader persists cluster time and transfers leadership to
    /// another voter. If that fails, the remaining voters hold an election.
    #[boxed]
    pub async fn leave(&self) {
        // Without a quorum the write cannot complete, and the node must stop anyway.
        let _elapsed = timeout(TRANSFER_TIME, self.persist_time()).await;
        if !self.status().is_leader || self.is_sole_voter() {
            return;
        }
        if let Err(status) = self.transfer_leadership(0).await {
            tracing::warn!(reason = status.message(), "leadership transfer failed");
        }
    }

    /// Requests that a member finish its current work and stop.
    ///
    /// # Errors
    /// `NotFound` for an unknown node, or `Unavailable` if it is unreachable.
    #[boxed]
    pub async fn drain(&self, node: u64) -> Result<(), Status> {
        if node == self.shared.identity.node {
            self.drain_here();
            return Ok(());
        }
        let there = (node, self.peer_of(node).ok_or_else(|| unknown(node))?);
        let reported = self
            .shared
            .calls
            .drain(&there, self.allow(DESCRIBE_TIME))
            .await;
        reported.map_err(|status| {
            Status::unavailable(format!(
                "{} is unreachable ({}); it may have stopped already",
                self.name_of(node),
                status.message()
            ))
        })
    }

    pub(crate) fn drain_here(&self) {
        self.set_draining();
        self.shared.drains.notify_one();
    }

    /// Completes when a drain of this node is requested.
    #[boxed]
    pub async fn drained(&self) {
        self.shared.drains.notified().await;
    }

    /// Marks this node as draining in its status.
    pub fn set_draining(&self) {
        self.shared.is_draining.store(true, Ordering::Release);
    }

    /// Returns the last applied index and a hash of the state at that index. Blocks while it reads
    /// the whole state.
    ///
    /// # Errors
    /// [`Fault`] if the state cannot be read.
    pub fn hash_state(&self) -> Result<(u64, Digest), Fault> {
        self.state.hash()
    }

    /// Returns whether the local state marks the node as removed.
    pub(crate) fn is_removed(&self, node: u64) -> Result<bool, Fault> {
        let row = self.state.view(|view| read::member(view, node))?;
        Ok(row.is_some_and(|row| row.removed))
    }
}

/// Returns the status that a member reported, or `None` if it did not respond.
fn status_of(members: &[MemberStatus], node: u64) -> Option<&NodeStatus> {
    let member = members.iter().find(|member| member.node == node)?;
    member.status.as_ref().ok()
}

/// Checks that a majority of `voters` responded. `when` describes the change in the error message.
fn check_quorum(
    voters: &BTreeSet<u64>,
    members: &[MemberStatus],
    when: &str,
) -> Result<(), Status> {
    let unreachable = voters
        .iter()
        .filter(|voter| status_of(members, **voter).is_none());
    let name = |voter: &u64| {
        let member = members.iter().find(|member| member.node == *voter);
        node_name(*voter, member.map_or("", |member| &member.address))
    };
    let unreachable: Vec<String> = unreachable.map(name).collect();
    let needed = voters.len() / 2 + 1;
    if voters.len() - unreachable.len() >= needed {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "{when} the cluster would lose its quorum: it would have {} voters and need {needed}, but \
         these nodes are unreachable: {}; start or remove them first",
        voters.len(),
        unreachable.join(", ")
    )))
}

fn internal(fault: Fault) -> Status {
    Status::internal(fault.to_string())
}

fn unknown(node: u64) -> Status {
    Status::not_found(format!(
        "no member has ID {node}; run `roadstead cluster status` to list the members"
    ))
}
