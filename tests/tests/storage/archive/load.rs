//! Every node is killed and wiped during pushes, deletes, garbage collection and pruning.

use std::fs;
use std::time::{Duration, Instant};

use roadstead_tests::archive::{Workload, churn, restore};
use roadstead_tests::cli::run_cli;
use roadstead_tests::wait::{self, LONG, until};
use roadstead_tests::{Group, Registry, Setup};

use super::fixture::wipe;

/// The most that the asynchronous archive may lose.
const LAG_MAX: Duration = Duration::from_secs(5);

fn lose_cluster_after(disturb: impl FnOnce(&mut Group, &Workload)) {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        churn(node);
        node.spawn();
    }
    group.wait_until_ready();
    let workload = Workload::default();
    let killed = workload.during(&[0, 1, 2].map(|node| group.client(node)), || {
        workload.advance(10);
        disturb(&mut group, &workload);
        wait::sleep_unless(LAG_MAX, || false);
        let killed = Instant::now();
        group.nodes.iter_mut().for_each(Registry::kill);
        killed
    });
    for node in &group.nodes {
        fs::remove_dir_all(node.directory().join("metadata")).expect("it exists");
    }
    // Exit code 0 means that no blob is missing.
    restore(&group.nodes[0], &[]).expect_exit(0);
    group.nodes.iter_mut().for_each(Registry::run);
    workload.check(&group.client(2), killed - LAG_MAX);
    group
        .check_convergence(LONG)
        .expect("state hashes are equal");
}

#[test]
fn cluster_loses_at_most_five_seconds() {
    lose_cluster_after(|_, _| {});
}

#[test]
fn leader_changes_leave_no_gap() {
    lose_cluster_after(|group, workload| {
        // These leaders die before confirming a timeline, and after storing a segment.
        for point in ["archive-confirm", "archive-appended:2"] {
            let victim = group.leader();
            let (id, other) = (group.id(victim), (victim + 1) % 3);
            group.nodes[victim].kill();
            workload.advance(3);
            group.nodes[victim].variable("ROADSTEAD_CRASH", point);
            group.nodes[victim].spawn();
            until("the node leads and crashes", LONG, || {
                run_cli(&group.nodes[other], &["cluster", "transfer", &id]);
                wait::poll(Duration::from_secs(2), || group.nodes[victim].try_wait())
            });
            group.nodes[victim].kill();
            group.nodes[victim].variable("ROADSTEAD_CRASH", "");
            group.nodes[victim].run();
            workload.advance(3);
        }
    });
}

#[test]
fn synchronous_node_loses_nothing() {
    let setup = Setup::empty()
        .with_data_in("{folder}/data")
        .with("storage", "delete:\n  enabled: true")
        .with("http", "addr: 127.0.0.1:{port}")
        .with("archive", "synchronous: true");
    let mut registry = Registry::prepare(setup);
    churn(&mut registry);
    registry.run();
    let workload = Workload::default();
    workload.during(&[(); 3].map(|()| registry.client()), || {
        workload.advance(10);
        wait::sleep_unless(LAG_MAX, || false);
        wipe(&mut registry);
    });
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    workload.check(&registry.client(), Instant::now());
}
