//! The status of this node and of the other members.

use crate::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use futures::future;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use roadstead_proto::rpc::peer::{NodeReport, NodeStatus};
use roadstead_proto::rpc::state::{Member, Settings};
use rustix::fs::statvfs;
use tokio::time::timeout;

use super::Metadata;
use super::group::Leader;
use crate::consensus::Peer;
use crate::limits::DESCRIBE_TIME;
use crate::metadata::Fault;
use crate::metadata::state::read;
use crate::mutex::lock;

/// The cluster as one node sees it.
#[derive(Debug)]
pub struct Members {
    /// `cluster.name`. Empty for a standalone node.
    pub name: String,
    /// The replicated cluster settings.
    pub settings: Settings,
    /// Whether a quorum responded. If not, the other fields may be stale.
    pub has_quorum: bool,
    /// The leader, as far as this node knows.
    pub leader: Option<u64>,
    /// The members that have not been removed, ordered by ID.
    pub members: Vec<MemberStatus>,
}

/// The status of one member.
#[derive(Debug)]
pub struct MemberStatus {
    /// The node ID.
    pub node: u64,
    /// The peer address. Empty for a standalone node.
    pub address: String,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// The highest feature level that the member supports, as reported at its last start.
    pub feature_level_max: u64,
    /// The status that the member reported, or the reason why it is unavailable.
    pub status: Result<NodeStatus, String>,
}

/// The rows that a status needs, as last read. A node with damaged files uses them to step aside,
/// to transfer its leadership and to report its conditions.
#[derive(Debug, Default)]
pub(super) struct LastRead {
    settings: Mutex<Option<Settings>>,
    members: Mutex<Option<Vec<(u64, Member)>>>,
}

impl Metadata {
    /// Queries the status of every member. Works without a quorum.
    ///
    /// # Errors
    /// [`Fault`] if the local state cannot be read.
    #[boxed]
    pub async fn members(&self) -> Result<Members, Fault> {
        let result = timeout(self.allow(DESCRIBE_TIME), self.barrier());
        let (passed, members) = future::join(result, self.describe_all()).await;
        self.summarize(matches!(passed, Ok(Ok(_))), members?)
    }

    /// Like [`Self::members`], but returns immediately with what the members reported last.
    ///
    /// # Errors
    /// [`Fault`] if the local state cannot be read.
    pub fn polled_members(&self) -> Result<Members, Fault> {
        let members = self.list(|node| self.polled_status(node))?;
        self.summarize(self.statistics().has_leader, members)
    }

    /// Returns `rows` and stores them in `last`, which replaces them once the state is damaged.
    fn or_last_read<T: Clone>(
        &self,
        rows: Result<T, Fault>,
        last: &Mutex<Option<T>>,
    ) -> Result<T, Fault> {
        match rows {
            Ok(rows) => {
                *lock(last) = Some(rows.clone());
                Ok(rows)
            }
            Err(fault) if self.state.damage().is_some() => lock(last).clone().ok_or(fault),
            Err(fault) => Err(fault),
        }
    }

    fn summarize(&self, has_quorum: bool, members: Vec<MemberStatus>) -> Result<Members, Fault> {
        let settings = self.state.view(|view| read::settings(view));
        let settings = settings.map(Option::unwrap_or_default);
        Ok(Members {
            name: self.shared.local.name.clone(),
            settings: self.or_last_read(settings, &self.shared.last_read.settings)?,
            has_quorum,
            leader: match self.leader() {
                Leader::Local => Some(self.shared.identity.node),
                Leader::Remote((node, _)) => Some(node),
                Leader::Unknown => None,
            },
            members,
        })
    }

    pub(super) async fn describe_all(&self) -> Result<Vec<MemberStatus>, Fault> {
        let others = self.others();
        let requests = others
            .iter()
            .map(|there| async { (there.0, self.describe_peer(there).await) });
        let mut responses = BTreeMap::from_iter(future::join_all(requests).await);
        self.list(|node| {
            responses
                .remove(&node)
                .unwrap_or_else(|| self.polled_status(node))
        })
    }

