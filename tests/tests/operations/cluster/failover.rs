//! Node failures and recovery.

use std::os::unix::process::ExitStatusExt;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Group, fixture};

/// Pushes an image like a client with retries, trying each node in turn until one accepts it.
fn push(clients: &[Client], tag: &str, seed: u64) {
    let mut turn = 0;
    until("an image is pushed", LONG, || {
        let client = &clients[turn % clients.len()];
        turn += 1;
        is_pushed(client, tag, seed).then_some(())
    });
}

fn is_pushed(client: &Client, tag: &str, seed: u64) -> bool {
    let repository = client.repository("a/b");
    let config = format!(r#"{{"seed":{seed}}}"#).into_bytes();
    let layer = fixture::random(seed, 2_000);
    let blobs = [&config, &layer].into_iter().all(|content| {
        let response = repository.request("POST", "blobs/uploads/").try_send();
        let Ok(response) = response.map(|response| expect_or_unavailable(response, 202)) else {
            return false;
        };
        let Some(response) = response else {
            return false;
        };
        let upload = repository.upload(&response);
        let closing = upload.final_put(fixture::digest(content).as_str());
        let closed = closing.body(content.clone()).try_send();
        closed.is_ok_and(|response| expect_or_unavailable(response, 201).is_some())
    });
    let layers = [fixture::descriptor(fixture::LAYER, &layer)];
    let manifest = fixture::image(&fixture::descriptor(fixture::CONFIG, &config), &layers);
    let put = repository.request("PUT", &format!("manifests/{tag}"));
    let put = put.header("content-type", &manifest.media_type);
    blobs
        && put
            .body(manifest.bytes())
            .try_send()
            .is_ok_and(|response| expect_or_unavailable(response, 201).is_some())
}

/// Returns the response if it has the expected status, or `None` if the cluster is temporarily
/// unavailable. Panics on any other status.
#[track_caller]
fn expect_or_unavailable(
    response: roadstead_tests::Response,
    status: u16,
) -> Option<roadstead_tests::Response> {
    if response.status == status {
        return Some(response);
    }
    assert!(matches!(response.status, 502..=504), "{response}");
    None
}

fn assert_has_images(client: &Client, tags: usize) {
    for number in 0..tags {
        let repository = client.repository("a/b");
        repository.get_manifest(format!("t{number}")).expect(200);
        let layer = fixture::random(number as u64, 2_000);
        let blob = repository.get_blob(&fixture::digest(&layer)).expect(200);
        assert!(blob.body == layer, "t{number}");
    }
}

#[test]
fn cluster_survives_a_killed_leader_which_then_catches_up() {
    let mut group = Group::start(3);
    let mut tags = 0;
    for _round in 0..2 {
        let lost = group.leader();
        group.nodes[lost].kill();
        let left: Vec<_> = (0..3).filter(|node| *node != lost).collect();
        let clients: Vec<_> = left.iter().map(|node| group.client(*node)).collect();
        for _ in 0..5 {
            push(&clients, &format!("t{tags}"), tags as u64);
            tags += 1;
        }
        group.nodes[lost].run();
        assert_has_images(&group.client(lost), tags);
    }
}

#[test]
fn killing_all_nodes_loses_nothing() {
    let mut group = Group::start(3);
    let clients: Vec<_> = (0..3).map(|node| group.client(node)).collect();
    for number in 0..6 {
        push(
            &clients[number % 3..=number % 3],
            &format!("t{number}"),
            number as u64,
        );
    }
    for node in &mut group.nodes {
        node.kill();
    }
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    for client in &clients {
        assert_has_images(client, 6);
    }
}

/// Without a quorum, only pulls of known content by digest are served. See "Behavior during
/// failures" in `docs/guides/cluster.md`.
#[test]
fn minority_rejects_writes_and_never_returns_404() {
    let mut group = Group::start(3);
    group.client(0).repository("a/b").push_image("t", 1);
    group.nodes[1].kill();
    group.nodes[2].kill();
    let alone = group.client(0).repository("a/b");
    let responses = [
        alone.get_manifest("t"),
        alone.get_manifest("other"),
        alone.request("POST", "blobs/uploads/").send(),
    ];
    for response in responses {
        assert_eq!(response.status, 503, "{response}");
        assert!(response.has("retry-after"), "{response}");
    }
    group.nodes[1].spawn();
    let client = group.client(0);
    until("there is a quorum again", LONG, || {
        let manifest = client.repository("a/b").get_manifest("t");
        expect_or_unavailable(manifest, 200)
    });
}

/// An upload resumes on another node after the node that received its data is killed.
#[test]
fn upload_survives_the_loss_of_its_owner() {
    let mut group = Group::start(3);
    let content = fixture::random(3, 3_000_000);
    let mut upload = group.client(1).repository("a/b").start_upload();
    upload.patch(&content[..2_000_000]).expect(202);
    // Resume from the last acknowledged state.
    let saved = upload.clone();
    group.nodes[1].kill();
    let mut upload = saved.through(&group.client(0));
    let offset = until("somebody leads", LONG, || {
        expect_or_unavailable(upload.status(), 204).map(|_| upload.offset())
    });
    assert_eq!(offset, 2_000_000, "what was acknowledged is there");
    upload.patch(&content[offset..]).expect(202);
    let digest = fixture::digest(&content);
    let closing = upload.through(&group.client(2));
    closing.put(digest.as_str(), b"").expect(201);
    let blob = group.client(0).repository("a/b").get_blob(&digest);
    assert!(blob.expect(200).body == content);
}

/// Tests the interval `DELETIONS_SCAN_INTERVAL`.
#[test]
fn another_node_finishes_an_interrupted_repository_deletion() {
    let mut group = Group::start(3);
    let repository = group.client(0).repository("going/away");
    let manifest = repository.push_image("t0", 1).manifest;
    repository.put_tags((1..1_600).map(|number| format!("t{number}")), &manifest);
    let lost = (group.leader() + 1) % 3;
    let id = group.id(lost);
    let node = &mut group.nodes[lost];
    node.stop();
    // Crash midway: the deletion takes eight steps, each proposed by the leader.
    node.variable("ROADSTEAD_CRASH", "proposed:4");
    node.run();
    run_cli(node, &["cluster", "transfer", &id]).expect_exit(0);
    let result = run_cli(node, &["repository", "delete", "going/away", "--yes"]);
    assert_ne!(result.code, Some(0), "{result:?}");
    assert_eq!(node.wait_for_exit().signal(), Some(9), "by the crash point");
    let other = (lost + 1) % 3;
    let page = run_cli_json(&group.nodes[other], &["repository", "list"]);
    assert_eq!(page["repositories"][0]["is_deleting"], true, "{page}");
    let repository = group.client(other).repository("going/away");
    until("the name is free", LONG, || {
        let begun = repository.request("POST", "blobs/uploads/").send();
        (begun.status == 202).then_some(())
    });
}

#[test]
fn dead_leader_is_succeeded_without_an_election_timeout() {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        // Raft's own election would come after every timeout of this test.
        node.variable("REGISTRY_CLUSTER_ELECTION", "{min: 10m, max: 11m}");
        node.spawn();
    }
    group.wait_until_ready();
    let term = |group: &Group| {
        let status = run_cli_json(&group.nodes[group.leader()], &["cluster", "status"]);
        let members = status["members"].as_array().unwrap().iter();
        let terms = members.filter_map(|it| it["status"]["term"].as_u64());
        terms.max().unwrap()
    };
    let (leader, before) = (group.leader(), term(&group));
    group.nodes[leader].kill();
    push(&[group.client((leader + 1) % 3)], "t", 1);
    assert_eq!(term(&group), before + 1);
}
