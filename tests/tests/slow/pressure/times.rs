//! Tests each timeout that a client can observe: the request fails or the connection is closed.
//!
//! Body timeouts also have unit tests that use a paused clock.

use std::thread;
use std::time::{Duration, Instant};

use roadstead_tests::fixture::{self, digest};
use roadstead_tests::raw::Raw;
use roadstead_tests::wait::until;
use roadstead_tests::{Client, Mount, Registry, Setup};
use serde_json::json;

/// Longer than any timeout tested here.
const LIMIT: Duration = Duration::from_secs(100);

#[track_caller]
fn check_between(began: Instant, least: u64, most: u64) {
    let taken = began.elapsed();
    let expected = Duration::from_secs(least)..Duration::from_secs(most);
    assert!(expected.contains(&taken), "{taken:?}, not {expected:?}");
}

/// A lowered value for the node's `KEEP_ALIVE_MS`.
const KEEP_ALIVE_MS: &str = "40000";

fn an_idle_connection_is_closed(registry: &Registry) {
    let mut raw = Raw::connect(&registry.address());
    raw.set_read_timeout(LIMIT);
    raw.send("GET /v2/ HTTP/1.1\r\nHost: here\r\n\r\n");
    assert_eq!(raw.response().status, 200);
    let began = Instant::now();
    assert_eq!(raw.read_to_end(), (Vec::new(), true));
    check_between(began, 39, 47);
}

/// Tests `REQUEST_HEAD_TIME`.
fn a_slow_head_is_refused(registry: &Registry) {
    let mut raw = Raw::connect(&registry.address());
    let began = Instant::now();
    raw.send("GET /v2/ HTTP/1.1\r\nHost: he");
    let response = raw.try_response().expect("the connection ends in order");
    assert!(response.is_none_or(|response| response.status == 408));
    check_between(began, 14, 22);
}

/// Tests `DRAINED_TIME` and `DISCONNECT_TIME`: a client that is rejected in the middle of its body
/// can read the response, and is disconnected soon after.
fn a_refused_body_is_not_waited_for(registry: &Registry) {
    let mut raw = Raw::connect(&registry.address());
    let began = Instant::now();
    raw.send("POST /v2/nothing HTTP/1.1\r\nHost: here\r\nContent-Length: 1000\r\n\r\nbytes");
    raw.response().expect_error(404);
    check_between(began, 4, 8);
    assert_eq!(raw.read_to_end(), (Vec::new(), true));
    check_between(began, 8, 16);
}

/// Tests `ADMINISTRATION_IDLE_TIMEOUT`.
fn an_idle_admin_connection_is_closed(registry: &Registry) {
    let mut raw = Raw::connect(&registry.admin_address());
    raw.set_read_timeout(LIMIT);
    let began = Instant::now();
    raw.read_to_end();
    check_between(began, 89, 98);
}

/// Tests `BODY_IDLE`.
fn a_stalled_body_is_refused(registry: &Registry) {
    let repository = registry.repository("times/body");
    let upload = repository.start_upload();
    let path = upload.path();
    let mut raw = Raw::connect(&registry.address());
    let began = Instant::now();
    raw.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: here\r\nContent-Length: 1000\r\n\r\nbytes"
    ));
    raw.response().expect_error(408);
    check_between(began, 29, 40);
    upload.cancel().expect(204);
}

/// Tests `UPLOAD_IDLE`: the upload's file is closed, and the upload can still be resumed.
fn an_idle_upload_is_released(registry: &Registry) {
    let repository = registry.repository("times/upload");
    let content = b"first and second";
    let mut upload = repository.start_upload();
    upload.chunk(0, &content[..5]).expect(202);
    let began = Instant::now();
    until("its file is closed", LIMIT, || {
        let files = registry.open_files();
        let is_partial = |path: &std::path::PathBuf| {
            path.extension()
                .is_some_and(|extension| extension == "partial")
        };
        // Another scenario on this registry also has an upload, but it ends sooner.
        (!files.iter().any(is_partial)).then_some(())
    });
    check_between(began, 59, 90);
    assert_eq!(upload.offset(), 5);
    upload.chunk(5, &content[5..]).expect(202);
    upload.put(digest(content).as_str(), b"").expect(201);
}

