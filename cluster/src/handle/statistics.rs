//! Health figures for monitoring, read without contacting other nodes.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};

use super::Metadata;
use crate::limits::ALIVE_TIME;
use crate::statistics::{LatencyObserver, Statistics};

impl Metadata {
    /// Reports latencies to `observer`. Only the first call has an effect.
    pub fn observe_latency(&self, observer: Arc<dyn LatencyObserver>) {
        self.shared.local.recorder.observer.get_or_init(|| observer);
    }

    /// This node's view of the cluster's health.
    pub fn statistics(&self) -> Statistics {
        let raft = self.raft.metrics().borrow_watched().clone();
        let recorder = &self.shared.local.recorder;
        let membership = raft.membership_config.membership();
        let election_timeout = Duration::from_millis(self.raft.config().election_timeout_max);
        let is_recent = |age: Duration| age < self.allow(ALIVE_TIME).max(election_timeout);
        // Raft remembers a leader until another election starts, which never happens without a
        // quorum, so recent contact decides.
        let has_leader = if raft.state == ServerState::Leader {
            self.is_sole_voter()
                || raft
                    .last_quorum_acked
                    .is_some_and(|at| is_recent(at.elapsed()))
        } else {
            recorder.since_leader_contact().is_some_and(is_recent)
        };
        let heartbeats = raft.heartbeat.iter().flatten();
        let peers = heartbeats
            .filter(|(node, _)| **node != raft.id)
            .filter_map(|(node, at)| {
                let address = membership.get_node(node)?.address.clone();
                Some((address, at.is_some_and(|at| is_recent(at.elapsed()))))
            });
        let committed = raft.cluster_committed.max(raft.local_committed);
        let committed_index = committed.map_or(0, |id| id.index);
        Statistics {
            has_leader,
            committed_index,
            apply_lag: committed_index.saturating_sub(raft.last_applied.map_or(0, |id| id.index)),
            voters: membership.voter_ids().count() as u64,
            elections: recorder.elections.get(),
            leader_changes: recorder.leader_changes.get(),
            peers: peers.collect(),
        }
    }
}
