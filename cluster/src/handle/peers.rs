//! Polls the other members, so that each node knows their health without a quorum or a write.
//!
//! Every poll also opens a new connection. Established ones survive a bad certificate, DNS record or
//! firewall rule, and would hide it until the next restart.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Mutex;
use std::time::Duration;
use std::{iter, mem};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use roadstead_proto::rpc::peer::{Link, NodeStatus};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::Status;

use super::Metadata;
use crate::consensus::Peer;
use crate::limits::{
    CONNECTION_ROUND_TRIPS, CONNECTION_SAMPLES, DESCRIBE_TIME, INTRODUCE_TIME, LAST_CAUSES_MAX,
    LATE_CONNECTION_TIME, LATE_CONNECTIONS_MIN, PEER_POLL_INTERVAL, PEER_STATUS_AGE_MAX,
    ROUND_TRIP_SAMPLES, SLACK_MAX,
};
use crate::milliseconds;
use crate::mutex::lock;
use crate::network::calls;

const NOT_POLLED: &str = "it has not responded recently";

/// What the polls have found out about each other member.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<u64, Polls>>);

/// The two parts of a poll. They run independently, because a new connection takes three times as
/// many round trips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Status,
    Connection,
}

/// The last completed attempt of one part.
#[derive(Debug)]
struct Attempt<T> {
    started: Instant,
    result: Result<T, String>,
}

#[derive(Debug, Default)]
struct Polls {
    status: Option<Attempt<NodeStatus>>,
    connection: Option<Attempt<()>>,
    responded_at: Option<Instant>,
    round_trips: [Duration; ROUND_TRIP_SAMPLES],
    /// Which of the last connections succeeded late.
    late_connections: [bool; CONNECTION_SAMPLES],
    /// Since when one part or the other has been failing.
    failing_since: Option<Instant>,
    /// The errors that the member last reported. They often explain why it has stopped.
    causes: Vec<String>,
}

impl Polls {
    fn record_status(&mut self, started: Instant, result: Result<NodeStatus, String>) {
        if let Ok(status) = &result {
            self.responded_at = Some(Instant::now());
            self.round_trips.rotate_right(1);
            self.round_trips[0] = Duration::from_millis(milliseconds(started.elapsed()));
            self.causes = causes_of(status).unwrap_or_else(|| mem::take(&mut self.causes));
        }
        self.status = Some(Attempt { started, result });
        self.update_failure(started);
    }

    fn record_connection(&mut self, started: Instant, result: Result<(), String>) {
        let expected = self.round_trip() * CONNECTION_ROUND_TRIPS;
        self.late_connections.rotate_right(1);
        self.late_connections[0] =
            result.is_ok() && started.elapsed() >= expected + LATE_CONNECTION_TIME;
        self.connection = Some(Attempt { started, result });
        self.update_failure(started);
    }

    fn update_failure(&mut self, started: Instant) {
        let since = self.failing_since.unwrap_or(started);
        self.failing_since = self.error().map(|_| since);
    }

    fn error(&self) -> Option<&String> {
        let connection = self.connection.as_ref();
        let connection = connection.and_then(|attempt| attempt.result.as_ref().err());
        connection.or_else(|| self.status.as_ref()?.result.as_ref().err())
    }

    fn round_trip(&self) -> Duration {
        self.round_trips.into_iter().min().unwrap_or_default()
    }

    fn link(&self, node: u64) -> Option<Link> {
        let (status, connection) = (self.status.as_ref()?, self.connection.as_ref()?);
        let round_trip = status.result.is_ok().then(|| self.round_trip());
        let late = self.late_connections.iter().filter(|is_late| **is_late);
        let failing = self.failing_since.map(|since| since.elapsed());
        Some(Link {
            node,
            error: self.error().cloned().unwrap_or_default(),
            age_ms: milliseconds(status.started.min(connection.started).elapsed()),
            failing_ms: failing.map_or(0, milliseconds),
            is_connected: status.result.is_ok(),
            is_lossy: status.result.is_ok() && late.count() >= LATE_CONNECTIONS_MIN,
            round_trip_ms: round_trip.map_or(0, milliseconds),
        })
    }
}

impl Peers {
    pub(super) fn link(&self, node: u64) -> Link {
        let link = lock(&self.0).get(&node).and_then(|polls| polls.link(node));
        link.unwrap_or_else(|| Link {
            node,
            error: NOT_POLLED.to_owned(),
            age_ms: u64::MAX,
            ..Link::default()
        })
    }

    /// Adds what an unreachable member last reported to the reason why it is unreachable.
    pub(super) fn explain(&self, node: u64, failure: String) -> String {
        match lock(&self.0).get(&node).filter(|it| !it.causes.is_empty()) {
            Some(poll) => format!("{failure}; it last reported: {}", poll.causes.join("; ")),
            None => failure,
        }
    }

