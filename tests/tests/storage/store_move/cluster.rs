//! Moves in a cluster of three nodes.

use std::path::PathBuf;

use roadstead_tests::Group;
use roadstead_tests::directory::lose;
use roadstead_tests::moving::{Load, configure, directory, run, wait_for_phase};
use roadstead_tests::wait::LONG;

/// Starts three nodes, of which the first `ready` have `storage.next`.
fn start(ready: usize) -> (Group, PathBuf, PathBuf) {
    let mut group = Group::prepare(3);
    let [old, new] = ["old", "new"].map(|name| group.directory().join(name));
    for (at, node) in group.nodes.iter_mut().enumerate() {
        let next = (at < ready).then(|| directory(&new));
        configure(node, &directory(&old), next.as_deref());
        // Requests must outlast an election on a busy machine.
        node.variable("REGISTRY_CLUSTER_PROPOSALTIMEOUT", "25s");
        node.spawn();
    }
    group.wait_until_ready();
    (group, old, new)
}

#[test]
fn start_requires_that_every_member_reaches_the_same_store() {
    let (mut group, old, new) = start(2);
    let last = group.address(2).to_owned();
    run(&group.nodes[0], "start").expect_failure(7, &["`storage.next` is not set"]);

    let elsewhere = directory(&group.directory().join("elsewhere"));
    group.nodes[2].kill();
    group.leader();
    run(&group.nodes[0], "start").expect_failure(7, &["every node", &last]);
    configure(&group.nodes[2], &directory(&old), Some(&elsewhere));
    group.nodes[2].run();
    run(&group.nodes[0], "start").expect_failure(7, &["not the same store", &last]);

    configure(&group.nodes[2], &directory(&old), Some(&directory(&new)));
    group.nodes[2].restart();
    run(&group.nodes[2], "start --wait").expect_exit(0);

    // Neither a member nor a new node may serve without the new store now.
    assert!(group.nodes[2].stop().success());
    configure(&group.nodes[2], &directory(&old), None);
    group.nodes[2]
        .run_until_exit()
        .expect_failure(&["needs both"]);
    let joining = group.add();
    configure(joining, &directory(&old), None);
    joining.run_until_exit().expect_failure(&["needs both"]);
}

#[test]
fn clients_notice_neither_the_move_nor_killed_leaders() {
    let (mut group, old, new) = start(3);
    let load = Load::new(&group.nodes);
    load.during(|| {
        let kill_leader = |group: &mut Group| {
            let leader = group.leader();
            load.toggle(leader);
            group.nodes[leader].kill();
            load.advance(3);
            leader
        };
        let revive = |group: &mut Group, node: usize| {
            group.nodes[node].run();
            load.toggle(node);
        };
        load.advance(15);
        run(&group.nodes[0], "start --bandwidth 2KiB").expect_exit(0);
        let killed = kill_leader(&mut group);
        revive(&mut group, killed);
        run(&group.nodes[1], "abort").expect_exit(0);
        // Only the killed node's uploads are still open once every client has moved on.
        load.advance_all();
        run(&group.nodes[1], "abort --cancel-uploads");
        wait_for_phase(&group.nodes[1], "aborted");

        run(&group.nodes[2], "start --bandwidth 2KiB").expect_exit(0);
        load.advance(3);
        // This node misses the end of the move.
        let killed = kill_leader(&mut group);
        let other = &group.nodes[(killed + 1) % 3];
        run(other, "start --wait --bandwidth 0").expect_exit(0);
        load.advance_all();
        run(other, "finish --yes --cancel-uploads").expect_exit(0);
        revive(&mut group, killed);
        load.advance(3);
        lose(&old);
        for node in 0..3 {
            load.toggle(node);
            assert!(group.nodes[node].stop().success());
            configure(&group.nodes[node], &directory(&new), None);
            revive(&mut group, node);
            load.advance(3);
        }
    });
    load.check(&group.client(0));
    group.check_convergence(LONG).unwrap();
}
