//! Links that lose many packets, or whose round trip is too long for the Raft timing.

use roadstead_cluster::{Timing, milliseconds};
use roadstead_config::limits::PROPOSAL_TIMEOUT;
use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::{Link, NodeStatus};

use super::Found;
use super::catalog::PEER_LINK_SLOW;
use super::limits::{DEFAULT_ROUND_TRIP_MS, PROPOSAL_ELECTIONS, SLOW_LINK_FACTOR};
use super::members::{active_leader, has_quorum, link, name_of, status_of, statuses};

/// Returns whether a link of `from` delays its calls, for either reason.
pub fn is_slow(from: &NodeStatus, link: &Link) -> bool {
    link.is_lossy || exceeds_timing(from, link)
}

/// Says what is wrong with a slow link.
pub(super) fn describe(cluster: &ClusterStatus, from: &NodeStatus, link: &Link) -> String {
    let (node, to, taken_ms) = (from.node, link.node, link.round_trip_ms);
    if exceeds_timing(from, link) {
        format!(
            "the round trip from {} to {} takes {taken_ms}ms, which is too long for \
             the election timeout",
            name_of(cluster, node),
            name_of(cluster, to)
        )
    } else {
        format!(
            "the link from {} to {} loses or delays many packets",
            name_of(cluster, node),
            name_of(cluster, to)
        )
    }
}

fn exceeds_timing(from: &NodeStatus, link: &Link) -> bool {
    let report = from.report.as_ref();
    report.is_some_and(|report| link.round_trip_ms > report.round_trip_max_ms)
}

/// Returns the link from `from` to `to` if it is slow.
pub(super) fn slow_link(from: &NodeStatus, to: u64) -> Option<&Link> {
    link(from, to).filter(|link| is_slow(from, link))
}

/// Returns the round trip in which a node reaches a majority of the voters, counting itself, unless
/// that is too slow.
fn majority_round_trip_ms(cluster: &ClusterStatus, from: &NodeStatus) -> Option<u64> {
    let round_trip_to = |to: u64| {
        let quick = link(from, to).filter(|it| it.is_connected && !is_slow(from, it));
        quick
            .map(|it| it.round_trip_ms)
            .or((to == from.node).then_some(0))
    };
    let voters = cluster.members.iter().filter(|member| member.is_voter);
    let mut round_trips = Vec::from_iter(voters.clone().filter_map(|it| round_trip_to(it.node)));
    round_trips.sort_unstable();
    round_trips.get(voters.count() / 2).copied()
}

/// Returns whether clients would be served better without `from`, because of a slow link.
fn is_sickness(cluster: &ClusterStatus, from: &NodeStatus, link: &Link) -> bool {
    let does_better = |other: &NodeStatus| {
        let round_trip_ms = majority_round_trip_ms(cluster, other);
        round_trip_ms.is_some_and(|it| link.is_lossy || it * SLOW_LINK_FACTOR <= link.round_trip_ms)
    };
    let voters = cluster.members.iter().filter(|member| member.is_voter);
    let is_left_behind = majority_round_trip_ms(cluster, from).is_none()
        && voters.filter_map(status_of).any(does_better);
    // A moderate delay to the leader alone is usually congestion at the leader.
    let limit_ms = from.report.as_ref().map_or(0, |it| it.round_trip_max_ms);
    let is_far_from = |leader: &NodeStatus| {
        leader.node == link.node
            && link.round_trip_ms > limit_ms * SLOW_LINK_FACTOR
            && does_better(leader)
    };
    is_left_behind || active_leader(cluster).is_some_and(is_far_from)
}

pub(super) fn check(cluster: &ClusterStatus, found: &mut Found) {
    let pairs = statuses(cluster).flat_map(|from| statuses(cluster).map(move |to| (from, to)));
    let slow = pairs.filter_map(|(from, to)| Some((from, to, slow_link(from, to.node)?)));
    let Some(longest_ms) = slow.clone().map(|(_, _, link)| link.round_trip_ms).max() else {
        return;
    };
    for (from, to, link) in slow {
        let is_sick = is_sickness(cluster, from, link);
        let is_fault_of_peer =
            slow_link(to, from.node).is_some_and(|back| is_sickness(cluster, to, back));
        if is_fault_of_peer && !is_sick {
            continue;
        }
        let cause = describe(cluster, from, link);
        let condition = found.add(&PEER_LINK_SLOW, from.node, cause);
        condition.key = to.node.to_string();
        condition.is_sickness = is_sick;
        condition.is_error = is_sick || !has_quorum(cluster);
        if exceeds_timing(from, link) {
            condition.remedy = remedy(longest_ms);
        }
    }
}

