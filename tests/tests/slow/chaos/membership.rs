//! Membership changes under load: the cluster grows from one node to five, a lost node is replaced,
//! and the leader is removed and rejoins as a new member.

use std::time::Duration;

use roadstead_tests::cli::run_cli;

use super::run::{Scenario, run_scenario, seed};
use super::stage::ClusterOptions;

/// Long enough for clients to observe each change.
const SETTLE_TIME: Duration = Duration::from_millis(1_500);

/// Starts two new nodes, which join concurrently.
fn grow(scene: &mut Scenario<'_, '_>, joining: [usize; 2]) {
    scene.report(&format!("nodes {joining:?} join"));
    for node in joining {
        scene.stage.group.nodes[node].spawn();
    }
    scene.stage.wait_for_voters(joining[1] + 1, 0);
    scene.wait(SETTLE_TIME);
}

/// Removes a member through node `by`, then wipes it and rejoins it as a new member.
fn replace(scene: &mut Scenario<'_, '_>, node: usize, id: &str, by: usize) {
    run_cli(&scene.stage.group.nodes[by], &["cluster", "remove", id]).expect_exit(0);
    scene.wait(SETTLE_TIME);
    scene.stage.wipe(node);
    scene.stage.join(node, by);
    scene.stage.wait_for_voters(5, by);
    scene.wait(SETTLE_TIME);
}

#[test]
fn members_change_under_load() {
    let staging = ClusterOptions {
        bootstrap_nodes: 1,
        ..ClusterOptions::of(5)
    };
    run_scenario("members change", &staging, &seed(), |mut scene| {
        scene.wait(SETTLE_TIME);
        grow(&mut scene, [1, 2]);
        grow(&mut scene, [3, 4]);

        let leader = scene.stage.group.leader();
        let dead = scene.stage.others(leader)[0];
        let id = scene.stage.group.id(dead);
        scene.report(&format!("node {dead} is lost and replaced"));
        scene.stage.group.nodes[dead].kill();
        scene.wait(SETTLE_TIME);
        replace(&mut scene, dead, &id, leader);

        let leader = scene.stage.group.leader();
        let id = scene.stage.group.id(leader);
        let by = scene.stage.others(leader)[0];
        scene.report(&format!(
            "node {leader}, which leads, is removed and joins anew"
        ));
        replace(&mut scene, leader, &id, by);
    });
}
