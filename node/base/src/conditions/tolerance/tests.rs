//! Which nodes can stop, on made-up statuses.

use super::*;
use crate::conditions::catalog::{DISK_FULL, DISK_SLOW, STORE_UNAVAILABLE};
use crate::testing::statuses::{cluster, cut, delay, report, sicken, status};

fn stoppable(cluster: &ClusterStatus) -> Vec<u64> {
    let nodes = cluster.members.iter().map(|it| it.node);
    Vec::from_iter(nodes.filter(|node| objection(cluster, *node).is_none()))
}

#[test]
fn the_remaining_majority_must_connect_in_both_directions() {
    for (size, cuts, expected, tolerance) in [
        (3, vec![], vec![1, 2, 3], 1),
        (3, vec![(2, 1)], vec![1, 2], 0),
        (5, vec![], vec![1, 2, 3, 4, 5], 2),
        (5, vec![(1, 2)], vec![1, 2, 3, 4, 5], 1),
        (5, vec![(1, 2), (4, 3)], vec![1, 2, 3, 4], 0),
    ] {
        let mut cluster = cluster(size);
        for (from, to) in &cuts {
            cut(&mut cluster, *from, *to);
        }
        assert_eq!(stoppable(&cluster), expected, "{cuts:?}");
        assert_eq!(failure_tolerance(&cluster), tolerance, "{cuts:?}");
    }
}

#[test]
fn a_node_that_is_cut_off_gives_the_same_answer() {
    let mut cluster = cluster(3);
    cut(&mut cluster, 2, 1);
    (cluster.answered_by, cluster.has_quorum) = (2, false);
    cluster.members[0].relayed = cluster.members[0].status.take();
    assert!(objection(&cluster, 2).is_none());
    let reason = objection(&cluster, 3).unwrap().reason;
    assert!(
        reason.contains("node 2 cannot connect to node 1"),
        "{reason}"
    );
}

#[test]
fn a_sick_node_can_stop_unless_the_cluster_needs_what_it_has_left() {
    for (sick, expected, tolerance) in [
        (vec![(2, DISK_SLOW)], vec![2], 0),
        (vec![(2, DISK_FULL)], vec![1, 2, 3], 1),
        (vec![(1, DISK_FULL), (2, DISK_FULL)], vec![1, 2], 0),
        (
            vec![(1, DISK_FULL), (2, DISK_FULL), (3, DISK_FULL)],
            vec![1, 2, 3],
            1,
        ),
        (vec![(1, DISK_SLOW), (2, DISK_SLOW)], vec![1, 2], 0),
        (
            vec![(1, DISK_SLOW), (2, DISK_SLOW), (3, DISK_SLOW)],
            vec![1, 2, 3],
            0,
        ),
        (
            vec![
                (1, DISK_FULL),
                (2, STORE_UNAVAILABLE),
                (3, STORE_UNAVAILABLE),
            ],
            vec![2, 3],
            0,
        ),
        (vec![(1, STORE_UNAVAILABLE), (2, DISK_SLOW)], vec![2], 0),
    ] {
        let mut cluster = cluster(3);
        for (node, kind) in &sick {
            sicken(&mut cluster, *node, kind);
        }
        assert_eq!(stoppable(&cluster), expected, "{sick:?}");
        assert_eq!(failure_tolerance(&cluster), tolerance, "{sick:?}");
    }
}

#[test]
fn a_disk_without_free_space_cannot_hold_a_log() {
    let mut cluster = cluster(3);
    status(&mut cluster, 2).disk_bytes = 1 << 30;
    assert_eq!(stoppable(&cluster), [2]);
}

#[test]
fn a_slow_link_counts_only_while_a_quick_majority_exists() {
    let mut cluster = cluster(3);
    delay(&mut cluster, 1, 3, 500);
    delay(&mut cluster, 2, 3, 500);
    assert_eq!(stoppable(&cluster), [3]);
    delay(&mut cluster, 1, 2, 500);
    assert_eq!(stoppable(&cluster), [1, 2, 3]);
}

#[test]
fn the_last_writable_node_can_restart_into_read_only_mode() {
    let mut cluster = cluster(3);
    report(&mut cluster, 2).is_read_only = true;
    report(&mut cluster, 3).is_read_only = true;
    assert_eq!(stoppable(&cluster), [1, 2, 3]);
}

#[test]
fn without_a_quorum_only_a_node_that_cannot_commit_may_stop() {
    let mut cluster = cluster(3);
    cluster.has_quorum = false;
    sicken(&mut cluster, 2, &DISK_SLOW);
    sicken(&mut cluster, 3, &DISK_SLOW);
    assert_eq!(stoppable(&cluster), [2, 3]);
}

#[test]
fn a_removal_must_leave_a_majority_that_can_commit() {
    let mut cluster = cluster(3);
    assert_eq!(removal_objection(&cluster, 3), None);
    sicken(&mut cluster, 2, &DISK_SLOW);
    assert_eq!(removal_objection(&cluster, 2), None);
    let reason = removal_objection(&cluster, 3).unwrap();
    assert!(
        reason.contains("need 2 voters, and 1 could commit"),
        "{reason}"
    );
}

#[test]
fn the_last_node_that_serves_must_not_be_removed() {
    let mut cluster = cluster(3);
    sicken(&mut cluster, 1, &STORE_UNAVAILABLE);
    assert_eq!(removal_objection(&cluster, 3), None);
    sicken(&mut cluster, 2, &STORE_UNAVAILABLE);
    assert_eq!(removal_objection(&cluster, 2), None);
    let reason = removal_objection(&cluster, 3).unwrap();
    assert!(reason.contains("no other node serves"), "{reason}");
}
