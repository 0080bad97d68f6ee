//! Made-up statuses of a cluster, and the faults that a test adds to them.

#![allow(clippy::unwrap_used, reason = "only tests call it")]

use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{Link, NodeReport, NodeStatus};

use crate::conditions::Found;
use crate::conditions::catalog::Kind;

/// Returns a healthy cluster, as seen by node 1, its leader.
pub fn cluster(size: u64) -> ClusterStatus {
    let link = |node| Link {
        node,
        is_connected: true,
        ..Link::default()
    };
    let member = |node| Member {
        node,
        is_voter: true,
        status: Some(NodeStatus {
            node,
            role: if node == 1 { "leader" } else { "follower" }.to_owned(),
            uptime_ms: 60_000,
            archive: Some(Default::default()),
            health: Some(Default::default()),
            report: Some(Box::new(NodeReport {
                is_fit: true,
                has_leader: true,
                round_trip_max_ms: 350,
                links: (1..=size).filter(|it| *it != node).map(link).collect(),
                ..NodeReport::default()
            })),
            ..NodeStatus::default()
        }),
        ..Member::default()
    };
    ClusterStatus {
        has_quorum: true,
        leader: 1,
        answered_by: 1,
        members: (1..=size).map(member).collect(),
        ..ClusterStatus::default()
    }
}

pub fn status(cluster: &mut ClusterStatus, node: u64) -> &mut NodeStatus {
    cluster.members[node as usize - 1].status.as_mut().unwrap()
}

pub fn report(cluster: &mut ClusterStatus, node: u64) -> &mut NodeReport {
    status(cluster, node).report.as_mut().unwrap()
}

pub fn cut(cluster: &mut ClusterStatus, from: u64, to: u64) {
    let mut links = report(cluster, from).links.iter_mut();
    *links.find(|it| it.node == to).unwrap() = Link {
        node: to,
        error: "refused".to_owned(),
        failing_ms: 10_000,
        ..Link::default()
    };
}

/// Sets the round trip between two nodes.
pub fn delay(cluster: &mut ClusterStatus, one: u64, other: u64, round_trip_ms: u64) {
    for (from, to) in [(one, other), (other, one)] {
        let mut links = report(cluster, from).links.iter_mut();
        links.find(|it| it.node == to).unwrap().round_trip_ms = round_trip_ms;
    }
}

pub fn sicken(cluster: &mut ClusterStatus, node: u64, kind: &Kind) {
    let mut found = Found::default();
    found.add(kind, node, kind.name);
    cluster.conditions.extend(found.0);
    report(cluster, node).is_fit = false;
}
