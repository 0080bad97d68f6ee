//! The startup sequence, from opening Raft until this node is a voter.

use crate::boxed;
use openraft::ChangeMembers;
use roadstead_proto::rpc::peer::change_request::Change;
use tokio::time::Instant;

use super::Metadata;
use super::group::{Leader, until};
use crate::error::{Error, OpenError, with_source};
use crate::formation;
use crate::identity::FIRST_NODE;
use crate::limits::REQUEST_TIMEOUT;
use crate::metadata::state::read;

impl Metadata {
    /// Initializes a new cluster with this node as its only voter, starts an election if this node
    /// is the only voter, or catches up with an existing cluster.
    pub(super) async fn start(&self, is_fresh: bool) -> Result<(), OpenError> {
        let node = self.shared.identity.node;
        // Wait until Raft has started. Before that, its metrics list no members.
        let begun = self.raft.with_raft_state(|_| ()).await;
        begun.map_err(|error| OpenError::Raft(error.into()))?;
        if is_fresh && node == FIRST_NODE {
            let members = std::collections::BTreeMap::from([(node, self.shared.local.peer())]);
            let initialized = self.raft.initialize(members).await;
            initialized.map_err(|error| OpenError::Raft(error.into()))?;
        }
        if !is_fresh && self.is_sole_voter() {
            // No other node can become the leader, so skip the election timeout.
            let elected = self.raft.trigger().elect(false).await;
            elected.map_err(|error| OpenError::Raft(error.into()))?;
        }
        if self.shared.peer_server.is_none() {
            self.require_listener()?;
        }
        if self.shared.peer_server.is_none() || node == FIRST_NODE && is_fresh {
            self.barrier().await?;
            self.check_rollback()?;
            return self.load_cluster_id();
        }
        // Check this before catching up: the leader would send to the registered address forever.
        self.expect_known_address()?;
        // Starting the timer now keeps a catch-up of normal duration out of the log.
        self.catch_up(&mut Some(Instant::now())).await?;
        self.check_rollback()?;
        self.register_address().await?;
        self.load_cluster_id()
    }

    /// Refuses a data directory that is older than the last start that the cluster has counted.
    fn check_rollback(&self) -> Result<(), OpenError> {
        let (node, record) = (self.shared.identity.node, &self.shared.local.record);
        let Some(boot) = record.boot() else {
            return Ok(());
        };
        let member = self.state.view(|view| read::member(view, node));
        if member
            .map_err(Error::Fault)?
            .is_some_and(|member| member.boot > boot)
        {
            record.set_rolled_back();
            return Err(OpenError::Refused(crate::rollback::message(node)));
        }
        record
            .clear()
            .map_err(|error| super::open_error(self.shared.datadir.clone(), error))
    }

    /// Waits until every previously acknowledged write is applied on this node.
    async fn catch_up(&self, logged_at: &mut Option<Instant>) -> Result<(), OpenError> {
        loop {
            match self.barrier().await {
                Ok(_) => {
                    self.board().facts().wait_reason = None;
                    return Ok(());
                }
                Err(error @ (Error::Stopped(_) | Error::Removed(_))) => return Err(error.into()),
                Err(error) => {
                    let reason = self
                        .leader_report()
                        .unwrap_or_else(|| self.quorum_report(&error));
                    self.board().facts().wait_reason = Some(reason.clone());
                    formation::pause(logged_at, &reason).await;
                }
            }
        }
    }

    /// Adds the members that do not respond to `error`.
    fn quorum_report(&self, error: &Error) -> String {
        let mut parts = vec![with_source(error)];
        for (node, peer) in self.others() {
            if let Err(failure) = self.polled_status(node) {
                let address = peer.address;
                parts.push(format!(
                    "node {node} at {address} is unreachable ({failure})"
                ));
            }
        }
        parts.join("; ")
    }

    /// Says why this node has not caught up, if a member that it reaches leads a quorum.
    fn leader_report(&self) -> Option<String> {
        let others = self.others().into_iter();
        let statuses = others.filter_map(|(node, _)| self.polled_status(node).ok());
        let leaders = statuses.filter(|status| status.role == "leader");
        let leader = leaders.max_by_key(|status| status.term)?;
        let report = leader.report.filter(|report| report.has_leader)?;
        let (own, leader) = (self.shared.identity.node, leader.node);
        let link = report.links.iter().find(|link| link.node == own);
        Some(match link.filter(|link| !link.error.is_empty()) {
            Some(link) => format!(
                "the leader, {}, cannot connect to this node at {}: {}; check the \
                 firewall, and that the name resolves to this node's current IP address",
                self.name_of(leader),
                self.address(),
                link.error
            ),
            None => format!("catching up with the leader, {}", self.name_of(leader)),
        })
    }

