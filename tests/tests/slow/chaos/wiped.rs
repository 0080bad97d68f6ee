//! A node that has lost its data must neither vote nor bootstrap a new cluster.

use std::fs;
use std::time::Duration;

use roadstead_tests::wait::{LONG, sleep_unless, until};

use super::stage::{ClusterOptions, TestCluster, with_nodes};

/// Long enough for several elections.
const SEVERAL_ELECTIONS: Duration = Duration::from_secs(5);

/// Returns whether the node accepts a write.
fn accepts_write(stage: &TestCluster<'_>, node: usize) -> bool {
    let repository = stage.group.client(node).repository("a/b");
    let begun = repository.request("POST", "blobs/uploads/").try_send();
    begun.is_ok_and(|response| response.status == 202)
}

#[test]
fn wiped_voter_does_not_make_a_quorum() {
    with_nodes(&ClusterOptions::of(3), |mut stage| {
        let image = stage.group.client(0).repository("a/b").push_image("t", 1);
        // The first member, which bootstrapped the cluster, and one other.
        for wiped in [0, 2] {
            let [intact, lost] = [(wiped + 1) % 3, (wiped + 2) % 3];
            let data = stage.disks[wiped].path().join("metadata");
            let aside = stage.disks[wiped].path().join("aside");
            stage.group.nodes[wiped].kill();
            fs::rename(&data, &aside).expect("its folder can be moved");
            stage.group.nodes[lost].kill();
            stage.group.nodes[wiped].spawn();
            let is_accepted = || accepts_write(&stage, intact) || accepts_write(&stage, wiped);
            assert!(
                sleep_unless(SEVERAL_ELECTIONS, is_accepted),
                "{wiped} has made a quorum"
            );
            // With its old data back, the node resumes as the same member.
            stage.group.nodes[wiped].kill();
            if data.exists() {
                fs::remove_dir_all(&data).expect("what the wiped node has left goes");
            }
            fs::rename(&aside, &data).expect("its folder can be moved back");
            stage.group.nodes[wiped].spawn();
            stage.group.nodes[lost].spawn();
            stage.heal();
            until("there is a quorum again", LONG, || {
                accepts_write(&stage, wiped).then_some(())
            });
            let there = stage.group.client(wiped).repository("a/b");
            let found = there.get_manifest("t").expect(200);
            assert_eq!(found.body, image.manifest.bytes());
        }
    });
}

#[test]
fn wiped_majority_does_not_bootstrap_a_new_cluster() {
    with_nodes(&ClusterOptions::of(3), |mut stage| {
        stage.group.client(0).repository("a/b").push_image("t", 1);
        stage.group.nodes[2].kill();
        // This includes the node that bootstrapped the cluster.
        for node in [0, 1] {
            stage.wipe(node);
        }
        for node in [0, 1] {
            stage.group.nodes[node].spawn();
        }
        let is_accepted = || accepts_write(&stage, 0) || accepts_write(&stage, 1);
        assert!(
            sleep_unless(SEVERAL_ELECTIONS, is_accepted),
            "two wiped nodes have founded"
        );
        stage.group.nodes[2].spawn();
        let is_accepted = || (0..3).any(|node| accepts_write(&stage, node));
        assert!(
            sleep_unless(SEVERAL_ELECTIONS, is_accepted),
            "wiped nodes have voted"
        );
    });
}
