//! The conditions between members: quorum, links, versions, clocks and lag.

use std::collections::BTreeSet;

use roadstead_cluster::conditions::node_name;
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{Link, NodeStatus};

use super::catalog::{
    APPLY_LAG, CLOCK_SKEW, CLOCK_WRONG, EVEN_VOTERS, FEATURE_LEVEL_LOW, MIXED_VERSIONS, NO_QUORUM,
    NODE_DRAINING, NODE_ISOLATED, NODE_LEARNER, NODE_UNREACHABLE, PEER_LINK_DOWN,
};
use super::limits::{APPLY_LAG_MAX, CLOCK_ERROR_MAX, CLOCK_SKEW_MAX, LINK_FAILURE_MIN};
use super::{CLUSTER, Found, slow_links};
use crate::format::duration;

/// Names a member in a message.
pub fn name_of(cluster: &ClusterStatus, node: u64) -> String {
    let member = cluster.members.iter().find(|member| member.node == node);
    node_name(node, member.map_or("", |member| &member.address))
}

/// Returns a member's status, whether it came directly or through another member.
pub fn status_of(member: &Member) -> Option<&NodeStatus> {
    member.status.as_ref().or(member.relayed.as_ref())
}

/// Returns the status of each member that is known to run.
pub fn statuses(cluster: &ClusterStatus) -> impl Iterator<Item = &NodeStatus> + Clone {
    cluster.members.iter().filter_map(status_of)
}

/// Returns the result of `from`'s last attempt to connect to `to`, if it has made one.
pub fn link(from: &NodeStatus, to: u64) -> Option<&Link> {
    from.report.as_ref()?.links.iter().find(|it| it.node == to)
}

/// Returns the member that leads a quorum by its own report.
pub(super) fn active_leader(cluster: &ClusterStatus) -> Option<&NodeStatus> {
    let leaders = statuses(cluster).filter(|it| it.role == "leader");
    let leader = leaders.max_by_key(|it| it.term)?;
    leader.report.as_ref()?.has_leader.then_some(leader)
}

/// Returns whether there is a quorum, even if the responding node is cut off from it.
pub fn has_quorum(cluster: &ClusterStatus) -> bool {
    cluster.has_quorum || active_leader(cluster).is_some_and(|it| it.node != cluster.answered_by)
}

pub(super) fn check(cluster: &ClusterStatus, found: &mut Found) {
    for check in [quorum, links, isolation, versions, clocks, lag] {
        check(cluster, found);
    }
}

/// Returns whether a majority of the voters is known to run, so that nothing needs to be restored.
pub fn has_running_majority(cluster: &ClusterStatus) -> bool {
    let voters = cluster.members.iter().filter(|it| it.is_voter);
    voters.clone().filter_map(status_of).count() > voters.count() / 2
}

fn quorum(cluster: &ClusterStatus, found: &mut Found) {
    let voters = cluster.members.iter().filter(|it| it.is_voter);
    let reachable = voters.clone().filter_map(status_of).count();
    let voters = voters.count();
    if !has_quorum(cluster) {
        let cause = format!("there is no quorum; {reachable} of {voters} voters are reachable");
        let condition = found.add(&NO_QUORUM, CLUSTER, cause);
        if has_running_majority(cluster) {
            condition.remedy =
                "wait for the election; if this lasts, follow the other conditions, \
                                and check the network and the metadata disks"
                    .to_owned();
        }
    }
    for member in &cluster.members {
        let node = member.node;
        let (kind, state) = match status_of(member) {
            None => (
                NODE_UNREACHABLE,
                format!("is unreachable: {}", member.failure),
            ),
            Some(status) if status.is_draining => (NODE_DRAINING, "is draining".to_owned()),
            Some(_) if !member.is_voter => (NODE_LEARNER, "is a learner".to_owned()),
            Some(_) => continue,
        };
        let condition = found.add(&kind, node, format!("{} {state}", name_of(cluster, node)));
        if condition.is_error && !has_quorum(cluster) {
            condition.remedy = "start it with its data directory, and check the network; an empty \
                                node cannot join without a quorum"
                .to_owned();
        }
    }
    if voters.is_multiple_of(2) {
        let cause = format!("{voters} voters tolerate no more failures than one voter fewer");
        found.add(&EVEN_VOTERS, CLUSTER, cause);
    }
}

/// Returns the link if it has been failing for a while, and `to` was running all that time.
fn broken_link<'a>(from: &'a NodeStatus, to: &NodeStatus) -> Option<&'a Link> {
    link(from, to.node)
        // A slow link has its own condition, and checking the firewall would not help.
        .filter(|it| !slow_links::is_slow(from, it))
        .filter(|it| it.failing_ms.min(to.uptime_ms) >= milliseconds(LINK_FAILURE_MIN))
}

