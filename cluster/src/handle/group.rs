//! This node's view of its Raft group, read from the local Raft metrics without contacting peers.

use crate::boxed;
use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::{Watch, WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, OptionalSend, OptionalSync, ServerState};
use tokio::time::sleep;
use tonic::Status;

use super::Metadata;
use crate::consensus::{Peer, TypeConfig};
use crate::error::Error;
use crate::limits::{ALIVE_TIME, FORMER_LEADER_TIME};

/// The current leader, as far as this node knows.
#[derive(Debug)]
pub(super) enum Leader {
    Local,
    Remote((u64, Peer)),
    Unknown,
}

/// A watch of Raft's server metrics.
pub(super) type Role = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Returns a watch that changes with the role, the leader or the members, and closes when Raft stops.
///
/// A follower's server metrics also change with each heartbeat, and each read causes one. Tasks
/// that wait for an election would all wake every time.
pub(super) fn watch_role(mut server: Role) -> Role {
    let lasting = |server: &RaftServerMetrics<TypeConfig>| RaftServerMetrics {
        last_leader_contact: None,
        ..server.clone()
    };
    let (sender, role) = TypeConfig::watch_channel(lasting(&server.borrow_and_update()));
    tokio::spawn(async move {
        while server.changed().await.is_ok() {
            let new = lasting(&server.borrow_and_update());
            sender.send_if_different(new);
        }
    });
    role
}

impl Metadata {
    /// Returns the timeout for something that involves other nodes, given the one for the default
    /// timing. A network that needs a longer election timeout needs this one to be longer too.
    pub fn allow(&self, timeout: Duration) -> Duration {
        self.shared.local.allow(timeout)
    }

    /// Returns the current term.
    pub(super) fn term(&self) -> u64 {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().vote.leader_id.term
    }

    /// Waits until this node is the leader.
    ///
    /// # Errors
    /// [`Error::Stopped`] if Raft has stopped.
    #[boxed]
    pub async fn leading(&self) -> Result<(), Error> {
        until(self.shared.role.clone(), |server| {
            (server.state == ServerState::Leader).then_some(())
        })
        .await
    }

    /// Returns the leader to send requests to.
    pub(super) fn leader(&self) -> Leader {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        match leader {
            Some(node) if node == self.shared.identity.node => Leader::Local,
            Some(node) => match self.peer_of(node) {
                Some(peer) => Leader::Remote((node, peer)),
                None => Leader::Unknown,
            },
            None => Leader::Unknown,
        }
    }

    /// Waits for a request to `leader`, but gives up soon after another node has become the leader.
    /// A former leader with a slow disk responds to nothing until it has saved its new vote.
    pub(super) async fn unless_replaced<T>(
        &self,
        leader: u64,
        request: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let replaced = async {
            let other = |server: &RaftServerMetrics<TypeConfig>| {
                server.current_leader.filter(|it| *it != leader)
            };
            // The watch may still name the predecessor of `leader`.
            let current = |_: &_| other(&self.raft.server_metrics().borrow_watched());
            let replaced = until(self.shared.role.clone(), current).await;
            sleep(FORMER_LEADER_TIME).await;
            replaced
        };
        tokio::select! {
            biased;
            response = request => response,
            Ok(_) = replaced => Err(Status::unavailable("the leader has changed")),
        }
    }

    /// Returns a member's address and instance ID.
    pub(crate) fn peer_of(&self, node: u64) -> Option<Peer> {
        let metrics = self.raft.server_metrics();
        let server = metrics.borrow_watched();
        let membership = server.membership_config.membership();
        membership.get_node(&node).cloned()
    }

    /// Names a member in a message.
    pub(super) fn name_of(&self, node: u64) -> String {
        let address = self.peer_of(node).map(|peer| peer.address);
        crate::conditions::node_name(node, &address.unwrap_or_default())
    }

    /// Returns the instance ID of a member's data directory.
    pub(crate) fn instance_of(&self, node: u64) -> Option<String> {
        self.peer_of(node).map(|peer| peer.instance)
    }

