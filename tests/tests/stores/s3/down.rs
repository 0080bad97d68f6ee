//! While the store is down or hangs, the node returns 503 with `Retry-After`, never 404, and
//! reports the outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::asked::ask;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::process::free_port;
use roadstead_tests::proxy::{Fault, Kind, Seen};
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Place, Proxy, Registry, Repository};

use crate::stores::stage::{PART_BYTES, Stage};

/// The maximum response time while the store does not respond.
const ANSWERED_WITHIN: Duration = Duration::from_secs(55);

/// Starts a registry whose store is behind a fault proxy.
fn behind_a_proxy() -> (Proxy, Registry) {
    let place = Place::fresh();
    let proxy = Proxy::before(place.bucket.address());
    let registry = Registry::start(place.setup_behind(&proxy).with_debug());
    (proxy, registry)
}

fn check_refused(repository: &Repository, stored: &roadstead_proto::Digest, seed: u64) {
    let began = Instant::now();
    let content = random(seed, PART_BYTES / 2);
    // Starting an upload needs only metadata, so it may either succeed or be rejected early.
    let begun = repository.request("POST", "blobs/uploads/").send();
    if begun.status == 202 {
        let upload = repository.upload(&begun);
        let answer = upload.put(digest(&content).as_str(), &content);
        answer.refused(503, "UNAVAILABLE");
    } else {
        begun.refused(503, "UNAVAILABLE");
    }
    repository.get_blob(stored).refused(503, "UNAVAILABLE");
    let took = began.elapsed();
    assert!(took < 2 * ANSWERED_WITHIN, "refused after {took:?}");
}

#[track_caller]
fn store_under(fault: Fault) {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/app");
    let content = random(1, 100_000);
    let stored = repository.push_blob(&content);
    repository.push_image("latest", 3);
    proxy.spoil(move |_| Some(fault));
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
    registry.serves();
}

#[test]
fn explicit_health_check_takes_the_node_out() {
    let place = Place::fresh();
    let proxy = Proxy::before(place.bucket.address());
    let check = "storagedriver: {enabled: true, interval: 1s, threshold: 1}";
    let registry = Registry::start(place.setup_behind(&proxy).with("health", check));
    let client = registry.client();
    proxy.spoil(|_| Some(Fault::Error));
    wait::until("the node is not ready", LONG, || {
        (client.get("/readyz").status == 503).then_some(())
    });
    client.get("/v2/").expect(503);
    client.get("/livez").expect(200);
}

#[test]
fn members_restarted_during_an_outage_rejoin() {
    let place = Place::fresh();
    let proxy = Proxy::before(place.bucket.address());
    let members = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut nodes = members.each_ref().map(|address| {
        let cluster = format!("listen: {address}\nmembers: {members:?}");
        Registry::prepare(place.setup_behind(&proxy).with("cluster", &cluster))
    });
    nodes[0].spawn();
    nodes[1].run();
    wait::until("both are ready", LONG, || {
        nodes[0].client().is_ready().then_some(())
    });
    let image = nodes[1].repository("a").push_image("latest", 1);
    let config = digest(&image.config);
    for (node, fault) in nodes.iter_mut().zip([Fault::Reset, Fault::Error]) {
        proxy.spoil(move |_| Some(fault));
        node.kill();
        node.run();
        // With two members, this needs the restarted one's vote.
        let repository = node.repository("a");
        repository
            .put_manifest("again", &image.manifest)
            .expect(201);
        repository.get_blob(&config).refused(503, "UNAVAILABLE");
    }
    proxy.heal();
    for node in &nodes {
        node.says(&["object store connected"]);
        assert_eq!(
            node.repository("a").get_blob(&config).expect(200).body,
            image.config
        );
        node.serves();
    }
}

#[test]
fn node_restarted_on_a_full_store_serves_pulls_and_frees_space() {
    let (proxy, mut registry) = behind_a_proxy();
    let app = registry.repository("app");
    let (kept, unused) = (app.push_image("v1", 1), app.push_image("v2", 2));
    proxy.spoil(|_| Some(Fault::Full));
    registry.restart();
    registry.says(&["storage is full; pushes will fail"]);
    assert_pulls(&app, "v1", &kept);
    app.delete_manifest(unused.manifest.digest()).expect(202);
    let run = ask(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).ended(0);
    assert!(run.out.contains("freed    2 objects"), "{run:?}");
    proxy.heal();
    assert_pulls(&app, "v3", &app.push_image("v3", 3));
}

