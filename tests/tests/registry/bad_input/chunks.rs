//! Chunks that are out of order, overlapping, of the wrong size, or interrupted.

use roadstead_tests::raw::Raw;
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Registry, Repository, Setup, Upload, fixture};

use super::refusal::{check_nothing_stored, check_stored};

const LENGTH: usize = 100_000;

/// Resumes at the offset that the registry reports, completes the upload and verifies the blob.
#[track_caller]
fn finish(repository: &Repository, upload: &mut Upload, content: &[u8]) {
    let offset = upload.offset();
    if offset < content.len() {
        upload.chunk(offset, &content[offset..]).expect(202);
    }
    let digest = fixture::digest(content);
    upload.put(digest.as_str(), b"").expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

/// Starts an upload and sends the first half of the content.
#[track_caller]
fn half(repository: &Repository, content: &[u8]) -> Upload {
    let mut upload = repository.start_upload();
    upload.chunk(0, &content[..LENGTH / 2]).expect(202);
    upload
}

/// Checks that chunks at these offsets are rejected without losing data.
#[track_caller]
fn check_misplaced(registry: &Registry, starts: &[usize]) {
    let repository = registry.repository("chunks/misplaced");
    let content = fixture::random(1, LENGTH);
    let digest = fixture::digest(&content);
    let mut upload = half(&repository, &content);
    for start in starts {
        let chunk = &content[*start..*start + 10];
        let response = upload.chunk(*start, chunk);
        let refusal = response.clone().expect_any_error(416);
        refusal.mentions("50000");
        assert_eq!(response.header("range"), "0-49999", "{response}");
        let response = upload.put_chunk(digest.as_str(), *start, chunk);
        response.expect_any_error(416).mentions("50000");
        assert_eq!(upload.offset(), LENGTH / 2, "after a chunk at {start}");
    }
    finish(&repository, &mut upload, &content);
    check_stored(registry, 1);
}

#[test]
fn chunk_out_of_order() {
    check_misplaced(
        &Registry::start(Setup::default()),
        &[50_001, 60_000, 99_990],
    );
}

#[test]
fn chunk_overlapping() {
    check_misplaced(&Registry::start(Setup::default()), &[0, 1, 49_990, 49_999]);
}

#[test]
fn first_chunk_out_of_order() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/first");
    let mut upload = repository.start_upload();
    upload.chunk(5, b"bytes").expect_any_error(416);
    assert_eq!(upload.offset(), 0);
    let digest = fixture::digest(b"bytes");
    upload
        .put_chunk(digest.as_str(), 5, b"bytes")
        .expect_any_error(416);
    upload.put_chunk(digest.as_str(), 0, b"bytes").expect(201);
    check_stored(&registry, 1);
}

#[test]
fn chunk_with_an_invalid_range() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/range");
    let mut upload = repository.start_upload();
    for range in [
        "",
        "x",
        "5",
        "-5",
        "5-",
        "9-5",
        "0-99999999999999999999",
        "-1-3",
        "0,4",
    ] {
        let request = upload.request("PATCH").header("content-range", range);
        let response = request.body(*b"bytes").send();
        response.expect_any_error(400).mentions("Content-Range");
        assert_eq!(upload.offset(), 0, "{range:?}");
    }
    upload.cancel().expect(204);
    check_nothing_stored(&registry);
}

/// Sends a chunk whose `Content-Range` disagrees with `Content-Length` or with the streamed body.
#[track_caller]
fn check_length(range: &str, is_streamed: bool) {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/length");
    let content = fixture::random(2, LENGTH);
    let mut upload = half(&repository, &content);
    let body = &content[50_000..50_100];
    for method in ["PATCH", "PUT"] {
        let request = if method == "PATCH" {
            upload.request("PATCH")
        } else {
            upload.final_put(fixture::digest(&content).as_str())
        };
        let request = request.header("content-range", range);
        let request = if is_streamed {
            request.stream(body)
        } else {
            request.body(body)
        };
        request
            .send()
            .expect_error(400, "SIZE_INVALID")
            .mentions("100");
        assert_eq!(upload.offset(), LENGTH / 2, "{method} {range}");
    }
    finish(&repository, &mut upload, &content);
    check_stored(&registry, 1);
}

#[test]
fn chunk_smaller_than_its_range() {
    check_length("50000-50199", false);
}

#[test]
fn chunk_larger_than_its_range() {
    check_length("50000-50049", false);
}

#[test]
fn stream_smaller_than_its_range() {
    check_length("50000-50199", true);
}

#[test]
fn stream_larger_than_its_range() {
    check_length("50000-50049", true);
}

/// Builds a request head with the given `Content-Length`, which need not match the body.
fn head(registry: &Registry, method: &str, target: &str, length: usize) -> String {
    let host = registry.address();
    format!("{method} {target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n")
}

