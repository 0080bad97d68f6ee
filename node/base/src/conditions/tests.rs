//! The rules that compare members, on made-up statuses.

use roadstead_cluster::{FEATURE_LEVEL, Metadata, Options};

use super::*;
use crate::testing::statuses::{cluster, cut, report, status};

fn summary(cluster: &ClusterStatus) -> String {
    let line = |it: &Condition| format!("{} {} {}", severity(it), it.name, it.node);
    Vec::from_iter(evaluate(cluster).iter().map(line)).join(", ")
}

#[test]
fn only_a_clock_far_from_a_majority_is_wrong() {
    for (seconds, expected) in [
        (vec![0, 4, 0], ""),
        (vec![0, 20, 0], "warning clock_skew 0"),
        (vec![0, 420, 0], "error clock_wrong 2"),
        (vec![0, 420, 420], "error clock_wrong 1"),
        (vec![0, 420], "warning even_voters 0, warning clock_skew 0"),
    ] {
        let mut cluster = cluster(seconds.len() as u64);
        for (node, seconds) in (1..).zip(&seconds) {
            status(&mut cluster, node).health.as_mut().unwrap().unix_ms = seconds * 1_000;
        }
        assert_eq!(summary(&cluster), expected, "{seconds:?}");
    }
}

#[test]
fn a_cut_link_looks_the_same_from_the_node_that_it_isolates() {
    let mut cluster = cluster(3);
    cut(&mut cluster, 2, 1);
    let expected = "error peer_link_down 2, error node_isolated 2";
    assert_eq!(summary(&cluster), expected);
    (cluster.answered_by, cluster.has_quorum) = (2, false);
    cluster.members[0].relayed = cluster.members[0].status.take();
    assert_eq!(summary(&cluster), expected);
}

#[test]
fn a_stopped_or_just_started_node_is_not_a_broken_link() {
    let mut cluster = cluster(3);
    cut(&mut cluster, 1, 3);
    status(&mut cluster, 3).uptime_ms = 500;
    assert_eq!(summary(&cluster), "");
    cluster.members[2].status = None;
    assert_eq!(summary(&cluster), "error node_unreachable 3");
}

#[test]
fn different_keys_are_an_error_only_if_decryption_would_fail() {
    for (keys, expected) in [
        (["a", "a", "a"], ""),
        (["b", "a", "a"], "error secrets_key_differs 1"),
        (["a", "ab", "a"], "warning secrets_key_differs 2"),
        (["a", "ba", "a"], "error secrets_key_differs 2"),
        (["ab", "ab", "ba"], "warning secrets_key_differs 3"),
    ] {
        let mut cluster = cluster(3);
        for (node, keys) in (1..).zip(keys) {
            report(&mut cluster, node).secrets_keys = keys.chars().map(String::from).collect();
        }
        assert_eq!(summary(&cluster), expected, "{keys:?}");
    }
}

#[test]
fn a_long_list_keeps_its_errors_and_counts_the_rest() {
    let mut found = Found::default();
    for number in 0..LISTED_MAX + 10 {
        found
            .add(&catalog::WEBHOOK_FAILING, CLUSTER, "failed")
            .project = number.to_string();
    }
    found.add(&catalog::BLOB_DAMAGED, CLUSTER, "line\nbreak");
    let board = Board::default();
    raise(&board, "test", found);
    let raised = board.facts().raised["test"].clone();
    assert_eq!(raised[0].cause, "line break");
    assert_eq!(
        raised.last().unwrap().cause,
        "failed (and 10 more that are not listed)"
    );
}

#[test]
fn a_condition_keeps_its_start_while_its_cause_changes() {
    let (mut earlier, mut later) = (Found::default(), Found::default());
    earlier.add(&catalog::DISK_LOW, 1, "9 GiB").since_unix_ms = 7;
    later.add(&catalog::DISK_LOW, 1, "8 GiB");
    later.add(&catalog::DISK_LOW, 2, "8 GiB");
    let later = later.finish(&earlier.0);
    assert!(
        later[0].since_unix_ms == 7 && later[1].since_unix_ms > 7,
        "{later:?}"
    );
}

#[test]
fn only_unarchived_pushes_raise_an_archive_condition() {
    let mut cluster = cluster(3);
    status(&mut cluster, 1).archive = None;
    assert_eq!(summary(&cluster), "warning archive_disabled 0");
    report(&mut cluster, 1).is_read_only = true;
    assert_eq!(summary(&cluster), "warning archive_disabled 0");
    report(&mut cluster, 2).is_read_only = true;
    report(&mut cluster, 3).is_read_only = true;
    assert_eq!(summary(&cluster), "");
}

#[test]
fn a_change_of_leader_raises_no_archive_condition() {
    let mut cluster = cluster(3);
    status(&mut cluster, 1).role = "follower".to_owned();
    assert_eq!(summary(&cluster), "");
    // The responding node has not heard of the new leader yet.
    status(&mut cluster, 2).role = "leader".to_owned();
    assert_eq!(summary(&cluster), "");
}

#[test]
fn a_leader_that_most_voters_cannot_call_is_the_isolated_node() {
    let isolated = |cluster: &ClusterStatus| {
        let conditions = evaluate(cluster).into_iter();
        Vec::from_iter(
            conditions
                .filter(|it| it.name == "node_isolated")
                .map(|it| it.node),
        )
    };
    let mut cluster = cluster(3);
    cut(&mut cluster, 2, 1);
    assert_eq!(isolated(&cluster), [2]);
    cut(&mut cluster, 3, 1);
    assert_eq!(isolated(&cluster), [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_in_one_process_report_their_own_conditions() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Vec::new();
    for name in ["first", "second"] {
        let options = Options {
            datadir: directory.path().join(name),
            proposal_timeout: Duration::from_secs(30),
            snapshot_after_entries: 1_000,
            keep_entries: 100,
            feature_level_max: FEATURE_LEVEL,
            cluster: None,
        };
        let node = Metadata::open(&Board::default(), &options).await.unwrap();
        let mut found = Found::default();
        found.add(&catalog::DISK_LOW, THIS_NODE, name);
        raise_for(node.board(), "test", found, Duration::ZERO);
        nodes.push((name, node));
    }
    for (name, node) in nodes {
        let reported = || node.describe().report.unwrap().conditions;
        assert_eq!(
            Vec::from_iter(reported().iter().map(|condition| &condition.cause)),
            [name]
        );
        expire(node.board());
        assert_eq!(reported(), []);
        node.close().await.unwrap();
    }
}
