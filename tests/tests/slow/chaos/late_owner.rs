//! Other nodes take over an upload while its owner is paused or unreachable.

use roadstead_tests::client::Request;
use roadstead_tests::fixture::{self, CONFIG, LAYER};
use roadstead_tests::raw::Raw;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Response, directory};
use rustix::process::Signal;

use super::fault::Direction;
use super::stage::{ClusterOptions, TestCluster, with_nodes};

const CHUNK: usize = 1_000_000;

/// Retries a request until its outcome is definite, as real clients do.
fn retry(what: &str, make: impl Fn() -> Request) -> Response {
    until(what, LONG, || {
        let response = make().try_send().ok();
        response.filter(|response| !matches!(response.status, 502..=504))
    })
}

fn stored(stage: &TestCluster<'_>) -> u64 {
    let files = directory::files(&stage.group.blobs().join("roadstead/v1/objects"));
    let sizes = files.iter().filter_map(|file| file.metadata().ok());
    sizes.map(|data| data.len()).sum()
}

fn resume_after_takeover(stage: &TestCluster<'_>, owner: usize, seed: u64) {
    let clients = stage.clients();
    let others = stage.others(owner);
    let [second, third] = [others[0], others[1]].map(|node| &clients[node]);
    let abandoned = fixture::random(seed, 3 * CHUNK);
    let mut committed = abandoned[..CHUNK].to_vec();
    committed.extend(fixture::random(seed + 1, CHUNK));
    let before = stored(stage);

    let mut upload = clients[owner].repository("a/b").start_upload();
    upload.patch(&abandoned[..CHUNK]).expect(202);
    let mut late = Raw::connect(&stage.group.nodes[owner].address());
    late.send(format!(
        "PATCH {} HTTP/1.1\r\nHost: registry\r\nContent-Length: {}\r\n\
         Content-Range: {CHUNK}-{}\r\n\r\n",
        upload.path(),
        2 * CHUNK,
        3 * CHUNK - 1
    ));
    late.send(&abandoned[CHUNK..2 * CHUNK]);
    until("the owner has written a part of the chunk", LONG, || {
        (stored(stage) > before + CHUNK as u64).then_some(())
    });
    stage.group.nodes[owner].signal(Signal::STOP);

    let taken = upload.through(second);
    let offset = retry("the upload is known to another node", || {
        taken.request("GET")
    });
    let offset = offset.expect(204);
    assert_eq!(
        offset.header("range"),
        format!("0-{}", CHUNK - 1),
        "{offset}"
    );
    let range = format!("{CHUNK}-{}", 2 * CHUNK - 1);
    retry("other bytes are taken", || {
        let request = taken.request("PATCH").header("content-range", &range);
        request.body(&committed[CHUNK..])
    })
    .expect(202);
    let digest = fixture::digest(&committed);
    let closing = upload.through(third);
    retry("it is committed", || closing.final_put(digest.as_str())).expect(201);
    // Reference the blob from a manifest, because its hold is short in this suite.
    let layers = [fixture::descriptor(LAYER, &committed)];
    let manifest = fixture::image(&fixture::descriptor(CONFIG, &committed), &layers);
    let path = format!("manifests/t{seed}");
    retry("a manifest names it", || {
        let request = third.repository("a/b").request("PUT", &path);
        let request = request.header("content-type", &manifest.media_type);
        request.body(manifest.bytes())
    })
    .expect(201);

    stage.group.nodes[owner].signal(Signal::CONT);
    late.send(&abandoned[2 * CHUNK..]);
    if let Ok(Some(response)) = late.try_response() {
        assert!(response.status >= 400, "{response:?}");
    }
    for client in &clients {
        let repository = client.repository("a/b");
        let get = |digest: &roadstead_proto::Digest| {
            let path = format!("blobs/{digest}");
            retry("a blob is asked for", || repository.request("GET", &path))
        };
        assert!(get(&digest).expect(200).body == committed, "other bytes");
        get(&fixture::digest(&abandoned)).expect(404);
    }
    until("what the owner has written is deleted", LONG, || {
        (stored(stage) == before + committed.len() as u64).then_some(())
    });
}

#[test]
fn paused_upload_owner_cannot_corrupt_the_committed_blob() {
    with_nodes(&ClusterOptions::of(3), |stage| {
        for seed in [10, 20] {
            let follower = stage.others(stage.group.leader())[0];
            resume_after_takeover(&stage, follower, seed);
            resume_after_takeover(&stage, stage.group.leader(), seed + 5);
        }
    });
}

#[test]
fn upload_returns_to_an_owner_that_missed_the_takeover() {
    let content = b"abcdefghi";
    let digest = fixture::digest(content).to_string();
    with_nodes(&ClusterOptions::of(3), |stage| {
        let clients = stage.clients();
        let followers = stage.others(stage.group.leader());
        stage.cut(followers[0], &followers[1..], Direction::Both);
        let [first, second] = [followers[0], followers[1]].map(|node| &clients[node]);

        let mut upload = first.repository("a/b").start_upload();
        upload.through(second).chunk(0, b"abc").expect(202);
        // A read makes the first node apply the takeover.
        first.repository("a/b").request("GET", "tags/list").send();
        upload.chunk(3, b"def").expect(202);
        upload.through(second).put(&digest, b"ghi").expect(201);
        // A client repeats the commit if it has lost the response.
        upload.put(&digest, b"ghi").expect(201);

        let path = format!("blobs/{digest}");
        let blob = first.repository("a/b").request("GET", &path).send();
        assert_eq!(blob.expect(200).body, content[..]);
    });
}
