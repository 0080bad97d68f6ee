//! Zero-copy blob downloads over HTTP/1.1 (end-2), and subsequent requests on the same connection.

use std::fs::File;
use std::path::PathBuf;

use roadstead_proto::Digest;
use roadstead_tests::raw::{Raw, RawResponse};
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Registry, Setup, directory, fixture, shared};
use rustix::fs::Advice;

/// Larger than the kernel's socket buffers.
const LARGE: usize = 40 << 20;

/// Several times the size of one send, and not aligned to any block size.
const ODD: usize = (9 << 20) + 12_345;

fn request(method: &str, repository: &str, digest: &Digest, lines: &[&str]) -> String {
    let head = format!("{method} /v2/{repository}/blobs/{digest} HTTP/1.1\r\nHost: here\r\n");
    let lines = lines.iter().map(|line| format!("{line}\r\n"));
    head + &lines.collect::<String>() + "\r\n"
}

#[track_caller]
fn check(response: &RawResponse, status: u16, expected: &[u8]) {
    assert_eq!(response.status, status, "{:?}", response.headers);
    let length = expected.len().to_string();
    assert_eq!(response.header("content-length"), Some(length.as_str()));
    assert_eq!(response.header("transfer-encoding"), None);
    assert!(response.body == expected, "other bytes came");
}

/// Returns the file of the only object with this length.
#[track_caller]
fn object(registry: &Registry, length: usize) -> PathBuf {
    let has_length = |path: &PathBuf| {
        path.metadata()
            .is_ok_and(|found| found.len() == length as u64)
    };
    let objects = registry.data().join("roadstead/v1/objects");
    let mut found = directory::files(&objects).into_iter().filter(has_length);
    let object = found.next().expect("the object has a file");
    assert_eq!(found.next(), None, "only one is that large");
    object
}

/// Returns the metric line that counts object bodies read into the server's memory.
fn bodies_read(registry: &Registry) -> String {
    let text = registry.settled_metrics();
    let mut lines = text.lines().filter(|line| {
        line.starts_with("registry_storage_action_seconds_count")
            && line.contains("action=\"read_body\"")
    });
    lines.next().unwrap_or("none").to_owned()
}

#[test]
fn one_connection_serves_ranges_heads_and_full_blobs() {
    let (repository, registry) = shared::repository("large/together");
    let content = fixture::random(600, ODD);
    let digest = repository.push_blob(&content);
    let build = |method, lines: &[&str]| request(method, "large/together", &digest, lines);
    let mut raw = Raw::connect(&registry.address());
    for round in 0..3 {
        raw.send(build("GET", &[]));
        check(&raw.response(), 200, &content);
        for (first, last) in [
            (0, 0),
            (4095, 4096),
            (1 << 20, ODD - 1),
            (7, (8 << 20) + round),
        ] {
            raw.send(build("GET", &[&format!("Range: bytes={first}-{last}")]));
            let response = raw.response();
            check(&response, 206, &content[first..=last]);
            let range = format!("bytes {first}-{last}/{ODD}");
            assert_eq!(response.header("content-range"), Some(range.as_str()));
        }
        raw.send(build("HEAD", &[]));
        let head = raw
            .head()
            .expect("an answer comes")
            .expect("and is not empty");
        assert_eq!(
            head.header("content-length"),
            Some(ODD.to_string().as_str())
        );
        raw.send("GET /v2/ HTTP/1.1\r\nHost: here\r\n\r\n");
        check(&raw.response(), 200, b"{}");
        raw.send(build("GET", &[&format!("Range: bytes={ODD}-")]));
        raw.response().expect_error(416);
    }
}

#[test]
fn pipelined_requests_get_responses_in_order() {
    let (repository, registry) = shared::repository("large/pipelined");
    let contents = [
        fixture::random(601, ODD),
        fixture::random(602, 10),
        fixture::random(603, 2 << 20),
    ];
    let digests = contents.each_ref().map(|it| repository.push_blob(it));
    let mut raw = Raw::connect(&registry.address());
    let build = |digest| request("GET", "large/pipelined", digest, &[]);
    let base = "GET /v2/ HTTP/1.1\r\nHost: here\r\n\r\n".to_owned();
    let [first, second, third] = digests.each_ref().map(build);
    raw.send([first.clone(), base.clone(), second, third, base, first].concat());
    check(&raw.response(), 200, &contents[0]);
    check(&raw.response(), 200, b"{}");
    check(&raw.response(), 200, &contents[1]);
    check(&raw.response(), 200, &contents[2]);
    check(&raw.response(), 200, b"{}");
    check(&raw.response(), 200, &contents[0]);
}

