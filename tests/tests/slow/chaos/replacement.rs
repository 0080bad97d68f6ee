//! `cluster.autoreplace` under load and partitions.

use std::fs;
use std::time::Duration;

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::wait::{LONG, sleep_unless, until};

use super::run::{run_scenario, seed};
use super::stage::{ClusterOptions, TestCluster, with_nodes};

const AUTOREPLACE: &[(&str, &str)] = &[("REGISTRY_CLUSTER_AUTOREPLACE", "2s")];

/// Longer than an election and `cluster.autoreplace` together.
const LONG_SILENCE: Duration = Duration::from_secs(7);

const fn options(nodes: usize) -> ClusterOptions<'static> {
    ClusterOptions {
        variables: AUTOREPLACE,
        ..ClusterOptions::of(nodes)
    }
}

/// Returns the IDs of the members, as node `via` knows them.
fn members(stage: &TestCluster<'_>, via: usize) -> Vec<String> {
    let status = run_cli_json(&stage.group.nodes[via], &["cluster", "status"]);
    let members = status["members"].as_array().into_iter().flatten();
    members.map(|it| it["node"].to_string()).collect()
}

fn partition(stage: &TestCluster<'_>, node: usize, others: &[usize]) {
    for other in others {
        stage.network.cut(node, *other);
        stage.network.cut(*other, node);
    }
}

#[test]
fn wiped_members_are_replaced_and_partitioned_ones_are_not() {
    run_scenario("autoreplace", &options(5), &seed(), |mut scene| {
        let leader = scene.stage.group.leader();
        let others = scene.stage.others(leader);
        scene.report(&format!("node {leader}, which leads, is partitioned"));
        partition(scene.stage, leader, &others);
        scene.wait(LONG_SILENCE);
        scene.stage.heal();
        assert_eq!(members(scene.stage, leader), ["1", "2", "3", "4", "5"]);

        let leader = scene.stage.group.leader();
        let wiped = [leader, scene.stage.others(leader)[0]];
        scene.report(&format!("nodes {wiped:?} lose their data"));
        for node in wiped {
            scene.stage.wipe(node);
            scene.stage.group.nodes[node].spawn();
        }
        scene.stage.heal();
        scene.stage.wait_for_voters(5, leader);
        let mut ids = wiped.map(|node| scene.stage.group.id(node));
        ids.sort();
        assert_eq!(ids, ["6", "7"]);
    });
}

#[test]
fn partitioned_member_returns_after_it_was_replaced() {
    const SPARE: usize = 3;
    let options = ClusterOptions {
        bootstrap_nodes: 3,
        ..options(4)
    };
    with_nodes(&options, |mut stage| {
        let old = stage.group.leader();
        let (old_id, others) = (stage.group.id(old), [(old + 1) % 3, (old + 2) % 3]);
        stage.group.client(old).repository("a/b").push_image("t", 1);
        partition(&stage, old, &[others[0], others[1], SPARE]);
        for other in others {
            stage.network.redirect(other, old, SPARE);
        }
        let address = stage.group.address(old).to_owned();
        stage.group.nodes[SPARE].variable("REGISTRY_CLUSTER_ADVERTISE", &address);
        stage.join(SPARE, others[0]);
        let newcomer = stage.group.client(SPARE);
        until("the newcomer is ready", LONG, || {
            newcomer.is_ready().then_some(())
        });
        assert_eq!(stage.group.id(SPARE), "4");
        let there = stage.group.client(SPARE).repository("a/b");
        let image = there.push_image("t", 2);

        // The old leader still has the first image under the tag.
        let stale = stage.group.client(old).repository("a/b");
        stage.network.heal();
        until("the old member exits", LONG, || {
            let response = stale.request("GET", "manifests/t").try_send();
            assert!(!response.is_ok_and(|it| it.status < 500));
            stage.group.nodes[old].try_wait()
        });
        let logs = stage.group.nodes[old].logs();
        assert!(logs.contains("was removed"), "{logs}");
        let members = members(&stage, SPARE);
        assert!(members.len() == 3 && !members.contains(&old_id));
        for node in [others[0], others[1], SPARE] {
            let found = stage.group.client(node).repository("a/b").get_manifest("t");
            assert_eq!(found.expect(200).body, image.manifest.bytes());
        }
    });
}

#[test]
fn nobody_is_replaced_without_a_quorum() {
    with_nodes(&options(3), |mut stage| {
        let leader = stage.group.leader();
        let [wiped, cut] = [(leader + 1) % 3, (leader + 2) % 3];
        let [data, aside] = ["metadata", "aside"].map(|it| stage.disks[wiped].path().join(it));
        partition(&stage, cut, &[leader, wiped]);
        stage.group.nodes[wiped].kill();
        fs::rename(&data, &aside).unwrap();
        stage.group.nodes[wiped].spawn();
        let newcomer = stage.group.client(wiped);
        assert!(sleep_unless(LONG_SILENCE, || newcomer.is_ready()));
        // No removal may be pending: with its data back, the member resumes.
        stage.wipe(wiped);
        fs::rename(&aside, &data).unwrap();
        stage.group.nodes[wiped].spawn();
        stage.heal();
        stage
            .group
            .client(wiped)
            .repository("a/b")
            .push_image("t", 1);
        assert_eq!(members(&stage, leader), ["1", "2", "3"]);
    });
}
