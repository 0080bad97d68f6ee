//! While the store is down or hangs, the node returns 503 with `Retry-After`, never 404, and
//! reports the outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::process::free_port;
use roadstead_tests::proxy::{Fault, Kind, RecordedRequest};
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{BucketRoot, Proxy, Registry, Repository};

use crate::stores::stage::{BucketRootExt, PART_BYTES, UNCACHED};

/// The maximum response time while the store does not respond.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(55);

/// Starts a registry whose store is behind a fault proxy.
fn behind_a_proxy() -> (Proxy, Registry) {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let registry = Registry::start(
        bucket_root
            .setup_behind(&proxy)
            .with("storage", UNCACHED)
            .with_debug(),
    );
    (proxy, registry)
}

fn check_refused(repository: &Repository, stored: &roadstead_proto::Digest, seed: u64) {
    let began = Instant::now();
    let content = random(seed, PART_BYTES / 2);
    // Starting an upload needs only metadata, so it may either succeed or be rejected early.
    let begun = repository.request("POST", "blobs/uploads/").send();
    if begun.status == 202 {
        let upload = repository.upload(&begun);
        let response = upload.put(digest(&content).as_str(), &content);
        response.expect_error(503, "UNAVAILABLE");
    } else {
        begun.expect_error(503, "UNAVAILABLE");
    }
    repository.get_blob(stored).expect_error(503, "UNAVAILABLE");
    let took = began.elapsed();
    assert!(took < 2 * REQUEST_TIME_MAX, "refused after {took:?}");
}

#[track_caller]
fn check_outage(fault: Fault) {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/app");
    let content = random(1, 100_000);
    let stored = repository.push_blob(&content);
    repository.push_image("latest", 3);
    proxy.inject(move |_| Some(fault));
    check_refused(&repository, &stored, 2);
    let report = || {
        registry
            .debug_client()
            .get("/debug/health")
            .expect(200)
            .json()
    };
    wait::until("the outage is reported", LONG, || {
        report().get("storagedriver_s3").map(drop)
    });
    registry.client().get("/readyz").expect(200);
    repository.get_manifest("latest").expect(200);
    proxy.heal();
    wait::until("the store has recovered", LONG, || {
        report().get("storagedriver_s3").is_none().then_some(())
    });
    assert_eq!(repository.get_blob(&stored).expect(200).body, content);
    registry.assert_serving();
}

#[test]
fn explicit_health_check_takes_the_node_out() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let check = "storagedriver: {enabled: true, interval: 1s, threshold: 1}";
    let registry = Registry::start(bucket_root.setup_behind(&proxy).with("health", check));
    let client = registry.client();
    proxy.inject(|_| Some(Fault::Error));
    wait::until("the node is not ready", LONG, || {
        (client.get("/readyz").status == 503).then_some(())
    });
    client.get("/v2/").expect(503);
    client.get("/livez").expect(200);
}

#[test]
fn members_restarted_during_an_outage_rejoin() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let members = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut nodes = members.each_ref().map(|address| {
        let cluster = format!("listen: {address}\nmembers: {members:?}");
        Registry::prepare(bucket_root.setup_behind(&proxy).with("cluster", &cluster))
    });
    nodes[0].spawn();
    nodes[1].run();
    wait::until("both are ready", LONG, || {
        nodes[0].client().is_ready().then_some(())
    });
    let image = nodes[1].repository("a").push_image("latest", 1);
    let config = digest(&image.config);
    for (node, fault) in nodes.iter_mut().zip([Fault::Reset, Fault::Error]) {
        proxy.inject(move |_| Some(fault));
        node.kill();
        node.run();
        // With two members, this needs the restarted one's vote.
        let repository = node.repository("a");
        repository
            .put_manifest("again", &image.manifest)
            .expect(201);
        repository
            .get_blob(&config)
            .expect_error(503, "UNAVAILABLE");
        node.wait_for_log(&["not opened since this node started: "]);
    }
    proxy.heal();
    for node in &nodes {
        node.wait_for_log(&["object store connected"]);
        assert_eq!(
            node.repository("a").get_blob(&config).expect(200).body,
            image.config
        );
        node.assert_serving();
    }
}

#[test]
fn node_restarted_on_a_full_store_serves_pulls_and_frees_space() {
    let (proxy, mut registry) = behind_a_proxy();
    let app = registry.repository("app");
    let (kept, unused) = (app.push_image("v1", 1), app.push_image("v2", 2));
    proxy.inject(|_| Some(Fault::Full));
    registry.restart();
    registry.wait_for_log(&["storage rejects writes", "storage is full"]);
    assert_pulls(&app, "v1", &kept);
    app.delete_manifest(unused.manifest.digest()).expect(202);
    let run = run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    assert!(run.stdout.contains("freed    2 objects"), "{run:?}");
    proxy.heal();
    assert_pulls(&app, "v3", &app.push_image("v3", 3));
}