    /// Lists the members. `status_of` provides the status of each one except this node.
    fn list(
        &self,
        mut status_of: impl FnMut(u64) -> Result<NodeStatus, String>,
    ) -> Result<Vec<MemberStatus>, Fault> {
        let known = self.state.view(|view| read::members(view));
        let known = self.or_last_read(known, &self.shared.last_read.members)?;
        let (voters, peers) = {
            let metrics = self.raft.server_metrics();
            let server = metrics.borrow_watched();
            let membership = server.membership_config.membership();
            let voters: BTreeSet<u64> = membership.voter_ids().collect();
            let peers: Vec<(u64, Peer)> = membership
                .nodes()
                .map(|(node, peer)| (*node, peer.clone()))
                .collect();
            (voters, peers)
        };
        let result = peers.iter().map(|(node, peer)| {
            let status = if *node == self.shared.identity.node {
                Ok(self.describe())
            } else {
                status_of(*node).map_err(|failure| self.shared.peers.explain(*node, failure))
            };
            let row = known.iter().find(|(known, _)| known == node);
            MemberStatus {
                node: *node,
                address: peer.address.clone(),
                is_voter: voters.contains(node),
                feature_level_max: row.map_or(0, |(_, row)| row.feature_level_max),
                status,
            }
        });
        let mut members = Vec::from_iter(result);
        // A node whose join or removal was interrupted between its two steps still occupies its
        // address, so list it too.
        let is_interrupted = |(node, row): &&(u64, Member)| {
            !row.removed && !peers.iter().any(|(known, _)| known == node)
        };
        members.extend(
            known
                .iter()
                .filter(is_interrupted)
                .map(|(node, row)| MemberStatus {
                    node: *node,
                    address: row.address.clone(),
                    is_voter: false,
                    feature_level_max: row.feature_level_max,
                    status: Err(
                        "its join or removal was interrupted; run `roadstead cluster remove`"
                            .to_owned(),
                    ),
                }),
        );
        members.sort_by_key(|member| member.node);
        Ok(members)
    }

    /// This node's role, log positions and disk space.
    pub fn describe(&self) -> NodeStatus {
        self.describe_with(&[])
    }

    /// Like [`Self::describe`], with the recent status of members that the caller cannot reach.
    pub(crate) fn describe_with(&self, unreachable: &[u64]) -> NodeStatus {
        let (others, peers) = (self.others(), &self.shared.peers);
        let wanted = others.iter().filter(|(node, _)| unreachable.contains(node));
        let statistics = self.statistics();
        let mut posted = self.board().status();
        let report = NodeReport {
            has_leader: statistics.has_leader,
            apply_lag: statistics.apply_lag,
            // The leader's lease must outlast two round trips and a heartbeat interval.
            round_trip_max_ms: self.raft.config().election_timeout_min / 2,
            links: others.iter().map(|(node, _)| peers.link(*node)).collect(),
            relayed: wanted
                .filter_map(|(node, _)| self.relayed_status(*node))
                .collect(),
            trust: self
                .shared
                .local
                .tls
                .as_ref()
                .and_then(|tls| tls.renewals.offered()),
            ..*posted.report.take().unwrap_or_default()
        };
        let status = self.status();
        let role = self.raft.server_metrics().borrow_watched().state;
        let disk = statvfs(&self.shared.datadir).ok();
        let (disk_free_bytes, disk_bytes) = disk.map_or((0, 0), |disk| {
            let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
            (bytes(disk.f_bavail), bytes(disk.f_blocks))
        });
        let uptime = self.shared.began.elapsed().as_millis();
        // Peer certificates are reloaded when they are used.
        let health = roadstead_proto::rpc::peer::NodeHealth {
            unix_ms: crate::unix_ms(),
            peer_certificate_expires: self.certificate_expires(),
            ..posted.health.take().unwrap_or_default()
        };
        NodeStatus {
            health: Some(health),
            report: Some(Box::new(report)),
            node: self.shared.identity.node,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level_max: self.shared.feature_level_max,
            role: match role {
                ServerState::Leader => "leader",
                ServerState::Follower => "follower",
                ServerState::Candidate => "candidate",
                ServerState::Learner | ServerState::Shutdown => "learner",
            }
            .to_owned(),
            term: status.term,
            last_log_index: status.last_log_index,
            last_applied_index: status.last_applied_index,
            snapshot_index: status.snapshot_index,
            purged_index: status.purged_index,
            disk_free_bytes,
            disk_bytes,
            uptime_ms: u64::try_from(uptime).unwrap_or(u64::MAX),
            is_draining: self.shared.is_draining.load(Ordering::Acquire),
            archive: self.archive_status(),
            refused_term: self.shared.leadership.refused_term(),
            ..posted
        }
    }
}
