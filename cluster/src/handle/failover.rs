//! Shortens the election after the leader's process has died.
//!
//! Raft waits for a timeout, because it cannot tell a dead leader from a slow one. A refused
//! connection can: the host is up and nothing listens. A firewall may also refuse connections, so
//! each follower only reports the refusal in its status. Once a majority of the voters reports it,
//! the one with the longest log starts an election that ignores the leader's lease, as in a
//! leadership transfer. Reads do not rely on that lease.
//!
//! In every other case, Raft's own timeouts apply.

use std::cmp::Reverse;
use std::error::Error;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{io, iter};

use futures::future;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use super::Metadata;
use super::group::Leader;
use crate::consensus::{Peer, Vote};
use crate::limits::{PROBES_PER_HEARTBEAT, SILENT_HEARTBEATS};
use crate::mutex::lock;
use crate::network::calls;

/// What this node has observed about the leader.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    // The term whose leader refuses connections, or 0.
    refused_term: AtomicU64,
    // The last term that this node led, and when it first noticed that.
    led: Mutex<Option<(u64, Instant)>>,
}

impl Leadership {
    pub(super) fn refused_term(&self) -> u64 {
        self.refused_term.load(Ordering::Acquire)
    }

    /// Returns how long this node, the leader of `term`, has known of its election.
    pub(super) fn tenure(&self, term: u64) -> Duration {
        let mut led = lock(&self.led);
        led.take_if(|(known, _)| *known != term);
        led.get_or_insert_with(|| (term, Instant::now()))
            .1
            .elapsed()
    }
}

impl Metadata {
    /// Runs until Raft stops.
    pub(super) async fn watch_leader(self) {
        let mut failed = Box::pin(self.failed());
        loop {
            // A call to Raft must not be cancelled, so only the delay is.
            let delay = self.check_leader().await;
            tokio::select! {
                _ = &mut failed => return,
                () = sleep(delay) => {}
            }
        }
    }

    /// Returns the delay before the next check.
    async fn check_leader(&self) -> Duration {
        let heartbeat = Duration::from_millis(self.raft.config().heartbeat_interval);
        let overdue = heartbeat * SILENT_HEARTBEATS;
        let silence = self.shared.local.recorder.since_leader_contact();
        let left = overdue.saturating_sub(silence.unwrap_or(overdue));
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let (term, leadership) = (vote.leader_id.term, &self.shared.leadership);
        let (is_refused, delay) = match self.leader() {
            Leader::Local => {
                // The first call in a term starts the clock.
                leadership.tenure(term);
                (false, overdue)
            }
            Leader::Remote((node, peer)) if left.is_zero() && node == vote.leader_id.voted_for => {
                let is_refused = self.refuses_connections(&peer).await;
                // Do not add to the load of a leader that is alive but slow.
                let retry = heartbeat / PROBES_PER_HEARTBEAT;
                (is_refused, if is_refused { retry } else { heartbeat })
            }
            Leader::Remote(_) | Leader::Unknown if left.is_zero() => (false, heartbeat),
            Leader::Remote(_) | Leader::Unknown => (false, left),
        };
        let refused_term = if is_refused { term } else { 0 };
        leadership
            .refused_term
            .store(refused_term, Ordering::Release);
        if is_refused && self.should_campaign(&vote, heartbeat).await {
            tracing::info!(
                leader = vote.leader_id.voted_for,
                "the leader refuses connections; starting an election"
            );
            // Raft ignores this if its vote has changed. A fatal error ends the loop.
            let transfer = TransferLeaderRequest::new(vote, self.shared.identity.node, None);
            let _ = self.raft.handle_transfer_leader(transfer).await;
            return heartbeat;
        }
        delay
    }

    async fn refuses_connections(&self, peer: &Peer) -> bool {
        let Err(status) = calls::introduce(&peer.address, &self.shared.local).await else {
            return false;
        };
        iter::successors(status.source(), |&error| error.source())
            .filter_map(|error| error.downcast_ref::<io::Error>())
            .any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Returns whether the leader that `vote` names refuses a majority of the voters, and this node
    /// is the best candidate among those that respond within `limit` and their round trip.
    async fn should_campaign(&self, vote: &Vote, limit: Duration) -> bool {
        let (own, term) = (self.shared.identity.node, vote.leader_id.term);
        let voters = self.settled_voters();
        if !vote.committed || !voters.contains(&own) {
            return false;
        }
        let others = voters
            .iter()
            .filter(|node| ![own, vote.leader_id.voted_for].contains(node));
        let others = others.map(|node| async move {
            let there = (*node, self.peer_of(*node)?);
            let limit = limit + Duration::from_millis(self.shared.peers.link(*node).round_trip_ms);
            self.shared
                .calls
                .describe(&there, Vec::new(), limit)
                .await
                .ok()
        });
        let others = future::join_all(others).await.into_iter().flatten();
        let statuses: Vec<_> = others.chain([self.describe()]).collect();
        let refused = statuses.iter().filter(|it| it.refused_term == term);
        let best = statuses
            .iter()
            .max_by_key(|it| (it.last_log_index, Reverse(it.node)));
        refused.count() > voters.len() / 2
            && statuses.iter().all(|it| it.term <= term)
            && best.is_some_and(|best| best.node == own)
    }
}
