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
    group.are_ready();
    group.client(2).repository("a/b").push_image("t", 1);
    group
        .client(0)
        .repository("a/b")
        .get_manifest("t")
        .expect(200);
}

#[test]
fn node_that_waits_for_the_others_says_so_and_ends_when_told() {
    let mut group = Group::prepare(3);
    let silent = group.address(1).to_owned();
    let _never_answers = TcpListener::bind(&silent).expect("its port is free");
    let node = &mut group.nodes[0];
    node.spawn();
    node.says(&["waiting for the cluster", &silent, "cannot be reached"]);
    for client in [node.client(), node.debug_client()] {
        client.get("/livez").expect(200);
        let waiting = client.get("/readyz").expect(503);
        assert!(waiting.has("retry-after"), "{waiting}");
        let refusal = client.get("/v2/").refused(503, "UNAVAILABLE");
        refusal.names("waiting for its cluster");
    }
    assert!(node.stop().success());
}

#[test]
fn node_added_later_has_everything_and_takes_part() {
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
fn node_whose_folder_was_wiped_is_told_what_to_do() {
    let mut group = Group::start(3);
    group.client(0).repository("a/b").push_image("t", 1);
    for wiped in [0, 2] {
        let node = &mut group.nodes[wiped];
        node.kill();
        let folder = node.folder().join("metadata");
        let aside = node.folder().join("aside");
        fs::rename(&folder, &aside).expect("its folder can be moved");
        let ended = node.run_to_end();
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
        assert!(!folder.exists(), "a refused start leaves nothing behind");
        fs::rename(&aside, &folder).expect("its folder can be moved back");
        node.run();
    }
}
