//! Standard and operator-configured response headers, and HTTP/2 without TLS.

use reqwest::Version;
use roadstead_tests::{Registry, Setup, fixture, shared};

/// The test client checks the API version and request ID of every response (see
/// `Answer::check_invariants`). This test provokes each kind of response once.
#[test]
fn every_kind_of_response_has_the_version_and_request_id() {
    let (repository, registry) = shared::repository("headers/every");
    let image = repository.push_image("latest", 1);
    let layer = fixture::digest(&image.layers[0]);
    let blob = format!("blobs/{layer}");
    let status_of = |method: &str, path: &str, header: (&str, &str)| {
        let request = repository.request(method, path);
        request.header(header.0, header.1).send().status
    };
    let etag = format!("\"{layer}\"");
    for (expected, method, path, header) in [
        (200, "GET", blob.as_str(), ("x-none", "")),
        (206, "GET", &blob, ("range", "bytes=0-1")),
        (304, "GET", &blob, ("if-none-match", &etag)),
        (416, "GET", &blob, ("range", "bytes=9999999-")),
        (404, "GET", "blobs/sha256:none/x", ("x-none", "")),
        (400, "GET", "blobs/sha256:none", ("x-none", "")),
        (405, "PATCH", &blob, ("x-none", "")),
        (400, "HEAD", "blobs/sha256:none", ("x-none", "")),
    ] {
        assert_eq!(status_of(method, path, header), expected, "{method} {path}");
    }
    registry.client().get("/v2/").expect(200);
}

#[test]
fn configured_headers_are_on_every_response() {
    let headers = "headers:\n  Access-Control-Allow-Origin: ['*']\n  X-Content-Type-Options: \
                   [nosniff]\n  X-Two: [a, b]";
    let registry = Registry::start(Setup::default().with("http", headers));
    let repository = registry.repository("headers/own");
    let image = repository.push_image("latest", 2).manifest;
    let request = repository.request("GET", &format!("manifests/{}", image.digest()));
    for response in [
        repository.get_manifest("latest").expect(200),
        repository.get_manifest("absent").expect(404),
        repository.head_manifest("latest").expect(200),
        repository
            .request("POST", "blobs/uploads/")
            .send()
            .expect(202),
        repository.request("BREW", "tags/list").send().expect(405),
        request
            .header("if-none-match", &format!("\"{}\"", image.digest()))
            .send()
            .expect(304),
    ] {
        assert_eq!(
            response.header("access-control-allow-origin"),
            "*",
            "{response}"
        );
        assert_eq!(response.header("x-content-type-options"), "nosniff");
        assert_eq!(response.list("x-two"), ["a", "b"], "{response}");
    }
}

/// A cross-origin page may send `DELETE` only if the preflight response allows it.
#[test]
fn cors_preflight_lists_the_allowed_methods() {
    let headers = "headers:\n  Access-Control-Allow-Methods: ['HEAD, GET, DELETE']";
    let registry = Registry::start(Setup::default().with("http", headers));
    let repository = registry.repository("headers/asked");
    for (path, allowed) in [
        ("manifests/latest", "GET, HEAD, PUT, DELETE"),
        ("tags/list", "GET, HEAD"),
        ("blobs/uploads/", "POST"),
    ] {
        let preflight = repository.request("OPTIONS", path);
        let preflight = preflight.header("access-control-request-method", "DELETE");
        let response = preflight.header("origin", "https://ui.example.org").send();
        let response = response.expect(200);
        assert_eq!(response.header("allow"), allowed);
        let methods = response.header("access-control-allow-methods");
        assert_eq!(methods, "HEAD, GET, DELETE");
    }
}

#[test]
fn h2c_works_when_enabled() {
    let registry = Registry::start(Setup::default().with("http", "h2c:\n  enabled: true"));
    let client = registry.client().with_http2();
    let repository = client.repository("headers/h2c");
    let image = repository.push_image("latest", 3);
    let response = repository.get_manifest("latest").expect(200);
    assert_eq!(response.version, Version::HTTP_2);
    assert_eq!(response.body, image.manifest.bytes());
    let content = fixture::random(4, 3 << 20);
    let digest = repository.push_blob(&content);
    assert!(repository.get_blob(&digest).expect(200).body == content);
    let mut upload = repository.start_upload();
    upload.chunk(0, &content[..100_000]).expect(202);
    upload.chunk(5, b"x").expect(416);
    assert_eq!(upload.offset(), 100_000);
    upload.cancel().expect(204);
    // The same port still serves HTTP/1.1.
    let response = registry.client().get("/v2/").expect(200);
    assert_eq!(response.version, Version::HTTP_11);
}

#[test]
fn h2c_is_rejected_unless_enabled() {
    // Not the shared registry, whose load balancer may support HTTP/2 without TLS.
    let registry = Registry::start(Setup::default());
    let request = registry.client().with_http2().request("GET", "/v2/");
    assert!(request.try_send().is_err(), "HTTP/2 was answered");
    registry.client().get("/v2/").expect(200);
}
