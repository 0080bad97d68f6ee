//! Refused connections start an election only if the leader refuses a majority.

use std::time::Duration;

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::wait::sleep_unless;

use super::stage::{ClusterOptions, with_nodes};

/// Many times as long as an early election takes.
const FAULT_TIME: Duration = Duration::from_secs(4);

#[test]
fn leader_that_refuses_a_minority_stays() {
    let options = ClusterOptions {
        // Only an early election can happen.
        variables: &[("REGISTRY_CLUSTER_ELECTION", "{min: 10m, max: 11m}")],
        ..ClusterOptions::of(3)
    };
    with_nodes(&options, |mut stage| {
        let leader = stage.group.leader();
        // Either follower could be the preferred candidate.
        for follower in stage.others(leader) {
            stage.network.refuse(follower, leader);
            stage.network.refuse(leader, follower);
            let is_deposed = || !stage.group.is_leader(leader);
            assert!(sleep_unless(FAULT_TIME, is_deposed), "{}", stage.logs());
            stage.heal();
        }
        let status = run_cli_json(&stage.group.nodes[leader], &["cluster", "status"]);
        for member in status["members"].as_array().unwrap() {
            assert_eq!(member["status"]["term"], 1, "{status}");
        }
    });
}
