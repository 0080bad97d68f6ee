//! Blobs and manifests are served as pushed, with caching headers (end-2 and end-3).

use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST};
use roadstead_tests::{Response, fixture, shared};

const IMMUTABLE: &str = "max-age=31536000, immutable";

#[track_caller]
fn check_headers(response: &Response, digest: &str, length: usize, cache: &str) {
    assert_eq!(
        response.header("docker-content-digest"),
        digest,
        "{response}"
    );
    assert_eq!(
        response.header("content-length"),
        length.to_string(),
        "{response}"
    );
    assert_eq!(
        response.header("etag"),
        format!("\"{digest}\""),
        "{response}"
    );
    assert_eq!(response.header("cache-control"), cache, "{response}");
}

#[test]
fn blob_is_served_whole() {
    let (repository, _registry) = shared::repository("pull/blob");
    let content = fixture::random(1, 100_000);
    let digest = repository.push_blob(&content);
    let response = repository.get_blob(&digest).expect(200);
    assert_eq!(response.body, content);
    assert_eq!(response.header("content-type"), "application/octet-stream");
    check_headers(&response, digest.as_str(), content.len(), IMMUTABLE);
}

#[test]
fn blob_head_has_the_same_headers_without_a_body() {
    let (repository, _registry) = shared::repository("pull/head");
    let content = fixture::random(2, 1234);
    let digest = repository.push_blob(&content);
    let response = repository.head_blob(&digest).expect(200);
    assert!(response.body.is_empty());
    assert_eq!(response.header("content-type"), "application/octet-stream");
    check_headers(&response, digest.as_str(), content.len(), IMMUTABLE);
}

#[test]
fn empty_blob_is_served() {
    let (repository, _registry) = shared::repository("pull/empty");
    let digest = repository.push_blob(b"");
    assert_eq!(digest.as_str(), fixture::EMPTY);
    let response = repository.get_blob(&digest).expect(200);
    assert!(response.body.is_empty());
    check_headers(&response, fixture::EMPTY, 0, IMMUTABLE);
    let response = repository.head_blob(&digest).expect(200);
    check_headers(&response, fixture::EMPTY, 0, IMMUTABLE);
}

#[test]
fn blob_is_served_under_its_sha512_digest() {
    let (repository, _registry) = shared::repository("pull/sha512");
    let content = fixture::random(3, 5000);
    let digest = fixture::sha512(&content);
    let upload = repository.start_upload();
    upload.put(digest.as_str(), &content).expect(201);
    let response = repository.get_blob(&digest).expect(200);
    assert_eq!(response.body, content);
    check_headers(&response, digest.as_str(), content.len(), IMMUTABLE);
}

#[test]
fn unknown_blob_is_404_and_named() {
    let (repository, _registry) = shared::repository("pull/unknown-blob");
    repository.push_blob(b"so that the repository exists");
    let digest = fixture::unknown(1);
    let refusal = repository
        .get_blob(&digest)
        .expect_error(404, "BLOB_UNKNOWN");
    refusal.mentions(digest.as_str());
    let response = repository.head_blob(&digest).expect(404);
    assert!(response.body.is_empty());
}

#[test]
fn blob_of_another_repository_is_unknown() {
    let registry = shared::registry();
    let digest = registry.repository("pull/one").push_blob(b"only in one");
    let other = registry.repository("pull/other");
    other.push_blob(b"something else");
    other.get_blob(&digest).expect_error(404, "BLOB_UNKNOWN");
    registry
        .repository("pull/absent")
        .get_blob(&digest)
        .expect_any_error(404);
}

#[test]
fn manifest_is_served_by_tag_and_by_digest() {
    let (repository, _registry) = shared::repository("pull/manifest");
    let image = repository.push_image("latest", 4);
    let bytes = image.manifest.bytes();
    let digest = image.manifest.digest();
    for (reference, cache) in [("latest", "no-cache"), (digest.as_str(), IMMUTABLE)] {
        for response in [
            repository.get_manifest(reference).expect(200),
            repository.head_manifest(reference).expect(200),
        ] {
            assert_eq!(response.header("content-type"), OCI_IMAGE_MANIFEST);
            check_headers(&response, digest.as_str(), bytes.len(), cache);
            let is_head = response.request.starts_with("HEAD ");
            let body: &[u8] = if is_head { b"" } else { &bytes };
            assert_eq!(response.body, body, "{response}");
        }
    }
}