#[test]
fn synchronous_node_on_a_full_store_says_how_to_free_space() {
    let place = Place::fresh();
    let proxy = Proxy::before(place.bucket.address());
    let setup = place.setup_behind(&proxy);
    let registry = Registry::start(setup.with("archive", "synchronous: true"));
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    proxy.spoil(|_| Some(Fault::Full));
    let deleted = app.delete_manifest(image.manifest.digest());
    let refusal = deleted.refused(503, "UNAVAILABLE");
    assert!(refusal.message.contains("gc run --older-than"), "{refusal}");
    let run = ask(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).ended(0);
    assert!(run.out.contains("freed    2 objects"), "{run:?}");
}

#[test]
fn store_that_answers_500() {
    store_under(Fault::Error);
}

#[test]
fn store_that_says_slow_down() {
    store_under(Fault::SlowDown);
}

#[test]
fn store_that_resets_connections() {
    store_under(Fault::Reset);
}

#[test]
fn store_that_hangs() {
    store_under(Fault::Hang);
}

fn is_of_blob(seen: &Seen) -> bool {
    seen.kind == Kind::Get && seen.path.contains("/objects/")
}

/// If the store's response stops partway, the pull is resumed or aborted, never completed with
/// missing bytes.
#[test]
fn pull_that_stops_in_the_middle_is_broken_off() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/middle");
    let content = random(5, 4 * PART_BYTES);
    let stored = repository.push_blob(&content);
    for fault in [
        Fault::AnswerTruncated,
        Fault::AnswerShort,
        Fault::AnswerHangs,
    ] {
        // After a single fault, the driver resumes at the offset.
        let mut left = 1;
        proxy.spoil(move |seen| {
            (is_of_blob(seen) && std::mem::replace(&mut left, 0) == 1).then_some(fault)
        });
        let answer = repository.get_blob(&stored);
        if fault == Fault::AnswerShort && answer.status == 503 {
            // A wrong length can be detected before the first byte is sent.
            answer.refused(503, "UNAVAILABLE");
        } else {
            let answer = answer.expect(200);
            assert!(answer.body == content, "other bytes came back");
        }
        // If every retry fails too, the pull must not appear to succeed.
        let mut number = 0;
        proxy.spoil(move |seen| {
            number += usize::from(is_of_blob(seen));
            is_of_blob(seen).then_some(if number == 1 { fault } else { Fault::Error })
        });
        let request = repository.request("GET", &format!("blobs/{stored}"));
        if let Ok(answer) = request.try_send() {
            assert_ne!(answer.status, 200, "half of it came as all of it");
        }
        proxy.heal();
    }
}

/// A store may rewrite a large blob when it completes a multipart upload, so that request has a
/// longer timeout.
#[test]
fn store_that_takes_long_to_put_parts_together_is_waited_for() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/slow");
    let content = random(6, 2 * PART_BYTES);
    let asked = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&asked);
    // Longer than the timeout for any other request.
    proxy.spoil(move |seen| {
        let is_end = seen.kind == Kind::Complete;
        counted.fetch_add(usize::from(is_end), Ordering::AcqRel);
        is_end.then_some(Fault::Stall(Duration::from_secs(12)))
    });
    let stored = repository.push_blob(&content);
    assert_eq!(asked.load(Ordering::Acquire), 1, "it is not asked twice");
    assert!(repository.get_blob(&stored).expect(200).body == content);
}

/// A success response to a retried completion may refer to the first attempt, which has since
/// failed, so the driver verifies the object.
#[test]
fn parts_that_are_said_to_be_put_together_are_looked_for() {
    let (proxy, registry) = behind_a_proxy();
    let repository = registry.repository("down/said");
    let content = random(7, 2 * PART_BYTES);
    let mut faults = [Fault::Error, Fault::DoneIn200].into_iter();
    proxy.spoil(move |seen| {
        let is_end = seen.kind == Kind::Complete;
        is_end.then(|| faults.next()).flatten()
    });
    let stored = repository.push_blob(&content);
    assert!(repository.get_blob(&stored).expect(200).body == content);
}

/// Failing deletes also do not block operations that need no delete.
#[test]
fn store_that_deletes_nothing_keeps_nobody_waiting() {
    let (proxy, mut registry) = behind_a_proxy();
    let repository = registry.repository("down/full");
    let content = random(8, 100_000);
    let stored = repository.push_blob(&content);
    let is_delete = |kind| matches!(kind, Kind::Delete | Kind::DeleteMany | Kind::Abort);
    for fault in [Fault::Hang, Fault::Error] {
        let mut upload = repository.start_upload();
        upload.patch(b"some bytes").expect(202);
        proxy.spoil(move |seen| is_delete(seen.kind).then_some(fault));
        let began = Instant::now();
        upload.cancel().expect(204);
        let took = began.elapsed();
        assert!(took < Duration::from_secs(5), "{fault:?}: after {took:?}");
    }
    registry.restart();
    registry.says(&["storage rejects deletes"]);
    assert!(repository.get_blob(&stored).expect(200).body == content);
}