    /// Returns whether the node is in the committed membership, which no later leader can undo.
    pub(super) fn is_settled_member(&self, node: u64) -> bool {
        let metrics = self.raft.server_metrics();
        let server = metrics.borrow_watched();
        let committed = server.committed_membership_config.membership();
        committed.get_node(&node).is_some()
    }

    /// Returns whether the node is a committed voter. False during joint consensus.
    pub(super) fn is_voter(&self, node: u64) -> bool {
        self.settled_voters().contains(&node)
    }

    /// Returns the committed voters. Empty during joint consensus.
    pub(super) fn settled_voters(&self) -> BTreeSet<u64> {
        let metrics = self.raft.server_metrics();
        let server = metrics.borrow_watched();
        let committed = server.committed_membership_config.membership();
        match committed.get_joint_config().as_slice() {
            [voters] => voters.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns whether this node is the only voter, also counting uncommitted membership changes.
    pub(super) fn is_sole_voter(&self) -> bool {
        let metrics = self.raft.server_metrics();
        self.is_sole_voter_in(&metrics.borrow_watched())
    }

    /// Like [`Self::is_sole_voter`], for a caller that has already borrowed the metrics.
    pub(super) fn is_sole_voter_in(&self, server: &RaftServerMetrics<TypeConfig>) -> bool {
        let mut voters = server.membership_config.membership().voter_ids();
        voters.next() == Some(self.shared.identity.node) && voters.next().is_none()
    }

    /// Returns whether a follower has responded recently. Only the leader has this information.
    pub(super) fn is_responsive(&self, node: u64) -> bool {
        self.since_response(node)
            .is_some_and(|age| age < self.allow(ALIVE_TIME))
    }

    /// Returns the time since a member last responded to this leader, or `None` if it has not.
    pub(super) fn since_response(&self, node: u64) -> Option<Duration> {
        if node == self.shared.identity.node {
            return Some(Duration::ZERO);
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let heard = metrics.heartbeat.as_ref()?.get(&node).copied().flatten();
        heard.map(|heard| heard.elapsed())
    }
}

/// Returns the error for a request made while no leader is known.
pub(super) fn no_leader() -> Error {
    Error::Unavailable("this node knows of no leader".into())
}

/// Calls `check` each time the metrics are published, until it returns a value.
///
/// The metrics are locked during the call, so `check` blocks Raft and must not borrow the same
/// metrics again. Of the three kinds, [`Raft::metrics`](openraft::Raft::metrics) is published last,
/// and on every iteration of Raft's loop. A caller that waits on it may also read the other kinds,
/// which are at least as recent, and must keep `check` cheap.
///
/// # Errors
/// [`Error::Stopped`] if Raft has stopped.
pub(super) async fn until<W, M, T>(
    mut metrics: impl WatchReceiver<W, M>,
    mut check: impl FnMut(&M) -> Option<T>,
) -> Result<T, Error>
where
    W: Watch,
    M: OptionalSend + OptionalSync,
{
    loop {
        let found = check(&metrics.borrow_and_update());
        if let Some(found) = found {
            return Ok(found);
        }
        if metrics.changed().await.is_err() {
            return Err(Error::Stopped("Raft has stopped".into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task::yield_now;

    use super::*;
    use crate::consensus::Vote;

    #[tokio::test]
    async fn heartbeats_do_not_change_the_role() {
        let (raft, server) = TypeConfig::watch_channel(RaftServerMetrics {
            id: 1,
            vote: Vote::new_committed(1, 2),
            state: ServerState::Follower,
            current_leader: Some(2),
            last_leader_contact: None,
            membership_config: Default::default(),
            committed_membership_config: Default::default(),
        });
        let (mut role, mut changes) = (watch_role(server), 0);
        for heartbeat in 0..100 {
            let mut server = raft.borrow_watched().clone();
            let at = TypeConfig::now() + Duration::from_secs(heartbeat);
            server.last_leader_contact = Some(at.into());
            server.current_leader = Some(2 + heartbeat / 50);
            raft.send(server).unwrap();
            yield_now().await;
            changes += role.changed().now_or_never().iter().count();
        }
        assert_eq!(
            (changes, role.borrow_watched().current_leader),
            (1, Some(3))
        );
        drop(raft);
        assert!(role.changed().await.is_err());
    }
}
