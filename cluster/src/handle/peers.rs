//! Polls the other members, so that each node knows their health without a quorum or a write.
//!
//! Every poll also opens a new connection. Established ones survive a bad certificate, DNS record or
//! firewall rule, and would hide it until the next restart.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::iter;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::stream::FuturesUnordered;
use futures::{StreamExt, future};
use openraft::async_runtime::watch::WatchReceiver;
use roadstead_proto::rpc::peer::{Link, NodeStatus};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::Status;

use super::Metadata;
use crate::consensus::Peer;
use crate::limits::{DESCRIBE_TIME, LAST_CAUSES_MAX, PEER_POLL_INTERVAL, PEER_STATUS_AGE_MAX};
use crate::milliseconds;
use crate::network::calls;

const NOT_POLLED: &str = "it has not responded recently";

/// The last completed poll of each other member.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<u64, Poll>>);

#[derive(Debug)]
struct Poll {
    started: Instant,
    status: Result<NodeStatus, String>,
    /// Since when new connections fail, and why the last one did.
    failure: Option<(Instant, String)>,
    /// The errors that the member last reported. They often explain why it has stopped.
    causes: Vec<String>,
}

impl Peers {
    fn polls(&self) -> MutexGuard<'_, BTreeMap<u64, Poll>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(
        &self,
        node: u64,
        started: Instant,
        status: Result<NodeStatus, String>,
        error: Option<String>,
    ) {
        let mut polls = self.polls();
        let (failure, causes) = polls
            .remove(&node)
            .map(|it| (it.failure, it.causes))
            .unwrap_or_default();
        let since = failure.map_or(started, |(since, _)| since);
        let poll = Poll {
            started,
            failure: error.map(|error| (since, error)),
            causes: status.as_ref().ok().and_then(causes_of).unwrap_or(causes),
            status,
        };
        polls.insert(node, poll);
    }

    /// Returns a member's recent status, with its times advanced to the present.
    pub(super) fn status(&self, node: u64) -> Result<NodeStatus, String> {
        let polls = self.polls();
        let poll = polls.get(&node).ok_or(NOT_POLLED)?;
        let (mut status, age) = (poll.status.clone()?, poll.started.elapsed());
        if age > PEER_STATUS_AGE_MAX {
            return Err(NOT_POLLED.to_owned());
        }
        advance(&mut status, milliseconds(age));
        Ok(status)
    }

    /// Returns a member's status for another member. A status is passed on only once.
    pub(super) fn relay(&self, node: u64) -> Option<NodeStatus> {
        let mut status = self.status(node).ok()?;
        if let Some(report) = &mut status.report {
            report.relayed.clear();
        }
        Some(status)
    }

    pub(super) fn link(&self, node: u64) -> Link {
        let polls = self.polls();
        let Some(poll) = polls.get(&node) else {
            return Link {
                node,
                error: NOT_POLLED.to_owned(),
                age_ms: u64::MAX,
                ..Link::default()
            };
        };
        let (since, error) = poll.failure.clone().unzip();
        Link {
            node,
            error: error.unwrap_or_default(),
            age_ms: milliseconds(poll.started.elapsed()),
            failing_ms: since.map_or(0, |since| milliseconds(since.elapsed())),
            is_connected: poll.status.is_ok(),
        }
    }

    pub(super) fn is_deferring(&self, node: u64) -> bool {
        let report = self.status(node).ok().and_then(|it| it.report);
        report.is_some_and(|it| it.is_deferring)
    }

    /// Adds what an unreachable member last reported to the reason why it is unreachable.
    pub(super) fn explain(&self, node: u64, failure: String) -> String {
        match self.polls().get(&node).filter(|it| !it.causes.is_empty()) {
            Some(poll) => format!("{failure}; it last reported: {}", poll.causes.join("; ")),
            None => failure,
        }
    }

    fn unreachable(&self) -> Vec<u64> {
        let polls = self.polls();
        let failed = polls.iter().filter(|(_, it)| it.status.is_err());
        failed.map(|(node, _)| *node).collect()
    }
}

