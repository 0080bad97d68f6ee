//! Content that does not match its digest.

use roadstead_tests::{Registry, Setup, fixture};

use super::refusal::{check_nothing_stored, check_stored};

#[test]
fn digest_of_an_upload_does_not_match() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("content/upload");
    let content = fixture::random(1, 10_000);
    for digest in [fixture::unknown(1), fixture::sha512(b"something else")] {
        for sent in [0, 6000, 10_000] {
            let mut upload = repository.start_upload();
            // A small chunk without a range is sealed, and then waits for garbage collection.
            match sent {
                0 => upload.patch(&[]).expect(202),
                _ => upload.chunk(0, &content[..sent]).expect(202),
            };
            let response = upload.put(digest.as_str(), &content[sent..]);
            let refusal = response.expect_error(400, "DIGEST_INVALID");
            refusal.mentions(digest.as_str());
            repository.get_blob(&digest).expect(404);
            repository.get_blob(&fixture::digest(&content)).expect(404);
            upload.status().expect_error(404, "BLOB_UPLOAD_UNKNOWN");
        }
    }
    check_nothing_stored(&registry);
}

#[test]
fn digest_of_a_single_post_does_not_match() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("content/post");
    let digest = fixture::unknown(2);
    let request = repository.request("POST", &format!("blobs/uploads/?digest={digest}"));
    let response = request.body(fixture::random(2, 5000)).send();
    response
        .expect_error(400, "DIGEST_INVALID")
        .mentions(digest.as_str());
    repository.get_blob(&digest).expect(404);
    check_nothing_stored(&registry);
}

/// Pushing other content under an existing blob's digest does not damage that blob.
#[test]
fn digest_belongs_to_another_existing_blob() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("content/other");
    let content = fixture::random(3, 5000);
    let digest = repository.push_blob(&content);
    let response = repository.start_upload().put(digest.as_str(), b"not that");
    response
        .expect_error(400, "DIGEST_INVALID")
        .mentions(digest.as_str());
    assert_eq!(repository.get_blob(&digest).expect(200).body, content);
    check_stored(&registry, 1);
}

#[test]
fn digest_of_a_manifest_does_not_match() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("content/manifest");
    let index = fixture::index(&[]);
    for digest in [fixture::unknown(3), fixture::sha512(b"something else")] {
        let response = repository.put_manifest(&digest, &index);
        response
            .expect_error(400, "DIGEST_INVALID")
            .mentions(digest.as_str());
        let path = format!("manifests/{digest}?tag=latest");
        let request = repository.request("PUT", &path);
        let request = request.header("content-type", &index.media_type);
        request
            .body(index.bytes())
            .send()
            .expect_error(400, "DIGEST_INVALID");
        repository.get_manifest(&digest).expect(404);
    }
    repository.get_manifest("latest").expect(404);
    repository.get_manifest(index.digest()).expect(404);
    check_nothing_stored(&registry);
}