/// Scales the default timing up to a round trip.
fn remedy(round_trip_ms: u64) -> String {
    let (default, factor) = (
        Timing::default(),
        round_trip_ms.div_ceil(DEFAULT_ROUND_TRIP_MS),
    );
    let heartbeat = default.heartbeat * factor;
    let election_min = default.election_min * factor;
    let election_max = default.election_max * factor;
    let proposal = milliseconds(PROPOSAL_TIMEOUT).max(election_max * PROPOSAL_ELECTIONS);
    format!(
        "repair the network, or set `cluster.heartbeat: {heartbeat}ms`, `cluster.election.min: \
         {election_min}ms`, `cluster.election.max: {election_max}ms` and \
         `cluster.proposaltimeout: {}s` on every node, and restart each",
        proposal.div_ceil(1_000)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conditions::evaluate;
    use crate::testing::statuses::{cluster, delay, report};

    /// Lists each condition as `FROM>TO`, with `!` if it is a sickness.
    fn summary(cluster: &ClusterStatus) -> String {
        let conditions = evaluate(cluster).into_iter().map(|it| {
            assert_eq!(it.name, PEER_LINK_SLOW.name);
            let mark = if it.is_sickness { "!" } else { "" };
            format!("{}>{}{mark}", it.node, it.key)
        });
        Vec::from_iter(conditions).join(" ")
    }

    #[test]
    fn a_node_is_sick_only_if_the_others_do_better_without_it() {
        for (round_trip_ms, links, expected) in [
            (350, vec![(1, 2), (1, 3), (2, 3)], ""),
            (900, vec![(1, 2), (1, 3)], "1>2! 1>3!"),
            (900, vec![(1, 3), (2, 3)], "3>1! 3>2!"),
            (900, vec![(1, 3)], "1>3 3>1"),
            (1_500, vec![(1, 3)], "3>1!"),
            (900, vec![(2, 3)], "2>3 3>2"),
            (900, vec![(1, 2), (1, 3), (2, 3)], "1>2 1>3 2>1 2>3 3>1 3>2"),
        ] {
            let mut cluster = cluster(3);
            for (one, other) in &links {
                delay(&mut cluster, *one, *other, round_trip_ms);
            }
            assert_eq!(summary(&cluster), expected, "{links:?}");
        }
    }

    #[test]
    fn a_node_that_is_little_slower_than_the_others_is_not_sick() {
        let mut cluster = cluster(3);
        for (one, other, round_trip_ms) in [(1, 2, 400), (1, 3, 500), (2, 3, 300)] {
            delay(&mut cluster, one, other, round_trip_ms);
        }
        assert_eq!(summary(&cluster), "1>2 1>3 2>1 3>1");
    }

    #[test]
    fn a_leader_that_loses_packets_is_sick() {
        let mut cluster = cluster(3);
        for link in &mut report(&mut cluster, 1).links {
            link.is_lossy = true;
        }
        report(&mut cluster, 2).links[0].is_lossy = true;
        assert_eq!(summary(&cluster), "1>2! 1>3!");
        assert!(evaluate(&cluster)[0].remedy.contains("packet loss"));
    }

    #[test]
    fn running_voters_without_a_quorum_get_settings_and_no_restore() {
        let mut cluster = cluster(3);
        for (one, other, round_trip_ms) in [(1, 2, 800), (1, 3, 1_000), (2, 3, 800)] {
            delay(&mut cluster, one, other, round_trip_ms);
        }
        (cluster.has_quorum, report(&mut cluster, 1).has_leader) = (false, false);
        let conditions = evaluate(&cluster);
        assert_eq!(conditions.len(), 7);
        for condition in conditions {
            assert!(condition.is_error && !condition.remedy.contains("restore"));
            let has_settings = condition.remedy.contains("`cluster.election.max: 5500ms`");
            assert_eq!(has_settings, condition.name == PEER_LINK_SLOW.name);
        }
    }
}