fn advance(status: &mut NodeStatus, age_ms: u64) {
    if let Some(health) = &mut status.health {
        health.unix_ms = health.unix_ms.saturating_add(age_ms);
    }
    let Some(report) = &mut status.report else {
        return;
    };
    for link in &mut report.links {
        link.age_ms = link.age_ms.saturating_add(age_ms);
    }
    for relayed in &mut report.relayed {
        advance(relayed, age_ms);
    }
}

/// Returns a member's own errors, or `None` if it is starting and has found none yet.
fn causes_of(status: &NodeStatus) -> Option<Vec<String>> {
    let health = status.health.as_ref()?;
    let raised = status.report.iter().flat_map(|it| &it.conditions);
    let raised = raised.filter(|it| it.is_error && it.node != 0);
    let causes = raised
        .map(|it| &it.cause)
        .chain([&health.space_error, &health.store_error]);
    let causes = Vec::from_iter(
        causes
            .filter(|it| !it.is_empty())
            .take(LAST_CAUSES_MAX)
            .cloned(),
    );
    (!causes.is_empty() || health.not_ready_reason.is_empty()).then_some(causes)
}

/// Adds the root cause, because the message alone may be "transport error".
fn reason(status: &Status) -> String {
    let root = iter::successors(status.source(), |&error| error.source()).last();
    match root.map(ToString::to_string) {
        Some(root) if !status.message().contains(&root) => format!("{}: {root}", status.message()),
        _ => status.message().to_owned(),
    }
}

impl Metadata {
    /// Returns the members other than this node.
    pub(super) fn others(&self) -> Vec<(u64, Peer)> {
        let metrics = self.raft.server_metrics();
        let server = metrics.borrow_watched();
        let nodes = server.membership_config.membership().nodes();
        let others = nodes.filter(|(node, _)| **node != self.shared.identity.node);
        others.map(|(node, peer)| (*node, peer.clone())).collect()
    }

    pub(super) async fn describe_peer(&self, there: &(u64, Peer)) -> Result<NodeStatus, String> {
        self.shared.local.followers.check(there.0)?;
        let unreachable = self.shared.peers.unreachable();
        let described = self
            .shared
            .calls
            .describe(there, unreachable, DESCRIBE_TIME);
        described.await.map_err(|status| reason(&status))
    }

    /// Runs until Raft stops. A silent member does not delay the polls of the others.
    pub(super) async fn watch_peers(self) {
        let mut failed = Box::pin(self.failed());
        let mut ticks = interval(PEER_POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut polls, mut pending) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            tokio::select! {
                _ = &mut failed => return,
                Some(node) = polls.next() => {
                    pending.remove(&node);
                }
                _ = ticks.tick() => {
                    let others = self.others();
                    let is_member = |node: &u64| others.iter().any(|it| it.0 == *node);
                    self.shared.peers.polls().retain(|node, _| is_member(node));
                    let due = others.into_iter().filter(|(node, _)| pending.insert(*node));
                    polls.extend(due.map(|there| self.poll_peer(there)));
                }
            }
            self.update_trust();
        }
    }

    async fn poll_peer(&self, there: (u64, Peer)) -> u64 {
        let started = Instant::now();
        let connected = calls::introduce(&there.1.address, &self.shared.local);
        let (connected, status) = future::join(connected, self.describe_peer(&there)).await;
        let error = match (connected, &status) {
            (Err(status), _) => Some(reason(&status)),
            (_, Err(error)) => Some(error.clone()),
            (Ok(found), _) => (found.instance != there.1.instance)
                .then(|| "another node responds at its address".to_owned()),
        };
        self.shared.peers.record(there.0, started, status, error);
        there.0
    }

    fn update_trust(&self) {
        let Some(tls) = &self.shared.local.tls else {
            return;
        };
        let polls = self.shared.peers.polls();
        let reachable = polls.values().filter_map(|it| it.status.as_ref().ok());
        let trust = |status: &NodeStatus| status.report.as_ref()?.trust.clone();
        tls.renewals
            .set_peers(reachable.map(|it| (it.node, trust(it))).collect());
    }
}