    /// Promotes this node to voter after it has joined. The quorum may depend on it from then on,
    /// so run every startup check that can fail before this call.
    ///
    /// # Errors
    /// [`OpenError`] if the node was removed or has stopped.
    #[boxed]
    pub async fn vote(&self) -> Result<(), OpenError> {
        if self.shared.peer_server.is_none() {
            return Ok(());
        }
        let mut logged_at = Some(Instant::now());
        loop {
            // Catching up also reveals whether this node was removed or already promoted.
            self.catch_up(&mut logged_at).await?;
            if self.is_voter(self.shared.identity.node) {
                return Ok(());
            }
            if let Err(status) = self.promote_self().await {
                formation::pause(&mut logged_at, status.message()).await;
            }
        }
    }

    /// Rejects a member of a larger cluster that has no peer listener. It could still win
    /// elections, although no peer can reach it.
    fn require_listener(&self) -> Result<(), OpenError> {
        let others = {
            let applied = self.state.applied();
            let (_, membership) = applied.map_err(|error| OpenError::Raft(error.into()))?;
            let nodes = membership.membership().nodes();
            nodes
                .filter(|(id, _)| **id != self.shared.identity.node)
                .count()
        };
        if others == 0 {
            return Ok(());
        }
        Err(OpenError::Refused(format!(
            "this node is one of {} members and must be reachable by its peers; restore its \
             `cluster.listen` setting",
            others + 1
        )))
    }

    /// Rejects an advertised address that differs from the registered one. A node that was removed
    /// while it was down has not learned that yet, so it is checked against its former address.
    fn expect_known_address(&self) -> Result<(), OpenError> {
        let own = self.shared.local.peer();
        match self.peer_of(self.shared.identity.node) {
            Some(known) if known != own && !self.is_sole_voter() => {
                Err(OpenError::Refused(format!(
                    "this node is registered as {}, but `cluster.advertise` is {}; keep the \
                     registered address and update its DNS record, or remove the node, delete its \
                     `cluster.datadir` and rejoin",
                    known.address, own.address
                )))
            }
            // A node that knows it was removed has no registered address. Its removal is reported
            // elsewhere.
            _ => Ok(()),
        }
    }

    /// Registers this node's advertised address if it changed, which only a sole voter may do.
    async fn register_address(&self) -> Result<(), OpenError> {
        self.expect_known_address()?;
        let (node, own) = (self.shared.identity.node, self.shared.local.peer());
        if self.peer_of(node).is_none_or(|known| known == own) {
            return Ok(());
        }
        let nodes = std::collections::BTreeMap::from([(node, own)]);
        let changed = self
            .raft
            .change_membership(ChangeMembers::SetNodes(nodes), true);
        let changed = changed.await.map_err(|error| OpenError::Raft(error.into()));
        changed.map(drop)
    }

    async fn promote_self(&self) -> Result<(), tonic::Status> {
        let node = self.shared.identity.node;
        match self.leader() {
            Leader::Local => self.change_here(Change::Promote(node)).await,
            Leader::Remote(leader) => {
                let calls = &self.shared.calls;
                let change = Change::Promote(node);
                calls
                    .change(&leader, change, self.allow(REQUEST_TIMEOUT))
                    .await
            }
            Leader::Unknown => Err(tonic::Status::unavailable("no leader is elected")),
        }
    }

    /// Loads the cluster ID from the state, if the cluster is bootstrapped.
    fn load_cluster_id(&self) -> Result<(), OpenError> {
        let settings = self.state.view(|view| read::settings(view));
        let settings = settings.map_err(Error::Fault)?;
        // A node that joined before the bootstrapping node wrote the marker could mark a different
        // store.
        if let Some(settings) = settings.filter(|settings| settings.marker_written) {
            self.set_bootstrapped(&settings.cluster_id, settings.incarnation);
        }
        Ok(())
    }

    /// Records that the cluster is bootstrapped with this ID, which allows other nodes to join.
    pub fn set_bootstrapped(&self, cluster_id: &str, incarnation: u64) {
        let id = format!("{cluster_id}/{incarnation}");
        self.shared.local.set_cluster_id(&id);
    }

    /// Waits until every member that this node bootstrapped the cluster with is a voter or was
    /// removed. Returns immediately on other nodes and after a restart.
    #[boxed]
    pub async fn formed(&self) {
        let founders = self.shared.initial_members.len();
        let (mut voters, mut expected) = (0, founders);
        while voters < expected {
            let progress = until(self.raft.metrics(), |_| {
                // This is 0 during joint consensus.
                let vote = self.settled_voters().len();
                let found = (vote, founders.saturating_sub(self.count_removed()));
                (vote > 0 && found != (voters, expected)).then_some(found)
            });
            // If Raft has stopped, there is nothing to wait for.
            let Ok(found) = progress.await else { return };
            (voters, expected) = found;
            if voters < expected {
                tracing::info!("waiting for the other members: {voters} of {expected} are voters");
            }
        }
    }

    fn count_removed(&self) -> usize {
        let members = self.state.view(|view| read::members(view));
        // An unreadable state stops the node anyway.
        let members = members.unwrap_or_default();
        members.iter().filter(|(_, member)| member.removed).count()
    }
}