/// The registry does not convert the manifest, select a platform or return 406.
#[test]
fn manifest_is_served_as_stored_regardless_of_accept() {
    let (repository, _registry) = shared::repository("pull/accept");
    let image = repository.push_image("image", 5);
    let index = fixture::index(&[image.manifest.descriptor()]);
    repository.put_manifest("index", &index).expect(201);
    let everything_else = "application/vnd.docker.distribution.manifest.v1+prettyjws, text/html";
    for accept in [
        OCI_IMAGE_MANIFEST,
        OCI_IMAGE_INDEX,
        DOCKER_MANIFEST,
        everything_else,
        "*/*;q=0",
        "not a media type",
    ] {
        for (tag, expected) in [("image", &image.manifest), ("index", &index)] {
            let request = repository.request("GET", &format!("manifests/{tag}"));
            let response = request.header("accept", accept).send().expect(200);
            assert_eq!(
                response.header("content-type"),
                expected.media_type,
                "{accept}"
            );
            assert_eq!(response.body, expected.bytes(), "{accept}");
        }
    }
}

#[test]
fn unknown_manifest_is_404_and_named() {
    let (repository, _registry) = shared::repository("pull/unknown-manifest");
    repository.push_image("latest", 6);
    let digest = fixture::unknown(2);
    for reference in ["absent", digest.as_str()] {
        let response = repository.get_manifest(reference);
        response
            .expect_error(404, "MANIFEST_UNKNOWN")
            .mentions(reference);
        let response = repository.head_manifest(reference).expect(404);
        assert!(response.body.is_empty());
    }
}

#[test]
fn manifest_of_a_repository_that_does_not_exist_is_404() {
    let (repository, _registry) = shared::repository("pull/never-pushed-to");
    repository.get_manifest("latest").expect_any_error(404);
    repository.head_manifest("latest").expect(404);
}

/// A registry that is not a proxy may ignore `ns`.
#[test]
fn ns_parameter_is_ignored() {
    let (repository, _registry) = shared::repository("pull/ns");
    let image = repository.push_image("latest", 7);
    let layer = fixture::digest(&image.layers[0]);
    for path in ["manifests/latest".to_owned(), format!("blobs/{layer}")] {
        let request = repository.request("GET", &format!("{path}?ns=upstream.example.org"));
        request.send().expect(200);
    }
}

#[test]
fn matching_if_none_match_returns_304() {
    let (repository, _registry) = shared::repository("pull/conditional");
    let image = repository.push_image("latest", 8);
    let manifest = image.manifest.digest();
    let layer = fixture::digest(&image.layers[0]);
    for (path, digest) in [
        ("manifests/latest".to_owned(), &manifest),
        (format!("manifests/{manifest}"), &manifest),
        (format!("blobs/{layer}"), &layer),
    ] {
        for known in [
            format!("\"{digest}\""),
            format!("W/\"{digest}\""),
            format!("\"x\", \"{digest}\""),
            "*".to_owned(),
        ] {
            for method in ["GET", "HEAD"] {
                let request = repository.request(method, &path);
                let response = request.header("if-none-match", &known).send().expect(304);
                assert!(response.body.is_empty());
                assert_eq!(response.header("etag"), format!("\"{digest}\""));
            }
        }
        let request = repository.request("GET", &path);
        request
            .header("if-none-match", "\"sha256:other\"")
            .send()
            .expect(200);
    }
}

#[test]
fn large_blob_comes_back_byte_for_byte() {
    let (repository, _registry) = shared::repository("pull/large");
    let content = fixture::random(9, 24 << 20);
    let digest = repository.push_blob(&content);
    let response = repository.get_blob(&digest).expect(200);
    assert!(
        response.body == content,
        "{} bytes came back",
        response.body.len()
    );
}
