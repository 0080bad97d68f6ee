//! Invalid ranges, unknown methods, oversized headers, and data that is not HTTP.

use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Repository, Setup, fixture};

use super::refusal::{check_nothing_stored, check_refused, check_stored, raw_request};

/// Starts a registry with one blob of 1,000 bytes.
fn with_blob() -> (Registry, Repository, roadstead_proto::Digest, Vec<u8>) {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("requests/blob");
    let content = fixture::random(1, 1000);
    let digest = repository.push_blob(&content);
    (registry, repository, digest, content)
}

#[track_caller]
fn check_unsatisfiable(ranges: &[&str]) {
    let (registry, repository, digest, content) = with_blob();
    for range in ranges {
        let request = repository.request("GET", &format!("blobs/{digest}"));
        let response = request.header("range", range).send().expect(416);
        assert_eq!(
            response.header("content-range"),
            "bytes */1000",
            "{response}"
        );
        response.expect_any_error(416).mentions("1000");
    }
    assert_eq!(repository.get_blob(&digest).expect(200).body, content);
    check_stored(&registry, 1);
}

#[test]
fn range_unsatisfiable() {
    check_unsatisfiable(&[
        "bytes=1000-",
        "bytes=1000-1000",
        "bytes=5000-6000",
        "bytes=-0",
        "bytes=99999999999999999999999-",
    ]);
}

#[test]
fn range_reversed() {
    check_unsatisfiable(&["bytes=500-0", "bytes=10-9", "bytes=999-1"]);
}

/// Ranges that add up to more than the blob are ignored.
#[test]
fn range_overlapping() {
    let (registry, repository, digest, content) = with_blob();
    for range in ["bytes=0-,-1", "bytes=0-,0-,0-,0-,0-,0-,0-,0-"] {
        let request = repository.request("GET", &format!("blobs/{digest}"));
        let response = request.header("range", range).send().expect(200);
        assert_eq!(response.body, content, "{range}");
        assert!(!response.has("content-range"), "{response}");
    }
    check_stored(&registry, 1);
}

#[test]
fn method_unknown() {
    let (registry, repository, digest, _) = with_blob();
    repository.push_image("latest", 2);
    let upload = repository.start_upload();
    let id = upload
        .path()
        .rsplit('/')
        .next()
        .map(str::to_owned)
        .expect("a path has parts");
    for (path, allowed) in [
        ("tags/list".to_owned(), vec!["GET"]),
        (format!("blobs/{digest}"), vec!["GET", "HEAD", "DELETE"]),
        (
            "manifests/latest".to_owned(),
            vec!["GET", "HEAD", "PUT", "DELETE"],
        ),
        ("blobs/uploads/".to_owned(), vec!["POST"]),
        (
            format!("blobs/uploads/{id}"),
            vec!["GET", "PATCH", "PUT", "DELETE"],
        ),
        (format!("referrers/{digest}"), vec!["GET"]),
    ] {
        for method in ["BREW", "TRACE", "PROPFIND", "get"] {
            let response = repository.request(method, &path).send();
            let listed = response.list("allow");
            response.expect_error(405, "UNSUPPORTED").mentions(method);
            for method in &allowed {
                assert!(
                    listed.iter().any(|found| found == method),
                    "{path}: {listed:?}"
                );
            }
        }
    }
    for (method, path) in [
        ("POST", "/v2/"),
        ("PUT", "/v2/_catalog"),
        ("DELETE", "/v2/_catalog"),
    ] {
        let response = registry.client().request(method, path).send();
        response.expect_error(405, "UNSUPPORTED").mentions(method);
    }
    repository.get_manifest("latest").expect(200);
    upload.cancel().expect(204);
    check_stored(&registry, 3);
}

#[test]
fn headers_too_long() {
    let registry = Registry::start(Setup::default());
    let host = registry.address();
    let long = format!("X-Long: {}\r\n", "x".repeat(1 << 20));
    let many: String = (0..5000)
        .map(|number| format!("X-{number}: y\r\n"))
        .collect();
    for headers in [long, many] {
        let mut raw = Raw::connect(&host);
        raw.send(format!(
            "GET /v2/ HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n"
        ));
        // actix sends this response before any handler runs, so it has no OCI error body.
        assert_eq!(raw.response().status, 431);
    }
    check_nothing_stored(&registry);
}

#[test]
fn url_too_long() {
    let registry = Registry::start(Setup::default());
    let path = format!("/v2/{}/tags/list", "a".repeat(20_000));
    check_refused(
        &raw_request(&registry, "GET", &path),
        400,
        "NAME_INVALID",
        "255",
    );
    let query = format!("/v2/a/tags/list?last={}", "a".repeat(20_000));
    let response = raw_request(&registry, "GET", &query);
    assert!(matches!(response.status, 400 | 404 | 414), "{response:?}");
    response.expect_error(response.status);
    check_nothing_stored(&registry);
}

#[test]
fn path_with_broken_encoding() {
    let registry = Registry::start(Setup::default());
    for path in [
        "/v2/%/tags/list",
        "/v2/%zz/tags/list",
        "/v2/%ff/tags/list",
        "/v2/a%00b/tags/list",
    ] {
        let response = raw_request(&registry, "GET", path);
        assert!(matches!(response.status, 400 | 404), "{path}: {response:?}");
        response.expect_error(response.status);
    }
    check_nothing_stored(&registry);
}

/// Data that is not valid HTTP gets an error response or a closed connection, and has no other
/// effect.
#[test]
fn noise() {
    let registry = Registry::start(Setup::default());
    let random = fixture::random(3, 10_000);
    for noise in [
        &b"\r\n\r\n\r\n"[..],
        b"GET\r\n\r\n",
        b"GET /v2/ HTTP/9.9\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET /v2/ HTTP/1.1\r\nContent-Length: -5\r\n\r\n",
        b"GET /v2/ HTTP/1.1\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
        b"POST /v2/a/blobs/uploads/ HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\
          Content-Length: 3\r\n\r\nabc",
        &random,
    ] {
        let mut raw = Raw::connect(&registry.address());
        raw.send(noise);
        raw.shutdown_write();
        let (response, _) = raw.read_to_end();
        let text = String::from_utf8_lossy(&response);
        assert!(!text.starts_with("HTTP/1.1 5"), "{text}");
    }
    check_nothing_stored(&registry);
}