    fn unreachable(&self) -> Vec<u64> {
        let polls = lock(&self.0);
        let has_failed = |status: &Attempt<_>| status.result.is_err();
        let failed = polls
            .iter()
            .filter(|(_, polls)| polls.status.as_ref().is_some_and(has_failed));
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

    /// Extends a timeout for a member's link, so that a slow member is not taken for a lost one.
    fn allow_for(&self, node: u64, timeout: Duration) -> Duration {
        let round_trip = lock(&self.shared.peers.0).get(&node).map(Polls::round_trip);
        let extension = round_trip.unwrap_or_default() * CONNECTION_ROUND_TRIPS;
        self.allow(timeout).max(timeout + extension.min(SLACK_MAX))
    }

    /// Returns a member's recent status, with its times advanced to the present.
    pub(super) fn polled_status(&self, node: u64) -> Result<NodeStatus, String> {
        let age_max = self.allow_for(node, PEER_STATUS_AGE_MAX);
        let polls = lock(&self.shared.peers.0);
        let attempt = polls.get(&node).and_then(|polls| polls.status.as_ref());
        let attempt = attempt.ok_or(NOT_POLLED)?;
        let (mut status, age) = (attempt.result.clone()?, attempt.started.elapsed());
        if age > age_max {
            return Err(NOT_POLLED.to_owned());
        }
        advance(&mut status, milliseconds(age));
        Ok(status)
    }

    /// Returns a member's status for another member. A status is passed on only once.
    pub(super) fn relayed_status(&self, node: u64) -> Option<NodeStatus> {
        let mut status = self.polled_status(node).ok()?;
        if let Some(report) = &mut status.report {
            report.relayed.clear();
        }
        Some(status)
    }

    /// Returns whether a majority of the voters has responded to a poll after `since`.
    pub(super) fn has_heard_from_majority(&self, since: Instant) -> bool {
        let voters = self.settled_voters();
        let polls = lock(&self.shared.peers.0);
        let has_responded = |node: &&u64| {
            let responded_at = polls.get(node).and_then(|polls| polls.responded_at);
            **node == self.shared.identity.node
                || responded_at.is_some_and(|at| at + self.shared.local.slack >= since)
        };
        voters.iter().filter(has_responded).count() > voters.len() / 2
    }

    pub(super) async fn describe_peer(&self, there: &(u64, Peer)) -> Result<NodeStatus, String> {
        self.shared.local.followers.check(there.0)?;
        let unreachable = self.shared.peers.unreachable();
        let described =
            self.shared
                .calls
                .describe(there, unreachable, self.allow_for(there.0, DESCRIBE_TIME));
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
                Some(completed) = polls.next() => {
                    pending.remove(&completed);
                }
                _ = ticks.tick() => {
                    let others = self.others();
                    let is_member = |node: &u64| others.iter().any(|it| it.0 == *node);
                    lock(&self.shared.peers.0).retain(|node, _| is_member(node));
                    for there in others {
                        let parts = [Part::Status, Part::Connection].into_iter();
                        let due = parts.filter(|part| pending.insert((there.0, *part)));
                        polls.extend(due.map(|part| self.poll_peer(there.clone(), part)));
                    }
                }
            }
            self.update_trust();
        }
    }

    async fn poll_peer(&self, there: (u64, Peer), part: Part) -> (u64, Part) {
        let (node, started, peers) = (there.0, Instant::now(), &self.shared.peers);
        match part {
            Part::Status => {
                let result = self.describe_peer(&there).await;
                let mut polls = lock(&peers.0);
                polls
                    .entry(node)
                    .or_default()
                    .record_status(started, result);
            }
            Part::Connection => {
                let limit = self.allow_for(node, INTRODUCE_TIME);
                let found = calls::introduce_within(limit, &there.1.address, &self.shared.local);
                let result = match found.await {
                    Ok(found) if found.instance == there.1.instance => Ok(()),
                    Ok(_) => Err("another node responds at its address".to_owned()),
                    Err(status) => Err(reason(&status)),
                };
                let mut polls = lock(&peers.0);
                polls
                    .entry(node)
                    .or_default()
                    .record_connection(started, result);
            }
        }
        (node, part)
    }

    fn update_trust(&self) {
        let Some(tls) = &self.shared.local.tls else {
            return;
        };
        let polls = lock(&self.shared.peers.0);
        let reachable = polls
            .values()
            .filter_map(|it| it.status.as_ref()?.result.as_ref().ok());
        let trust = |status: &NodeStatus| status.report.as_ref()?.trust.clone();
        tls.renewals.set_peers(
            reachable
                .map(|it| (self.name_of(it.node), trust(it)))
                .collect(),
        );
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_round_trip_is_the_quickest_of_the_last_polls() {
        let mut polls = Polls::default();
        polls.record_connection(Instant::now(), Ok(()));
        let mut reported = Vec::new();
        for taken_ms in [900, 800, 700, 5, 900, 900, 600] {
            let started = Instant::now();
            advance(Duration::from_millis(taken_ms)).await;
            polls.record_status(started, Ok(NodeStatus::default()));
            reported.push(polls.link(2).unwrap().round_trip_ms);
        }
        assert_eq!(reported, [0, 0, 700, 5, 5, 5, 600]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_is_lossy_while_its_connections_keep_succeeding_late() {
        let mut polls = Polls::default();
        polls.record_status(Instant::now(), Ok(NodeStatus::default()));
        let timeout = Err("timed out".to_owned());
        for (count, taken_ms, result, expected) in [
            (9, 2_000, timeout, false),
            (4, 1_000, Ok(()), false),
            (1, 1_000, Ok(()), true),
            (19, 5, Ok(()), true),
            (1, 5, Ok(()), false),
        ] {
            for _ in 0..count {
                let started = Instant::now();
                advance(Duration::from_millis(taken_ms)).await;
                polls.record_connection(started, result.clone());
            }
            assert_eq!(polls.link(2).unwrap().is_lossy, expected, "{count}");
        }
    }
}
