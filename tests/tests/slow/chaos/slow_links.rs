//! With the default timers, the cluster accepts writes while links are slow, lossy or narrow.

use std::time::Duration;

use roadstead_tests::Client;
use roadstead_tests::network::Impairment;
use roadstead_tests::wait::{poll, sleep_unless};

use super::fault::{DELAY, LOSS, NARROW};
use super::run::{Scenario, run_scenario, seed};
use super::stage::{ClusterOptions, with_nodes};

const NODES: usize = 3;
const ALL: [usize; NODES] = [0, 1, 2];

/// Exceeds the election timeout, so that a leader that the fault deposes is gone afterwards.
const ONSET: Duration = Duration::from_secs(4);

/// Impairs the links of some nodes, and requires that every node still accepts writes.
fn impair(scene: &mut Scenario<'_, '_>, impaired: &[usize], how: &[Impairment]) {
    scene.report(&format!("{how:?} on nodes {impaired:?}"));
    for impairment in how {
        scene.stage.network.impair(impaired, *impairment);
    }
    scene.wait(ONSET);
    scene.expect_writes(&ALL);
    for impairment in how {
        scene.stage.network.repair(*impairment);
    }
    scene.report("all links are repaired");
    scene.stage.heal();
}

/// Impairs the link of the leader, then that of a follower, and then all links.
fn impair_in_turn(name: &str, how: &[Impairment]) {
    run_scenario(name, &ClusterOptions::of(NODES), &seed(), |mut scene| {
        let leader = scene.stage.group.leader();
        impair(&mut scene, &[leader], how);
        let follower = scene.stage.others(scene.stage.group.leader())[0];
        impair(&mut scene, &[follower], how);
        impair(&mut scene, &ALL, how);
    });
}

#[test]
fn links_are_delayed() {
    impair_in_turn("delay", &[DELAY]);
}

/// Without writes, only heartbeats show the leader that it has a quorum.
#[test]
fn an_idle_cluster_is_ready_over_delayed_links() {
    with_nodes(&ClusterOptions::of(NODES), |stage| {
        let clients = stage.clients();
        stage.network.impair(&ALL, DELAY);
        sleep_unless(ONSET * 2, || false);
        let are_ready = || clients.iter().all(Client::is_ready).then_some(());
        assert!(poll(ONSET, are_ready).is_some(), "{}", stage.logs());
    });
}

#[test]
fn links_lose_packets() {
    impair_in_turn("loss", &[LOSS]);
}

#[test]
fn links_are_narrow() {
    impair_in_turn("narrow links", &[NARROW]);
}

#[test]
fn links_are_delayed_and_lose_packets() {
    impair_in_turn("delay and loss", &[DELAY, Impairment::Loss { percent: 1 }]);
}

#[test]
fn a_leader_is_elected_over_delayed_links() {
    let options = ClusterOptions::of(NODES);
    run_scenario("delay and a kill", &options, &seed(), |mut scene| {
        let leader = scene.stage.group.leader();
        scene.report(&format!("{DELAY:?} on all nodes; node {leader} is killed"));
        scene.stage.network.impair(&ALL, DELAY);
        scene.stage.group.nodes[leader].kill();
        let survivors = scene.stage.others(leader);
        scene.expect_writes(&survivors);
        scene.report(&format!("node {leader} restarts"));
        scene.stage.restart(leader);
        scene.expect_writes(&ALL);
        scene.stage.network.repair(DELAY);
    });
}
