//! A proxy cache project of Harbor as the upstream, before it has stored the image itself.
//!
//! The mock follows `src/server/registry/route.go` and `src/server/middleware/repoproxy/proxy.go` of
//! goharbor/harbor 2.14. Only `GET` of a blob is proxied. It ignores `Range`, and its headers are set
//! after the body, so none is sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_tests::Registry;
use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{digest, random, unknown};
use roadstead_tests::wait::SetOnDrop;
use serde_json::json;

use super::profiles::forward;
use super::scenario::{cache_of, has, pull, replicating, site};
use super::scripted::{Reply, Request, Scripted};
use super::transfers::push_large;

const SIZE: usize = 1 << 20;

fn chunked(body: &[u8]) -> Reply {
    let mut reply = Reply {
        status: 200,
        ..Reply::default()
    };
    for chunk in body.chunks(32 << 10).chain([&[][..]]) {
        reply.body.extend(format!("{:x}\r\n", chunk.len()).bytes());
        reply.body.extend(chunk.iter().chain(b"\r\n"));
    }
    reply.with("transfer-encoding", "chunked")
}

fn respond(origin: &str, request: &Request) -> Reply {
    let mut request = request.clone();
    request.headers.remove("range");
    let reply = forward(origin, &request);
    let target = request.target();
    match request.method() {
        "HEAD" if target.contains("/blobs/") => Reply::status(404),
        "GET" if target.contains("/blobs/") && reply.status == 200 => chunked(&reply.body),
        "GET" if target.contains("/manifests/v") => reply.with("docker-content-digest", ""),
        _ => reply,
    }
}

fn start() -> (Registry, Scripted, Image) {
    let (origin, harbor) = (site(), Scripted::start(Reply::status(404)));
    let image = push_large(&origin.repository("hub/app"), 1, SIZE);
    let address = origin.address();
    harbor.script(move |request| respond(&address, request));
    (origin, harbor, image)
}

#[test]
fn an_image_is_cached_and_its_tag_is_revalidated_with_head() {
    let (_origin, harbor, image) = start();
    let cache = cache_of(&harbor.url(), "");
    let app = cache.repository("hub/app");
    for _ in 0..2 {
        has(&app, "v1", &image.manifest);
        let head = app.head_blob(&digest(&image.layers[0])).expect(200);
        assert_eq!(head.header("content-length"), SIZE.to_string());
        pull(&app, &image);
    }
    assert_eq!(harbor.requests("HEAD /v2/hub/app/manifests/v1").len(), 2);
    assert_eq!(harbor.requests("GET /v2/hub/app/manifests/").len(), 1);
    // One request confirms the layer for `HEAD`, and one fetches each blob.
    assert_eq!(harbor.requests("GET /v2/hub/app/blobs/").len(), 3);
}

#[test]
fn a_layer_is_streamed_with_the_size_from_its_manifest() {
    let (origin, harbor, image) = start();
    let (address, gate) = (origin.address(), Arc::new(AtomicBool::new(false)));
    let (_opened, held) = (SetOnDrop(&gate), Arc::clone(&gate));
    harbor.script(move |request| {
        let mut reply = respond(&address, request);
        reply.gate = (reply.body.len() > SIZE).then(|| Arc::clone(&held));
        reply
    });
    let cache = cache_of(&harbor.url(), "");
    let app = cache.repository("hub/app");
    has(&app, "v1", &image.manifest);
    let layer = &image.layers[0];
    let request = app.request("GET", &format!("blobs/{}", digest(layer)));
    let start = request.header("range", "bytes=0-999").send().expect(206);
    assert!(start.body == layer[..1000]);
    assert_eq!(cache.objects().finished, 0);
    gate.store(true, Ordering::Release);
    pull(&app, &image);
}

#[test]
fn a_blob_needs_no_manifest() {
    let (origin, harbor, _) = start();
    let cache = cache_of(&harbor.url(), "");
    let app = cache.repository("hub/app");
    for (seed, size) in [(2, 0), (3, 10), (4, SIZE)] {
        let blob = random(seed, size);
        let digest = origin.repository("hub/app").push_blob(&blob);
        assert!(app.get_blob(&digest).expect(200).body == blob);
    }
    let digest = origin.repository("hub/app").push_blob(&random(5, SIZE));
    let head = app.head_blob(&digest).expect(200);
    assert_eq!(head.header("content-length"), SIZE.to_string());
    app.head_blob(&unknown(1)).expect(404);
    app.get_blob(&unknown(1)).expect_error(404, "BLOB_UNKNOWN");
}

#[test]
fn an_interrupted_blob_without_a_size_is_resumed() {
    let (harbor, blob) = (Scripted::start(Reply::status(404)), random(1, SIZE));
    let whole = chunked(&blob);
    harbor.script(move |request| {
        let mut reply = whole.clone();
        if !request.headers.contains_key("range") {
            reply.body.truncate(SIZE / 2);
        }
        reply
    });
    let cache = cache_of(&harbor.url(), "");
    let response = cache.repository("app").get_blob(&digest(&blob));
    assert!(response.expect(200).body == blob);
    assert_eq!(harbor.requests("GET /v2/app/blobs/").len(), 2);
}

#[test]
fn a_failing_upstream_is_not_absence_and_nothing_is_stored() {
    let (harbor, blob) = (Scripted::start(Reply::status(404)), random(1, SIZE));
    let cache = cache_of(&harbor.url(), "");
    let app = cache.repository("app");
    // When its own upstream fails midway, Harbor ends the response as if it were complete.
    for reply in [chunked(&blob[..SIZE / 2]), Reply::status(500)] {
        harbor.script(move |request| match request.method() {
            "HEAD" => Reply::status(404),
            _ => reply.clone(),
        });
        app.get_blob(&digest(&blob)).expect(503);
        app.head_blob(&digest(&blob)).expect(503);
    }
    assert_eq!(cache.objects().finished, 0);
}

#[test]
fn an_image_is_replicated() {
    let (_origin, harbor, image) = start();
    let rule = json!({ "manual": true, "repositories": ["hub/app"] });
    let target = replicating("pull", &harbor.url(), rule);
    run_cli(&target, &["replication", "run", "--dry-run"]).expect_exit(0);
    run_cli(&target, &["replication", "run"]).expect_exit(0);
    has(&target.repository("hub/app"), "v1", &image.manifest);
    pull(&target.repository("hub/app"), &image);
}
