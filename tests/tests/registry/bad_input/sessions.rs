//! Upload IDs that are unknown, belong to another repository, or were already committed.

use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Repository, Setup, fixture};

use super::refusal::{check_nothing_stored, check_stored};

const CODE: &str = "BLOB_UPLOAD_UNKNOWN";

/// Checks that every request for the upload is rejected with an error that names its ID.
#[track_caller]
fn check_unknown(repository: &Repository, id: &str, named: &str) {
    let digest = fixture::digest(b"bytes");
    let path = format!("blobs/uploads/{id}");
    let closing = format!("{path}?digest={digest}");
    for (method, path) in [
        ("GET", &path),
        ("PATCH", &path),
        ("PUT", &closing),
        ("DELETE", &path),
    ] {
        let request = repository.request(method, path);
        let request = match method {
            "PATCH" | "PUT" => request.body(*b"bytes"),
            _ => request,
        };
        request.send().expect_error(404, CODE).mentions(named);
    }
    repository.get_blob(&digest).expect(404);
}

#[test]
fn upload_id_unknown() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("sessions/unknown");
    let never_issued = "0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11";
    let long = "x".repeat(3000);
    for (id, named) in [
        (never_issued, never_issued),
        (&never_issued.to_uppercase(), "0B9A1C58"),
        (&never_issued.replace('-', ""), "0b9a1c58"),
        ("nonsense", "nonsense"),
        (&long, "xxx"),
    ] {
        check_unknown(&repository, id, named);
    }
    check_nothing_stored(&registry);
}

#[test]
fn upload_id_of_another_repository() {
    let registry = Registry::start(Setup::default());
    let mine = registry.repository("sessions/mine");
    let yours = registry.repository("sessions/yours");
    let mut upload = mine.start_upload();
    upload.patch(b"mine").expect(202);
    let path = upload.path();
    let id = path.rsplit('/').next().expect("a path has parts");
    check_unknown(&yours, id, id);
    // The original upload is unaffected.
    assert_eq!(upload.offset(), 4);
    let digest = fixture::digest(b"mine");
    upload.put(digest.as_str(), b"").expect(201);
    check_stored(&registry, 1);
}

#[test]
fn upload_id_already_committed() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("sessions/committed");
    let content = fixture::random(1, 1000);
    let digest = fixture::digest(&content);
    let mut upload = repository.start_upload();
    upload.patch(&content).expect(202);
    upload.put(digest.as_str(), b"").expect(201);
    upload.status().expect_error(404, CODE);
    upload.patch(b"more").expect_error(404, CODE);
    let other = fixture::digest(b"more");
    upload.put(other.as_str(), b"more").expect_error(404, CODE);
    upload.cancel().expect_error(404, CODE);
    assert_eq!(repository.get_blob(&digest).expect(200).body, content);
    repository.get_blob(&other).expect(404);
    check_stored(&registry, 1);
}

/// Concurrent requests for one upload are serialized or rejected, so the content matches one
/// sequential order.
#[test]
fn upload_id_used_concurrently() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("sessions/twice");
    let content = fixture::random(2, 200_000);
    let digest = fixture::digest(&content);
    let upload = repository.start_upload();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            let (mut upload, content) = (upload.clone(), &content);
            scope.spawn(move || {
                let response = upload.chunk(0, content);
                assert!(
                    matches!(response.status, 202 | 416 | 503 | 429),
                    "{response}"
                );
            });
        }
    });
    upload.put(digest.as_str(), b"").expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
    check_stored(&registry, 1);
}

/// A client that sends a large body to an unknown upload gets the error response, not a connection
/// reset.
#[test]
fn error_reaches_a_client_that_sends_a_large_body() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("sessions/large");
    let never_issued = "0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11";
    let body = fixture::random(3, 600_000);
    let digest = fixture::digest(&body);
    let path = format!("blobs/uploads/{never_issued}");
    let other = registry.repository("Not/A/Name");
    for _ in 0..10 {
        let request = repository.request("PATCH", &path).body(body.clone());
        request.send().expect_error(404, CODE);
        let closing = format!("{path}?digest={digest}");
        let request = repository.request("PUT", &closing).body(body.clone());
        request.send().expect_error(404, CODE);
        let closing = format!("{path}?digest=nonsense");
        let request = repository.request("PUT", &closing).body(body.clone());
        request.send().expect_error(400, "DIGEST_INVALID");
        let request = other.request("PATCH", &path).body(body.clone());
        request.send().expect_error(400, "NAME_INVALID");
        let request = repository.request("PUT", "manifests/-x").body(body.clone());
        request.send().expect_error(400, "TAG_INVALID");
        let request = repository.request("PUT", "tags/list").body(body.clone());
        request.send().expect_error(405, "UNSUPPORTED");
    }
    check_nothing_stored(&registry);
}

/// After a rejected request, the connection is either closed or still in sync: the unread body is
/// never parsed as a request.
#[test]
fn connection_stays_in_sync_after_an_error() {
    let registry = Registry::start(Setup::default());
    let host = registry.address();
    let body = "GET /v2/smuggled HTTP/1.1\r\n\r\n".repeat(100);
    let length = body.len();
    for target in [
        "PATCH /v2/a/blobs/uploads/0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11",
        "PUT /v2/a/manifests/-x",
        "PUT /v2/A/manifests/x",
        "BREW /v2/",
        "GET /v2/",
    ] {
        let mut raw = Raw::connect(&host);
        raw.send(format!(
            "{target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n"
        ));
        raw.send(&body);
        let first = raw.response();
        raw.send(format!("GET /v2/_catalog HTTP/1.1\r\nHost: {host}\r\n\r\n"));
        if let Ok(Some(second)) = raw.try_response() {
            assert_eq!(
                second.status, 200,
                "after {target}: {first:?} then {second:?}"
            );
            assert_eq!(second.body, b"{\"repositories\":[]}", "{second:?}");
        }
    }
    check_nothing_stored(&registry);
}
