//! Rolling restarts that clients do not notice, and clusters with mixed versions.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use roadstead_tests::balancer::Balancer;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, SetOnDrop, until};
use roadstead_tests::{Client, Group, fixture};

const LEVEL: &str = "ROADSTEAD_FEATURE_LEVEL";

/// Pushes and pulls without retries until `is_over` is set. Every request must succeed.
fn work(client: &Client, worker: usize, is_over: &AtomicBool, done: &AtomicUsize) {
    let repository = client.repository(&format!("team/app{worker}"));
    let mut number = 0;
    while !is_over.load(Ordering::Acquire) {
        let (tag, seed) = (format!("t{number}"), (worker * 10_000 + number) as u64);
        let image = repository.push_image(&tag, seed);
        let manifest = repository.get_manifest(&tag).expect(200);
        assert_eq!(manifest.body, image.manifest.bytes());
        for layer in &image.layers {
            let digest = fixture::digest(layer);
            assert!(repository.get_blob(&digest).expect(200).body == *layer);
        }
        number += 1;
        done.fetch_add(1, Ordering::AcqRel);
    }
}

#[test]
fn rolling_restart_behind_a_load_balancer_fails_no_request() {
    let mut group = Group::prepare_with(3, |_| "drain:\n  notice: 1s".to_owned());
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    let addresses: Vec<_> = group.nodes.iter().map(|node| node.address()).collect();
    let balancer = Balancer::start(&addresses);
    let (is_over, done) = (AtomicBool::new(false), AtomicUsize::new(0));
    let client = balancer.client();
    thread::scope(|scope| {
        let over = SetOnDrop(&is_over);
        let workers: Vec<_> = (0..4)
            .map(|worker| {
                scope.spawn({
                    let (client, is_over, done) = (&client, &is_over, &done);
                    move || work(client, worker, is_over, done)
                })
            })
            .collect();
        for node in &mut group.nodes {
            let before = done.load(Ordering::Acquire);
            // Wait as an operator would. Continuing before the load balancer sees the previous node
            // as up would leave two nodes out of rotation.
            balancer.wait_until_all_up();
            node.restart();
            until("clients go on", LONG, || {
                let is_stopped = workers.iter().any(thread::ScopedJoinHandle::is_finished);
                let is_on = done.load(Ordering::Acquire) > before + 5;
                (is_stopped || is_on).then_some(())
            });
        }
        drop(over);
        for worker in workers {
            worker.join().expect("no request has failed");
        }
    });
}

#[test]
fn nodes_can_upgrade_and_downgrade_until_the_level_is_raised() {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable(LEVEL, "7");
        node.spawn();
    }
    group.wait_until_ready();
    let push = |group: &Group, tag: &str| {
        for node in 0..3 {
            group.client(node).repository("a/b").push_image(tag, 1);
        }
    };
    // Upgrade the nodes one at a time to a feature level that is not yet in use.
    for node in 0..3 {
        group.nodes[node].variable(LEVEL, "8");
        group.nodes[node].restart();
        push(&group, &format!("up{node}"));
        if node < 2 {
            let early = run_cli(&group.nodes[node], &["cluster", "raise-feature-level", "8"]);
            early.expect_failure(7, &["not every member", "upgrade"]);
        }
    }
    // Downgrade one node, then upgrade it again.
    for level in ["7", "8"] {
        group.nodes[1].variable(LEVEL, level);
        group.nodes[1].restart();
        push(&group, &format!("down{level}"));
    }
    run_cli(&group.nodes[0], &["cluster", "raise-feature-level", "8"]).expect_exit(0);
    let status = run_cli_json(&group.nodes[2], &["cluster", "status"]);
    assert_eq!(status["feature_level"], 8);
    // Once the level is raised, a downgrade is impossible.
    group.nodes[1].variable(LEVEL, "7");
    group.nodes[1].stop();
    let refused = group.nodes[1].run_until_exit();
    assert_eq!(refused.status.code(), Some(4));
    let words = "feature level 8, but this node supports only level 7; upgrade roadstead";
    assert!(refused.stderr.contains(words), "{}", refused.stderr);
    group.nodes[1].variable(LEVEL, "8");
    group.nodes[1].run();
    push(&group, "after");
}

#[test]
fn a_new_cluster_starts_at_the_highest_level_that_all_members_support() {
    for level in [7, 8] {
        let mut group = Group::prepare(2);
        // The member with the lower address bootstraps the cluster.
        let joining = usize::from(group.address(0) < group.address(1));
        group.nodes[joining].variable(LEVEL, &level.to_string());
        for node in &mut group.nodes {
            node.spawn();
        }
        group.wait_until_ready();
        let status = run_cli_json(&group.nodes[0], &["cluster", "status"]);
        assert_eq!(status["feature_level"], level);
    }
}

#[test]
fn a_node_that_is_limited_to_an_older_level_does_not_start() {
    let mut group = Group::prepare_with(1, |_| "featurelevel: 6".to_owned());
    let refused = group.nodes[0].run_until_exit();
    refused.expect_failure(&["cluster.featurelevel", "7 or more"]);
}