/// Bytes beyond `Content-Length` are not part of the chunk.
#[test]
fn body_larger_than_its_length() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/larger");
    let mut upload = repository.start_upload();
    let mut raw = Raw::connect(&registry.address());
    raw.send(head(&registry, "PATCH", &upload.path(), 5) + "bytes and more than that\r\n\r\n");
    assert_eq!(raw.response().status, 202);
    // The excess is not a valid request, so the connection is closed.
    let (rest, _) = raw.read_to_end();
    let rest = String::from_utf8_lossy(&rest);
    assert!(
        rest.is_empty() || rest.starts_with("HTTP/1.1 400"),
        "{rest}"
    );
    assert_eq!(upload.offset(), 5);
    finish(&repository, &mut upload, b"bytes");
    check_stored(&registry, 1);
}

/// Checks that the received bytes are kept, and that the upload resumes at the offset from `GET`.
#[track_caller]
fn check_interrupted(method: &str) {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/broken");
    let content = fixture::random(3, LENGTH);
    let digest = fixture::digest(&content);
    let mut upload = half(&repository, &content);
    let target = match method {
        "PUT" => format!("{}?digest={digest}", upload.path()),
        _ => upload.path(),
    };
    let mut raw = Raw::connect(&registry.address());
    raw.send(head(&registry, method, &target, LENGTH / 2));
    raw.send(&content[50_000..80_000]);
    raw.close();
    wait::until("the bytes that came are acknowledged", LONG, || {
        (upload.offset() == 80_000).then_some(())
    });
    repository.get_blob(&digest).expect(404);
    finish(&repository, &mut upload, &content);
    check_stored(&registry, 1);
}

#[test]
fn chunk_interrupted() {
    check_interrupted("PATCH");
}

#[test]
fn final_put_interrupted() {
    check_interrupted("PUT");
}

/// A client that half-closes the connection mid-body, and can still read, gets an error response.
#[test]
fn body_that_ends_too_early() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/early");
    let content = fixture::random(4, LENGTH);
    let mut upload = half(&repository, &content);
    let mut raw = Raw::connect(&registry.address());
    raw.send(head(&registry, "PATCH", &upload.path(), LENGTH / 2));
    raw.send(&content[50_000..50_010]);
    raw.shutdown_write();
    if let Ok(Some(response)) = raw.try_response() {
        response.expect_error(400);
    }
    wait::until("the bytes that came are acknowledged", LONG, || {
        (upload.offset() == 50_010).then_some(())
    });
    finish(&repository, &mut upload, &content);
    check_stored(&registry, 1);
}

/// Malformed chunked encoding is treated like an interrupted body.
#[test]
fn stream_with_a_broken_encoding() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/encoding");
    let content = fixture::random(5, LENGTH);
    let mut upload = half(&repository, &content);
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    raw.send(format!(
        "PATCH {} HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n",
        upload.path()
    ));
    raw.send("a\r\n");
    raw.send(&content[50_000..50_010]);
    raw.send("\r\nnot a length\r\n");
    if let Ok(Some(response)) = raw.try_response() {
        response.expect_error(400);
    }
    let offset = wait::until("the upload goes on", LONG, || {
        Some(upload.offset()).filter(|offset| *offset == 50_000 || *offset == 50_010)
    });
    assert!(offset >= LENGTH / 2);
    finish(&repository, &mut upload, &content);
    check_stored(&registry, 1);
}

/// Checks that an interrupted single-request upload leaves no data. The client never learned its
/// ID, so it cannot be resumed.
#[track_caller]
fn check_single_post(length: &str, before: &str, end: impl FnOnce(Raw)) {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("chunks/post");
    let content = fixture::random(6, LENGTH);
    let digest = fixture::digest(&content);
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    raw.send(format!(
        "POST /v2/chunks/post/blobs/uploads/?digest={digest} HTTP/1.1\r\nHost: {host}\r\n\
         {length}\r\n\r\n{before}"
    ));
    raw.send(&content[..LENGTH / 2]);
    wait::until("the first bytes have come to the store", LONG, || {
        (registry.objects().partial == 1).then_some(())
    });
    end(raw);
    repository.get_blob(&digest).expect(404);
    check_nothing_stored(&registry);
}

#[test]
fn single_post_interrupted() {
    check_single_post(&format!("Content-Length: {LENGTH}"), "", Raw::close);
}

#[test]
fn single_post_reset() {
    check_single_post(&format!("Content-Length: {LENGTH}"), "", Raw::reset);
}

#[test]
fn single_post_with_an_invalid_chunk_size() {
    let first = format!("{:x}\r\n", LENGTH / 2);
    check_single_post("Transfer-Encoding: chunked", &first, |mut raw| {
        raw.send("\r\nno size\r\n");
    });
}
