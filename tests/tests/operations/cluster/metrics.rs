//! Cluster metrics through a push, a failover and the loss of the quorum.

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, fixture};

fn sample(node: &Registry, name: &str) -> Option<u64> {
    let response = node.debug_client().get("/metrics").expect(200);
    let prefix = format!("roadstead_{name} ");
    let text = String::from_utf8_lossy(&response.body);
    text.lines()
        .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

#[track_caller]
fn wait_for(node: &Registry, name: &str, is_expected: impl Fn(u64) -> bool) -> u64 {
    until(name, LONG, || {
        sample(node, name).filter(|it| is_expected(*it))
    })
}

#[test]
fn a_single_node_reports_usage_and_latencies() {
    let group = Group::start(1);
    let node = &group.nodes[0];
    for (repository, size) in [("a", 1_000), ("b", 1_000), ("b", 234)] {
        node.repository(repository)
            .push_blob(&fixture::random(1, size));
    }
    for (name, expected) in [
        ("stored_bytes", 1_234),
        ("stored_blobs", 2),
        ("raft_has_leader", 1),
        ("raft_voters", 1),
        ("raft_apply_lag_entries", 0),
        ("feature_level", 8),
    ] {
        wait_for(node, name, |value| value == expected);
    }
    for name in [
        "raft_proposal_duration_seconds_count",
        "raft_apply_duration_seconds_count",
        "raft_fsync_duration_seconds_count",
        "raft_committed_index",
    ] {
        wait_for(node, name, |value| value >= 3);
    }
    let free = wait_for(node, "data_directory_free_bytes", |it| it > 0);
    wait_for(node, "data_directory_capacity_bytes", |it| it > free);
}

#[test]
fn a_failover_and_a_lost_quorum_are_visible() {
    let mut group = Group::start(3);
    let peers =
        [0, 1, 2].map(|node| format!("raft_peer_reachable{{peer=\"{}\"}}", group.address(node)));
    let read_all = |name| [0, 1, 2].map(|node| wait_for(&group.nodes[node], name, |_| true));
    let elections = read_all("raft_elections_total");
    let changes = read_all("raft_leader_changes_total");

    let first = group.leader();
    group.nodes[first].kill();
    let second = group.leader();
    let third = 3 - first - second;
    let (leader, follower) = (&group.nodes[second], &group.nodes[third]);
    wait_for(leader, "raft_elections_total", |it| it > elections[second]);
    for index in [second, third] {
        let node = &group.nodes[index];
        wait_for(node, "raft_leader_changes_total", |it| it > changes[index]);
        wait_for(node, "raft_has_leader", |it| it == 1);
        wait_for(node, "raft_voters", |it| it == 3);
    }
    wait_for(leader, &peers[first], |it| it == 0);
    wait_for(leader, &peers[third], |it| it == 1);
    assert_eq!(sample(follower, &peers[second]), None);

    group.nodes[second].kill();
    wait_for(&group.nodes[third], "raft_has_leader", |it| it == 0);
}
