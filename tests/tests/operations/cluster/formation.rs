//! Cluster bootstrap, joining, and the rejection of wiped nodes.

use std::fs;
use std::net::TcpListener;

use roadstead_tests::Group;

#[test]
fn nodes_that_start_one_after_the_other_form_one_cluster() {
    let mut group = Group::prepare(3);
    for node in (0..3).rev() {
        assert!(!group.client(node).is_ready());
        group.nodes[node].spawn();
    }
    group.wait_until_ready();
    group.client(2).repository("a/b").push_image("t", 1);
    group
        .client(0)
        .repository("a/b")
        .get_manifest("t")
        .expect(200);
}

#[test]
fn node_waiting_for_peers_reports_it_and_stops_on_sigterm() {
    let mut group = Group::prepare(3);
    let silent = group.address(1).to_owned();
    let _never_answers = TcpListener::bind(&silent).expect("its port is free");
    let node = &mut group.nodes[0];
    node.spawn();
    node.wait_for_log(&["waiting for the cluster", &silent, "cannot be reached"]);
    for client in [node.client(), node.debug_client()] {
        client.get("/livez").expect(200);
        let waiting = client.get("/readyz").expect(503);
        assert!(waiting.has("retry-after"), "{waiting}");
        let refusal = client.get("/v2/").expect_error(503, "UNAVAILABLE");
        refusal.mentions("waiting for its cluster");
    }
    assert!(node.stop().success());
}

#[test]
fn added_node_serves_existing_content_and_accepts_writes() {
    let mut group = Group::start(1);
    group.client(0).repository("a/b").push_image("before", 1);
    group.add().run();
    let added = group.client(1).repository("a/b");
    added.get_manifest("before").expect(200);
    added.push_image("after", 2);
    group
        .client(0)
        .repository("a/b")
        .get_manifest("after")
        .expect(200);
    // The configuration still has `join`, which is ignored on restart.
    group.nodes[1].restart();
    group
        .client(1)
        .repository("a/b")
        .get_manifest("after")
        .expect(200);
}

#[test]
fn wiped_node_exits_with_recovery_instructions() {
    let mut group = Group::start(3);
    group.client(0).repository("a/b").push_image("t", 1);
    for wiped in [0, 2] {
        let node = &mut group.nodes[wiped];
        node.kill();
        let directory = node.directory().join("metadata");
        let aside = node.directory().join("aside");
        fs::rename(&directory, &aside).expect("its folder can be moved");
        let ended = node.run_until_exit();
        assert!(!ended.status.success());
        assert!(
            ended.stderr.contains("roadstead cluster remove"),
            "{}",
            ended.stderr
        );
        let others = (wiped + 1) % 3;
        group
            .client(others)
            .repository("a/b")
            .get_manifest("t")
            .expect(200);
        let node = &mut group.nodes[wiped];
        assert!(!directory.exists(), "a refused start leaves nothing behind");
        fs::rename(&aside, &directory).expect("its folder can be moved back");
        node.run();
    }
}