/// Tests `MANIFEST_BYTES_IN_FLIGHT`, `MANIFEST_BYTES_FREE` and `CAPACITY_TIMEOUT`: while eight maximum-size
/// manifests are in flight, another large one must wait but a small one does not.
fn a_large_manifest_waits_for_memory(registry: &Registry) {
    let host = registry.address();
    let repository = registry.repository("times/manifests");
    let large: Vec<_> = (0..8)
        .map(|number| {
            let mut raw = Raw::connect(&host);
            raw.send(format!(
                "PUT /v2/times/manifests/manifests/t{number} HTTP/1.1\r\nHost: here\r\n\
                 Content-Length: {}\r\n\r\n",
                4 << 20
            ));
            raw.send(vec![b' '; 64 << 10]);
            raw
        })
        .collect();
    let small = fixture::index(&[]);
    let filling = json!({ "filling": "x".repeat(64 << 10) });
    let manifest = fixture::index(&[]).with("annotations", filling);
    // The push succeeds until all eight requests have reserved their memory.
    until("there is no room", LIMIT, || {
        let began = Instant::now();
        let response = repository.put_manifest("large", &manifest);
        if response.status == 201 {
            return None;
        }
        response
            .expect_error(429, "TOOMANYREQUESTS")
            .mentions("manifests");
        check_between(began, 9, 15);
        Some(())
    });
    repository.put_manifest("small", &small).expect(201);
    for raw in large {
        raw.close();
    }
    repository.put_manifest("large", &manifest).expect(201);
}

#[test]
fn idle_and_slow_clients_time_out() {
    let setup = Setup::default().variable("ROADSTEAD_KEEP_ALIVE_MS", KEEP_ALIVE_MS);
    let registry = &Registry::start(setup);
    thread::scope(|scope| {
        scope.spawn(|| an_idle_connection_is_closed(registry));
        scope.spawn(|| a_slow_head_is_refused(registry));
        scope.spawn(|| a_refused_body_is_not_waited_for(registry));
        scope.spawn(|| an_idle_admin_connection_is_closed(registry));
        scope.spawn(|| a_stalled_body_is_refused(registry));
        scope.spawn(|| an_idle_upload_is_released(registry));
        scope.spawn(|| a_large_manifest_waits_for_memory(registry));
    });
    registry.assert_serving();
}

/// Returns a setup with these blob and metadata directories, so that either can be on a freezable
/// disk.
fn with_disk(blobs: &str, metadata: &str) -> Setup {
    Setup::empty()
        .with(
            "storage",
            &format!("filesystem:\n  rootdirectory: {blobs}\ndelete:\n  enabled: true"),
        )
        .with("cluster", &format!("datadir: {metadata}"))
        .with("http", "addr: 127.0.0.1:{port}\ndraintimeout: 1s")
}

/// Tests `PROPOSAL_TIMEOUT`.
#[test]
fn write_times_out_when_the_log_disk_stalls() {
    let disk = Mount::ext4(256 << 20);
    let metadata = disk.path().join("metadata").display().to_string();
    let registry = Registry::start(with_disk("{folder}/data", &metadata));
    let repository = registry.repository("times/write");
    repository.push_image("before", 1);
    let frozen = disk.freeze();
    let began = Instant::now();
    let response = repository.request("POST", "blobs/uploads/").send();
    frozen.thaw();
    response.expect_any_error(503);
    check_between(began, 9, 15);
    repository.push_image("after", 2);
}

/// Tests `RELEASE_TIMEOUT`.
#[test]
fn stuck_upload_does_not_block_shutdown() {
    let disk = Mount::ext4(256 << 20);
    let blobs = disk.path().join("data").display().to_string();
    let mut registry = Registry::start(with_disk(&blobs, "{folder}/metadata").with_debug());
    let path = registry.repository("times/release").start_upload().path();
    let frozen = disk.freeze();
    let mut raw = Raw::connect(&registry.address());
    let length = 8 << 20;
    raw.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: here\r\nContent-Length: {length}\r\n\r\n"
    ));
    raw.send(fixture::random(1, 2 << 20));
    let operators = Client::new(&registry.debug_address());
    until("the chunk is being taken in", LIMIT, || {
        let metrics = operators.get("/metrics").body;
        let in_flight = "registry_http_in_flight_requests{handler=\"blob_upload_chunk\"} 1";
        let metrics = String::from_utf8_lossy(&metrics);
        metrics.contains(in_flight).then_some(())
    });
    let began = Instant::now();
    registry.signal(rustix::process::Signal::TERM);
    registry.wait_for_log(&["timed out releasing uploads"]);
    check_between(began, 10, 25);
    frozen.thaw();
    registry.wait();
    registry.kill();
    registry.run();
    registry.assert_serving();
}