#[test]
fn synchronous_node_on_a_full_store_explains_how_to_free_space() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let setup = bucket_root.setup_behind(&proxy);
    let registry = Registry::start(setup.with("archive", "synchronous: true"));
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    proxy.inject(|_| Some(Fault::Full));
    let deleted = app.delete_manifest(image.manifest.digest());
    let refusal = deleted.expect_error(503, "UNAVAILABLE");
    assert!(refusal.message.contains("gc run --older-than"), "{refusal}");
    let run = run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    assert!(run.stdout.contains("freed    2 objects"), "{run:?}");
}

#[test]
fn store_that_returns_500() {
    check_outage(Fault::Error);
}

#[test]
fn store_that_returns_slow_down() {
    check_outage(Fault::SlowDown);
}

#[test]
fn store_that_resets_connections() {
    check_outage(Fault::Reset);
}

#[test]
fn store_that_hangs() {
    check_outage(Fault::Hang);
}

fn is_blob_read(seen: &RecordedRequest) -> bool {
    seen.kind == Kind::Get && seen.path.contains("/objects/")
}

/// If the store's response stops partway, the pull is resumed or aborted, never completed with
/// missing bytes.
#[test]
fn interrupted_store_read_is_resumed_or_aborts_the_pull() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/middle");
    let content = random(5, 4 * PART_BYTES);
    let stored = repository.push_blob(&content);
    for fault in [
        Fault::ResponseTruncated,
        Fault::ResponseShort,
        Fault::ResponseHangs,
    ] {
        // After a single fault, the driver resumes at the offset.
        let mut left = 1;
        proxy.inject(move |seen| {
            (is_blob_read(seen) && std::mem::replace(&mut left, 0) == 1).then_some(fault)
        });
        let response = repository.get_blob(&stored);
        if fault == Fault::ResponseShort && response.status == 503 {
            // A wrong length can be detected before the first byte is sent.
            response.expect_error(503, "UNAVAILABLE");
        } else {
            let response = response.expect(200);
            assert!(response.body == content, "other bytes came back");
        }
        // If every retry fails too, the pull must not appear to succeed.
        let mut number = 0;
        proxy.inject(move |seen| {
            number += usize::from(is_blob_read(seen));
            is_blob_read(seen).then_some(if number == 1 { fault } else { Fault::Error })
        });
        let request = repository.request("GET", &format!("blobs/{stored}"));
        if let Ok(response) = request.try_send() {
            assert_ne!(response.status, 200, "half of it came as all of it");
        }
        proxy.heal();
    }
}

/// A store may rewrite a large blob when it completes a multipart upload, so that request has a
/// longer timeout.
#[test]
fn slow_multipart_completion_is_not_retried() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/slow");
    let content = random(6, 2 * PART_BYTES);
    let completions = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&completions);
    // Longer than the timeout for any other request.
    proxy.inject(move |seen| {
        let is_end = seen.kind == Kind::Complete;
        counted.fetch_add(usize::from(is_end), Ordering::AcqRel);
        is_end.then_some(Fault::Stall(Duration::from_secs(12)))
    });
    let stored = repository.push_blob(&content);
    assert_eq!(
        completions.load(Ordering::Acquire),
        1,
        "it is not asked twice"
    );
    assert!(repository.get_blob(&stored).expect(200).body == content);
}

/// A success response to a retried completion may refer to the first attempt, which has since
/// failed, so the driver verifies the object.
#[test]
fn retried_multipart_completion_is_verified() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/said");
    let content = random(7, 2 * PART_BYTES);
    let mut faults = [Fault::Error, Fault::DoneIn200].into_iter();
    proxy.inject(move |seen| {
        let is_end = seen.kind == Kind::Complete;
        is_end.then(|| faults.next()).flatten()
    });
    let stored = repository.push_blob(&content);
    assert!(repository.get_blob(&stored).expect(200).body == content);
}

/// Failing deletes also do not block operations that need no delete.
#[test]
fn failing_deletes_do_not_block_clients() {
    let (proxy, mut registry) = behind_a_proxy();
    let repository = registry.repository("down/full");
    let content = random(8, 100_000);
    let stored = repository.push_blob(&content);
    let is_delete = |kind| matches!(kind, Kind::Delete | Kind::DeleteMany | Kind::Abort);
    for fault in [Fault::Hang, Fault::Error] {
        let mut upload = repository.start_upload();
        upload.patch(b"some bytes").expect(202);
        proxy.inject(move |seen| is_delete(seen.kind).then_some(fault));
        let began = Instant::now();
        upload.cancel().expect(204);
        let took = began.elapsed();
        assert!(took < Duration::from_secs(5), "{fault:?}: after {took:?}");
    }
    registry.restart();
    registry.wait_for_log(&["storage rejects deletes"]);
    assert!(repository.get_blob(&stored).expect(200).body == content);
}
