//! A shutdown completes in-flight requests, but does not wait indefinitely.

use std::time::{Duration, Instant};

use roadstead_tests::raw::Raw;
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Client, Registry, Setup, fixture};
use rustix::process::Signal;

/// Larger than the kernel's socket buffers.
const LARGE: usize = 40 << 20;

/// The maximum duration of a shutdown that has nothing to wait for.
const SOON: Duration = Duration::from_secs(20);

/// Sends the signal and waits until the node refuses new connections.
#[track_caller]
fn begin_shutdown(registry: &Registry, signal: Signal) {
    registry.signal(signal);
    let address = registry.address();
    wait::until("nobody new is let in", LONG, || {
        Raw::try_connect(&address).is_err().then_some(())
    });
}

#[test]
fn idle_node_shuts_down_successfully() {
    for signal in [Signal::TERM, Signal::INT] {
        let mut registry = Registry::start(Setup::default());
        registry.assert_serving();
        let began = Instant::now();
        registry.signal(signal);
        let status = registry.wait();
        assert_eq!(status.code(), Some(0), "{signal:?}: {}", registry.logs());
        assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    }
}

/// RocksDB's static destructors would crash a thread that is still closing a database.
#[test]
#[cfg(target_env = "gnu")]
fn the_exit_runs_no_destructors_of_libraries() {
    let mut registry = Registry::prepare(Setup::default());
    // glibc then logs the constructors and destructors that it calls.
    registry.variable("LD_DEBUG", "libs");
    registry.run();
    assert!(registry.stop().success(), "{}", registry.logs());
    let log = registry.stderr();
    assert!(log.contains("calling init"), "{log}");
    assert!(!log.contains("calling fini"), "{log}");
}

#[test]
fn download_in_flight_is_finished() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("shutdown/download");
    let content = fixture::random(1, LARGE);
    let digest = repository.push_blob(&content);
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    let path = format!("/v2/shutdown/download/blobs/{digest}");
    raw.send(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    let head = raw
        .head()
        .expect("an answer begins")
        .expect("and is not empty");
    assert_eq!(head.status, 200);
    let first = raw.read(1 << 20).expect("bytes come");
    begin_shutdown(&registry, Signal::TERM);
    let rest = raw
        .read(content.len() - first.len())
        .expect("the rest comes");
    assert!([first, rest].concat() == content, "other bytes came");
    let status = registry.wait();
    assert_eq!(status.code(), Some(0), "{}", registry.logs());
}

#[test]
fn upload_in_flight_is_finished() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("shutdown/upload");
    let content = fixture::random(2, 3 << 20);
    let digest = fixture::digest(&content);
    let half = content.len() / 2;
    let mut upload = repository.start_upload();
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    let (path, length) = (upload.path(), content.len());
    raw.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n"
    ));
    raw.send(&content[..half]);
    wait::until("the first bytes have come to the store", LONG, || {
        (registry.objects().partial == 1).then_some(())
    });
    begin_shutdown(&registry, Signal::TERM);
    assert!(
        registry.try_wait().is_none(),
        "it did not wait: {}",
        registry.logs()
    );
    raw.send(&content[half..]);
    let response = raw.response();
    assert_eq!(response.status, 202, "{response:?}");
    let status = registry.wait();
    assert_eq!(status.code(), Some(0), "{}", registry.logs());
    registry.kill();
    registry.run();
    assert_eq!(upload.offset(), content.len());
    upload.put(digest.as_str(), b"").expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn final_put_in_flight_is_finished() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("shutdown/put");
    let content = fixture::random(3, 3 << 20);
    let digest = fixture::digest(&content);
    let half = content.len() / 2;
    let upload = repository.start_upload();
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    let (path, length) = (upload.path(), content.len());
    raw.send(format!(
        "PUT {path}?digest={digest} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n"
    ));
    raw.send(&content[..half]);
    wait::until("the first bytes have come to the store", LONG, || {
        (registry.objects().partial == 1).then_some(())
    });
    begin_shutdown(&registry, Signal::TERM);
    raw.send(&content[half..]);
    let response = raw.response();
    assert_eq!(response.status, 201, "{response:?}");
    let status = registry.wait();
    assert_eq!(status.code(), Some(0), "{}", registry.logs());
    registry.kill();
    registry.run();
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

/// A shutdown does not wait for idle keep-alive connections.
#[test]
fn idle_connections_do_not_delay_shutdown() {
    let mut registry = Registry::start(Setup::default());
    let host = registry.address();
    let mut used = Raw::connect(&host);
    for _ in 0..3 {
        used.send(format!("GET /v2/ HTTP/1.1\r\nHost: {host}\r\n\r\n"));
        assert_eq!(used.response().status, 200);
    }
    let unused = Raw::connect(&host);
    let began = Instant::now();
    let status = registry.stop();
    assert_eq!(status.code(), Some(0), "{}", registry.logs());
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    drop((used, unused));
}

/// An HTTP/2 client keeps one connection open for its whole lifetime.
#[test]
fn idle_http2_connections_do_not_delay_shutdown() {
    let mut registry = Registry::start(Setup::default().with("http", "h2c:\n  enabled: true"));
    let http = reqwest::blocking::Client::builder().http2_prior_knowledge();
    let http = http
        .tls_certs_only([])
        .no_proxy()
        .build()
        .expect("a client");
    let client = Client::with(&registry.address(), &http);
    client.get("/v2/").expect(200);
    let began = Instant::now();
    let status = registry.stop();
    assert_eq!(status.code(), Some(0), "{}", registry.logs());
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    drop(client);
}

/// Returns a connection that has stalled in the middle of a chunk.
fn stuck(registry: &Registry) -> Raw {
    let upload = registry.repository("shutdown/stuck").start_upload();
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    let path = upload.path();
    raw.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1000\r\n\r\nbytes"
    ));
    wait::until("the first bytes have come to the store", LONG, || {
        (registry.objects().partial == 1).then_some(())
    });
    raw
}

#[test]
fn drain_timeout_bounds_the_shutdown() {
    let mut registry = Registry::start(Setup::default().with("http", "draintimeout: 2s"));
    let client = stuck(&registry);
    let began = Instant::now();
    registry.signal(Signal::INT);
    registry.wait();
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    drop(client);
    registry.kill();
    registry.run();
    registry.assert_serving();
}

#[test]
fn sigint_stops_a_draining_node_immediately() {
    let mut registry = Registry::start(Setup::default());
    let client = stuck(&registry);
    begin_shutdown(&registry, Signal::TERM);
    let began = Instant::now();
    registry.signal(Signal::INT);
    registry.wait();
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    drop(client);
    registry.kill();
    registry.run();
    registry.assert_serving();
}
