//! What a node can still serve with its conditions.

use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::{Condition, NodeStatus, Service};

use super::catalog::{
    DISK_FULL, DISK_SLOW, DISK_UNWRITABLE, Kind, LOG_STALLED, NODE_FAILED, NODE_ISOLATED,
    PEER_LINK_SLOW, STORE_UNAVAILABLE,
};

/// Marks the store error of a node that can still read. Peers match it, so it must not change.
pub const ONLY_WRITES_FAIL: &str = "reads work, but writes fail";

fn is_among(condition: &Condition, kinds: &[Kind]) -> bool {
    kinds.iter().any(|kind| kind.name == condition.name)
}

/// Returns what a node with this sickness can serve.
pub fn left_by(sickness: &Condition) -> Service {
    let can_read_store =
        sickness.name == STORE_UNAVAILABLE.name && sickness.cause.contains(ONLY_WRITES_FAIL);
    if can_read_store
        || is_among(
            sickness,
            &[DISK_FULL, DISK_SLOW, DISK_UNWRITABLE, PEER_LINK_SLOW],
        )
    {
        Service::Pulls
    } else {
        Service::Nothing
    }
}

/// Returns whether a node with this sickness may be unable to write its Raft log in time.
pub(super) fn hinders_log(sickness: &Condition) -> bool {
    is_among(
        sickness,
        &[DISK_SLOW, DISK_UNWRITABLE, LOG_STALLED, NODE_FAILED],
    )
}

/// Returns whether the whole cluster would suffer if `node` were the leader.
pub fn is_bad_leader(cluster: &ClusterStatus, node: u64) -> bool {
    sicknesses(cluster, node)
        .any(|it| hinders_log(it) || is_among(it, &[NODE_ISOLATED, PEER_LINK_SLOW]))
}

pub(super) fn sicknesses(cluster: &ClusterStatus, node: u64) -> impl Iterator<Item = &Condition> {
    let conditions = cluster.conditions.iter();
    conditions.filter(move |it| it.node == node && it.is_sickness)
}

/// Returns the sickness that leaves a node the least to serve.
pub fn worst_sickness(cluster: &ClusterStatus, node: u64) -> Option<&Condition> {
    sicknesses(cluster, node).min_by_key(|it| left_by(it))
}

/// Returns what a member's health lets it serve. Read-only mode is a choice, and does not count.
pub fn of(cluster: &ClusterStatus, status: &NodeStatus) -> Service {
    let left = worst_sickness(cluster, status.node).map(left_by);
    let reported = match status.report.as_deref() {
        _ if status.is_draining => Service::Nothing,
        Some(report) if report.service() != Service::Unspecified => report.service(),
        // The node is starting.
        Some(report) if !report.is_fit => left.unwrap_or(Service::Nothing),
        _ => Service::Everything,
    };
    reported.min(left.unwrap_or(Service::Everything))
}
