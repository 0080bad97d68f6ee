//! Reads without a quorum: by default, only immutable content is served.

use std::time::Instant;

use roadstead_tests::client::Image;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, fixture};

/// Starts three nodes, pushes an image, and kills all but the last node.
fn lose_quorum(lines: &str) -> (Group, Image) {
    let mut group = Group::prepare_with(3, |_| lines.to_owned());
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    let image = group.client(0).repository("a/b").push_image("t", 1);
    // Make sure that the surviving node has applied the push.
    let there = group.client(2).repository("a/b");
    there.get_manifest("t").expect(200);
    group.nodes[0].kill();
    group.nodes[1].kill();
    (group, image)
}

#[test]
fn pulls_by_digest_succeed_without_a_quorum() {
    let (mut group, image) = lose_quorum("reads:\n  local_after: 1s");
    let alone = group.client(2).repository("a/b");
    let digest = image.manifest.digest();
    let manifest = alone.get_manifest(digest.as_str()).expect(200);
    assert_eq!(manifest.body, image.manifest.bytes());
    for layer in &image.layers {
        let digest = fixture::digest(layer);
        assert!(alone.get_blob(&digest).expect(200).body == *layer);
        // The blob is referenced, so `HEAD` does not need to renew a hold.
        alone.head_blob(&digest).expect(200);
    }
    // Once the outage is detected, later reads do not wait for a quorum again.
    let began = Instant::now();
    alone.get_manifest(digest.as_str()).expect(200);
    let took = began.elapsed();
    assert!(took.as_millis() < 900, "{took:?}");
    // The content may exist, which this node cannot rule out without a quorum.
    let unknown = fixture::digest(b"never pushed");
    let responses = [
        alone.get_blob(&unknown),
        alone.get_manifest(unknown.as_str()),
        alone.get_manifest("t"),
    ];
    for response in responses {
        assert_eq!(response.status, 503, "{response}");
        assert!(response.has("retry-after"), "{response}");
    }
    group.nodes[0].spawn();
    until("there is a majority again", LONG, || {
        (alone.get_manifest("t").status == 200).then_some(())
    });
    alone.get_blob(&unknown).expect_error(404, "BLOB_UNKNOWN");
}

#[test]
fn stale_tags_are_served_with_a_warning_if_enabled() {
    let lines = "reads:\n  local_after: 1s\n  stale_tags: during-outage";
    let (group, image) = lose_quorum(lines);
    let alone = group.client(2).repository("a/b");
    let manifest = alone.get_manifest("t").expect(200);
    assert_eq!(manifest.body, image.manifest.bytes());
    let warning = manifest.header("warning");
    assert!(warning.starts_with("299 - "), "{warning}");
    let by_digest = alone.get_manifest(image.manifest.digest().as_str());
    assert!(!by_digest.expect(200).has("warning"));
}

#[test]
fn a_short_local_after_does_not_fail_other_reads_during_an_election() {
    let mut group = Group::prepare_with(3, |_| "reads: {local_after: 20ms}".to_owned());
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    let leader = group.leader();
    let follower = group.client((leader + 1) % 3).repository("a/b");
    let image = follower.push_image("t", 1);
    follower.get_manifest("t").expect(200);
    group.nodes[leader].kill();

    let manifest = follower.get_manifest(image.manifest.digest().as_str());
    assert_eq!(manifest.expect(200).body, image.manifest.bytes());
    let unknown = fixture::digest(b"never pushed");
    follower
        .get_blob(&unknown)
        .expect_error(404, "BLOB_UNKNOWN");
}