fn links(cluster: &ClusterStatus, found: &mut Found) {
    let mut add = |from: u64, to: u64, error: &str| {
        let cause = format!(
            "{} cannot connect to {}: {error}",
            name_of(cluster, from),
            name_of(cluster, to)
        );
        found.add(&PEER_LINK_DOWN, from, cause).key = to.to_string();
    };
    for from in statuses(cluster) {
        for link in statuses(cluster).filter_map(|to| broken_link(from, to)) {
            add(from.node, link.node, &link.error);
        }
    }
    for member in cluster.members.iter().filter(|it| it.relayed.is_some()) {
        add(cluster.answered_by, member.node, &member.failure);
    }
}

fn isolation(cluster: &ClusterStatus, found: &mut Found) {
    let Some(leader) = active_leader(cluster) else {
        return;
    };
    let cannot_call =
        |status: &NodeStatus| broken_link(status, leader).is_some_and(|it| !it.is_connected);
    let voters = cluster.members.iter().filter(|it| it.is_voter);
    let shut_out = voters
        .clone()
        .filter_map(status_of)
        .filter(|it| cannot_call(it));
    if shut_out.count() > voters.count() / 2 {
        // It keeps its quorum through the connections that it opens, so Raft would not replace it.
        let cause = format!(
            "most voters cannot connect to the leader, {}",
            name_of(cluster, leader.node)
        );
        found.add(&NODE_ISOLATED, leader.node, cause);
        return;
    }
    for status in statuses(cluster).filter(|it| it.node != leader.node) {
        let node = status.node;
        // A slow or failed disk stalls Raft too, and checking the network would not help.
        if status
            .report
            .iter()
            .flat_map(|it| &it.conditions)
            .any(|it| it.is_sickness)
        {
            continue;
        }
        if slow_links::slow_link(status, leader.node).is_some() {
            continue;
        }
        let has_started = status.uptime_ms >= milliseconds(LINK_FAILURE_MIN);
        let hears_nothing = has_started && status.report.as_ref().is_some_and(|it| !it.has_leader);
        if hears_nothing
            || cannot_call(status)
            || (node == cluster.answered_by && !cluster.has_quorum)
        {
            let cause = format!(
                "{} is cut off from the leader, {}",
                name_of(cluster, node),
                name_of(cluster, leader.node)
            );
            found.add(&NODE_ISOLATED, node, cause);
        }
    }
}

fn versions(cluster: &ClusterStatus, found: &mut Found) {
    if BTreeSet::from_iter(statuses(cluster).map(|it| &it.version)).len() > 1 {
        let versions =
            statuses(cluster).map(|it| format!("{}: {}", name_of(cluster, it.node), it.version));
        let versions = Vec::from_iter(versions).join(", ");
        let cause = format!("the members run different versions ({versions})");
        found.add(&MIXED_VERSIONS, CLUSTER, cause);
    }
    let (level, max) = (cluster.feature_level, cluster.feature_level_max);
    if level < max {
        let cause = format!("the feature level is {level}, but all members support {max}");
        found.add(&FEATURE_LEVEL_LOW, CLUSTER, cause).remedy =
            FEATURE_LEVEL_LOW.remedy.replace("LEVEL", &max.to_string());
    }
}

fn clocks(cluster: &ClusterStatus, found: &mut Found) {
    let clocks = statuses(cluster).filter_map(|it| Some((it.health.as_ref()?.unix_ms, it.node)));
    let before = found.0.len();
    for (own, node) in clocks.clone() {
        let distant = clocks
            .clone()
            .map(|(other, _)| (own.abs_diff(other), own > other));
        let distant = distant.filter(|(distance, _)| *distance > milliseconds(CLOCK_ERROR_MAX));
        if distant.clone().count() > cluster.members.len() / 2
            && let Some((distance, is_ahead)) = distant.min()
        {
            let side = if is_ahead { "ahead of" } else { "behind" };
            let cause = format!(
                "the clock of {} is {} {side} the majority",
                name_of(cluster, node),
                duration(distance)
            );
            found.add(&CLOCK_WRONG, node, cause);
        }
    }
    if found.0.len() == before
        && let Some(((earliest, slow), (latest, fast))) = clocks.clone().min().zip(clocks.max())
        && latest - earliest > milliseconds(CLOCK_SKEW_MAX)
    {
        let skew = duration(latest - earliest);
        let cause = format!(
            "the clock of {} is {skew} ahead of the clock of {}",
            name_of(cluster, fast),
            name_of(cluster, slow)
        );
        found.add(&CLOCK_SKEW, CLUSTER, cause);
    }
}

fn lag(cluster: &ClusterStatus, found: &mut Found) {
    let newest = statuses(cluster).map(|it| it.last_applied_index).max();
    for status in statuses(cluster) {
        // Polled positions differ in age, so a node's own figure is more exact.
        let behind = newest.unwrap_or_default() - status.last_applied_index;
        let (node, lag) = (
            status.node,
            status.report.as_ref().map_or(behind, |it| it.apply_lag),
        );
        if lag > APPLY_LAG_MAX {
            found.add(
                &APPLY_LAG,
                node,
                format!("{} is {lag} log entries behind", name_of(cluster, node)),
            );
        }
    }
}