#[test]
fn connection_closes_only_after_the_full_body() {
    let (repository, registry) = shared::repository("large/close");
    let content = fixture::random(604, ODD);
    let digest = repository.push_blob(&content);
    let close = request("GET", "large/close", &digest, &["Connection: close"]);
    let old = close
        .replace("HTTP/1.1", "HTTP/1.0")
        .replace("Connection: close\r\n", "");
    for text in [close, old] {
        let mut raw = Raw::connect(&registry.address());
        raw.send(text);
        check(&raw.response(), 200, &content);
        assert_eq!(raw.read_to_end(), (Vec::new(), true));
    }
    // A client that half-closes the connection still gets its response.
    let mut raw = Raw::connect(&registry.address());
    raw.send(request("GET", "large/close", &digest, &[]));
    raw.shutdown_write();
    check(&raw.response(), 200, &content);
    assert_eq!(raw.read_to_end(), (Vec::new(), true));
}

#[test]
fn only_http_1_uses_zero_copy() {
    let setup = Setup::default().with_debug();
    let registry = Registry::start(setup.with("http", "h2c:\n  enabled: true"));
    let repository = registry.repository("large/protocols");
    let content = fixture::random(605, ODD);
    let digest = repository.push_blob(&content);
    let before = bodies_read(&registry);
    let mut raw = Raw::connect(&registry.address());
    raw.send(request("GET", "large/protocols", &digest, &[]));
    check(&raw.response(), 200, &content);
    assert_eq!(bodies_read(&registry), before);

    let client = registry.client().with_http2();
    let repository = client.repository("large/protocols");
    assert!(repository.get_blob(&digest).expect(200).body == content);
    let part = repository.request("GET", &format!("blobs/{digest}"));
    let part = part.header("range", "bytes=5-4000000").send().expect(206);
    assert!(part.body == content[5..=4_000_000]);
    assert_ne!(bodies_read(&registry), before);
}

#[test]
fn file_outside_the_page_cache_is_served() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("large/cold");
    let content = fixture::random(606, ODD);
    let digest = repository.push_blob(&content);
    let file = File::open(object(&registry, ODD)).expect("the object can be opened");
    let mut raw = Raw::connect(&registry.address());
    for range in [0..ODD, 5_000_000..5_000_001, 3..ODD - 3] {
        rustix::fs::fadvise(&file, 0, None, Advice::DontNeed).expect("it is a file");
        let line = format!("Range: bytes={}-{}", range.start, range.end - 1);
        raw.send(request("GET", "large/cold", &digest, &[&line]));
        check(&raw.response(), 206, &content[range]);
    }
}

#[test]
fn access_log_reports_the_bytes_actually_sent() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("large/broken");
    let content = fixture::random(607, LARGE);
    let digest = repository.push_blob(&content);
    let mut raw = Raw::connect(&registry.address());
    raw.send(request(
        "GET",
        "large/broken",
        &digest,
        &["User-Agent: leaves"],
    ));
    let head = raw
        .head()
        .expect("an answer begins")
        .expect("and is not empty");
    assert_eq!(head.status, 200);
    let taken = 3 << 20;
    assert!(raw.read(taken).expect("bytes come") == content[..taken]);
    raw.close();
    let line = registry.wait_for_log(&["GET /v2/large/broken/blobs/", "\"leaves\""]);
    let rest = line.split_once("HTTP/1.1\" 200 ").expect("it was answered");
    let bytes = rest
        .1
        .split_once(' ')
        .and_then(|(bytes, _)| bytes.parse().ok());
    let bytes: usize = bytes.expect("the bytes are a number");
    assert!((taken..LARGE).contains(&bytes), "{line}");

    // Other clients are unaffected, and a complete download is logged with its full size.
    let mut raw = Raw::connect(&registry.address());
    let lines = ["User-Agent: stays", "Range: bytes=10-"];
    raw.send(request("GET", "large/broken", &digest, &lines));
    check(&raw.response(), 206, &content[10..]);
    registry.wait_for_log(&[&format!("HTTP/1.1\" 206 {} ", LARGE - 10), "\"stays\""]);
}

#[test]
fn truncated_file_aborts_the_connection() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("large/truncated");
    let content = fixture::random(608, LARGE);
    let digest = repository.push_blob(&content);
    let mut raw = Raw::connect(&registry.address());
    raw.send(request("GET", "large/truncated", &digest, &[]));
    let head = raw
        .head()
        .expect("an answer begins")
        .expect("and is not empty");
    assert_eq!(
        head.header("content-length"),
        Some(LARGE.to_string().as_str())
    );
    let kept = 30 << 20;
    let object = File::options()
        .write(true)
        .open(object(&registry, LARGE))
        .expect("the object can be opened");
    object.set_len(kept as u64).expect("it can be cut");
    // The client sees the body end early, and gets no second response.
    raw.send("GET /v2/ HTTP/1.1\r\nHost: here\r\n\r\n");
    let (body, _) = raw.read_to_end();
    assert!(body.len() <= kept && body[..] == content[..body.len()]);
    registry.wait_for_log(&["blob read failed", "unexpected end of file"]);
    wait::until("others are served", LONG, || {
        registry.client().is_ready().then_some(())
    });
}
