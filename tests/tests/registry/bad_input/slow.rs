//! Very slow clients time out, and do not affect other clients in the meantime.

use std::time::{Duration, Instant};

use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Setup, fixture};

use super::refusal::check_stored;

/// A body may stall for 30 seconds. The request must have ended shortly after that.
const ENDED_WITHIN: Duration = Duration::from_secs(45);

/// The number of slow clients of each kind.
const CLIENTS: usize = 50;

#[test]
fn client_that_sends_a_byte_a_minute() {
    let registry = Registry::start(Setup::default());
    let host = registry.address();
    let repository = registry.repository("slow/client");
    let began = Instant::now();
    let connect = |bytes: String| {
        let mut raw = Raw::connect(&host);
        raw.set_read_timeout(ENDED_WITHIN);
        raw.send(bytes);
        raw
    };

    // Some clients stall in the request head, others in the body.
    let heads: Vec<Raw> = (0..CLIENTS)
        .map(|_| connect(format!("GET /v2/ HTTP/1.1\r\nHost: {host}\r\nX-Slow: y")))
        .collect();
    let manifest = format!(
        "PUT /v2/slow/client/manifests/latest HTTP/1.1\r\nHost: {host}\r\n\
         Content-Length: 1000\r\n\r\n{{"
    );
    let manifests: Vec<Raw> = (0..CLIENTS).map(|_| connect(manifest.clone())).collect();
    let mut uploads = Vec::new();
    for _ in 0..CLIENTS {
        let upload = repository.start_upload();
        let path = upload.path();
        let head = format!("PATCH {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1000\r\n\r\n");
        uploads.push((upload, connect(head + "xy")));
    }

    // Other clients are served without delay.
    for seed in 0..20 {
        let content = fixture::random(seed, 50_000);
        let digest = repository.push_blob(&content);
        assert_eq!(repository.get_blob(&digest).expect(200).body, content);
    }
    assert!(
        began.elapsed() < Duration::from_secs(20),
        "{:?}",
        began.elapsed()
    );

    for mut raw in heads {
        if let Some(response) = raw.try_response().expect("the request ends in time") {
            assert_eq!(response.status, 408, "{response:?}");
        }
    }
    for (mut upload, mut raw) in uploads {
        if let Some(response) = raw.try_response().expect("the request ends in time") {
            response.expect_error(408);
        }
        // The received bytes are kept, and the upload can be resumed.
        assert_eq!(upload.offset(), 2);
        upload.cancel().expect(204);
    }
    assert!(began.elapsed() < ENDED_WITHIN, "{:?}", began.elapsed());
    // A manifest body is bounded as a whole and may take longer to time out, so do not wait for it.
    drop(manifests);
    repository.get_manifest("latest").expect(404);
    check_stored(&registry, 20);
}

/// An earlier response does not exempt a client from timeouts, whether it stalls in the head of its
/// next request or in the rest of a rejected body.
#[test]
fn client_that_stalls_after_a_response() {
    let registry = Registry::start(Setup::default().variable("ROADSTEAD_IDLE_MS", "1000"));
    let host = registry.address();
    let mut next = Raw::connect(&host);
    next.send(format!("GET /v2/ HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    assert_eq!(next.response().status, 200);
    next.send("GET /v2/ HT");
    let mut refused = Raw::connect(&host);
    let upload = "/v2/slow/still/blobs/uploads/6c1a1ad2-1c6c-4a5c-8d0b-1f4c1c1c1c1c";
    refused.send(format!(
        "PATCH {upload} HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"
    ));
    assert_eq!(refused.response().status, 404);
    for mut raw in [next, refused] {
        let ended = raw.try_response().expect("the connection ends");
        assert_eq!(ended, None);
    }
}

/// A client that does not read its response blocks only itself.
#[test]
fn client_that_does_not_read() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("slow/reader");
    let content = fixture::random(100, 8 << 20);
    let digest = repository.push_blob(&content);
    let host = registry.address();
    let readers: Vec<Raw> = (0..CLIENTS)
        .map(|_| {
            let mut raw = Raw::connect(&host);
            let path = format!("/v2/slow/reader/blobs/{digest}");
            raw.send(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"));
            let head = raw
                .head()
                .expect("an answer begins")
                .expect("and is not empty");
            assert_eq!(head.status, 200);
            raw
        })
        .collect();
    assert!(repository.get_blob(&digest).expect(200).body == content);
    // A client that resumes reading later gets the correct bytes.
    for mut raw in readers.into_iter().take(3) {
        let body = raw.read(content.len()).expect("the rest comes");
        assert!(body == content);
    }
    check_stored(&registry, 1);
}
