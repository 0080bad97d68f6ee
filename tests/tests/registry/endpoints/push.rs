//! Monolithic blob pushes in the ways that real clients make them (end-4 and end-6).

use roadstead_tests::raw::Raw;
use roadstead_tests::{Repository, Response, fixture, shared};

#[track_caller]
fn check_created(repository: &Repository, response: Response, digest: &str, content: &[u8]) {
    let response = response.expect(201);
    assert_eq!(
        response.header("docker-content-digest"),
        digest,
        "{response}"
    );
    let location = response.header("location");
    assert!(location.ends_with(&format!("blobs/{digest}")), "{response}");
    let digest = digest.parse().expect("a digest");
    let pulled = repository.get_blob(&digest).expect(200);
    assert!(pulled.body == content, "something else came back: {pulled}");
}

#[test]
fn new_upload_has_a_location_and_an_empty_range() {
    let (repository, _registry) = shared::repository("push/begin");
    let response = repository
        .request("POST", "blobs/uploads/")
        .send()
        .expect(202);
    let id = response.header("docker-upload-uuid");
    assert!(response.header("location").contains(id), "{response}");
    assert_eq!(response.header("range"), "0-0");
    assert!(response.body.is_empty());
    repository.upload(&response).cancel().expect(204);
}

/// This is how containerd and BuildKit push.
#[test]
fn blob_is_pushed_by_post_and_put() {
    let (repository, _registry) = shared::repository("push/put");
    let content = fixture::random(1, 70_000);
    let digest = fixture::digest(&content);
    let response = repository.start_upload().put(digest.as_str(), &content);
    check_created(&repository, response, digest.as_str(), &content);
}

/// This is how Docker pushes: the whole layer in one `PATCH` of unknown length, then an empty
/// `PUT`.
#[test]
fn blob_is_pushed_by_a_stream_and_an_empty_put() {
    let (repository, _registry) = shared::repository("push/stream");
    let content = fixture::random(2, 3 << 20);
    let digest = fixture::digest(&content);
    let mut upload = repository.start_upload();
    let response = upload
        .request("PATCH")
        .stream(content.clone())
        .send()
        .expect(202);
    assert_eq!(response.header("range"), format!("0-{}", content.len() - 1));
    upload = repository.upload(&response);
    check_created(
        &repository,
        upload.put(digest.as_str(), b""),
        digest.as_str(),
        &content,
    );
}

#[test]
fn blob_is_pushed_by_a_stream_in_the_final_put() {
    let (repository, _registry) = shared::repository("push/stream-put");
    let content = fixture::random(3, 100_000);
    let digest = fixture::digest(&content);
    let upload = repository.start_upload();
    let response = upload
        .final_put(digest.as_str())
        .stream(content.clone())
        .send();
    check_created(&repository, response, digest.as_str(), &content);
}

#[test]
fn blob_is_pushed_by_a_single_post() {
    let (repository, _registry) = shared::repository("push/single");
    for (seed, length) in [(4, 1), (5, 100_000)] {
        let content = fixture::random(seed, length);
        let digest = fixture::digest(&content);
        let request = repository.request("POST", &format!("blobs/uploads/?digest={digest}"));
        let response = request.body(content.clone()).send();
        check_created(&repository, response, digest.as_str(), &content);
    }
}

#[test]
fn location_of_the_blob_can_be_followed() {
    let registry = shared::registry();
    let repository = registry.repository("push/location");
    let content = fixture::random(6, 300);
    let digest = fixture::digest(&content);
    let response = repository
        .start_upload()
        .put(digest.as_str(), &content)
        .expect(201);
    let request = registry
        .client()
        .request_to("GET", response.header("location"));
    assert_eq!(request.send().expect(200).body, content);
}

#[test]
fn empty_blob_is_pushed() {
    let (repository, _registry) = shared::repository("push/empty");
    let response = repository.start_upload().put(fixture::EMPTY, b"");
    check_created(&repository, response, fixture::EMPTY, b"");
    let mut upload = repository.start_upload();
    upload.patch(b"").expect(202);
    check_created(
        &repository,
        upload.put(fixture::EMPTY, b""),
        fixture::EMPTY,
        b"",
    );
}

#[test]
fn algorithm_may_be_announced() {
    let (repository, _registry) = shared::repository("push/announced");
    let content = fixture::random(7, 50_000);
    for (algorithm, digest) in [
        ("sha256", fixture::digest(&content)),
        ("sha512", fixture::sha512(&content)),
    ] {
        let path = format!("blobs/uploads/?digest-algorithm={algorithm}");
        let response = repository.request("POST", &path).send().expect(202);
        let mut upload = repository.upload(&response);
        upload.patch(&content[..20_000]).expect(202);
        let response = upload.put(digest.as_str(), &content[20_000..]);
        check_created(&repository, response, digest.as_str(), &content);
    }
}

#[test]
fn algorithm_need_not_be_announced() {
    let (repository, _registry) = shared::repository("push/unannounced");
    let content = fixture::random(8, 50_000);
    let digest = fixture::sha512(&content);
    let mut upload = repository.start_upload();
    upload.patch(&content[..30_000]).expect(202);
    let response = upload.put(digest.as_str(), &content[30_000..]);
    check_created(&repository, response, digest.as_str(), &content);
    let single = repository.request("POST", &format!("blobs/uploads/?digest={digest}"));
    let response = single.body(content.clone()).send();
    check_created(&repository, response, digest.as_str(), &content);
}

#[test]
fn same_content_has_a_blob_for_each_algorithm() {
    let (repository, _registry) = shared::repository("push/both");
    let content = fixture::random(9, 777);
    let (first, second) = (fixture::digest(&content), fixture::sha512(&content));
    for digest in [&first, &second] {
        let response = repository.start_upload().put(digest.as_str(), &content);
        check_created(&repository, response, digest.as_str(), &content);
    }
    repository.delete_blob(&first).expect(202);
    repository.get_blob(&first).expect(404);
    repository.get_blob(&second).expect(200);
}

#[test]
fn blob_may_be_pushed_again() {
    let (repository, _registry) = shared::repository("push/again");
    let content = fixture::random(10, 10_000);
    let digest = fixture::digest(&content);
    for _ in 0..3 {
        let response = repository.start_upload().put(digest.as_str(), &content);
        check_created(&repository, response, digest.as_str(), &content);
    }
}

/// The response may have been lost, so a retry gets the same result.
#[test]
fn final_put_may_be_repeated() {
    let (repository, _registry) = shared::repository("push/repeated");
    let content = fixture::random(11, 10_000);
    let digest = fixture::digest(&content);
    let mut upload = repository.start_upload();
    upload.patch(&content).expect(202);
    for _ in 0..3 {
        let response = upload.put(digest.as_str(), b"");
        check_created(&repository, response, digest.as_str(), &content);
    }
    repository.delete_blob(&digest).expect(202);
    upload.put(digest.as_str(), b"").expect_any_error(404);
}

#[test]
fn concurrent_uploads_are_independent() {
    let registry = shared::registry();
    std::thread::scope(|scope| {
        for seed in 0..8 {
            let repository = registry.repository("push/at-once");
            scope.spawn(move || {
                let content = fixture::random(100 + seed, 400_000);
                let digest = fixture::digest(&content);
                let mut upload = repository.start_upload();
                for (number, chunk) in content.chunks(50_000).enumerate() {
                    upload.chunk(number * 50_000, chunk).expect(202);
                }
                let response = upload.put(digest.as_str(), b"");
                check_created(&repository, response, digest.as_str(), &content);
            });
        }
    });
}

#[test]
fn same_blob_may_be_pushed_concurrently() {
    let registry = shared::registry();
    let content = fixture::random(12, 200_000);
    let digest = fixture::digest(&content);
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| {
                let repository = registry.repository("push/same-at-once");
                let response = repository.start_upload().put(digest.as_str(), &content);
                check_created(&repository, response, digest.as_str(), &content);
            });
        }
    });
}

/// Go clients percent-encode the colon of a digest in a query, and may do so in a path.
#[test]
fn colon_of_a_digest_may_be_encoded() {
    let (repository, _registry) = shared::repository("push/encoded");
    let content = fixture::random(13, 500);
    let digest = fixture::digest(&content);
    let encoded = digest.as_str().replace(':', "%3A");
    repository
        .start_upload()
        .put(&encoded, &content)
        .expect(201);
    let path = format!("blobs/{encoded}");
    assert_eq!(
        repository.request("GET", &path).send().expect(200).body,
        content
    );
    let mount = format!("blobs/uploads/?mount={encoded}&from=push%2Fencoded");
    repository.request("POST", &mount).send().expect(201);
}

/// Some clients send `Expect: 100-continue` before a large body.
#[test]
fn expect_100_continue_is_supported() {
    let registry = shared::registry();
    let upload = registry.repository("push/expect").start_upload();
    let content = fixture::random(14, 1000);
    let digest = fixture::digest(&content);
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    raw.send(format!(
        "PUT {}?digest={digest} HTTP/1.1\r\nHost: {host}\r\nExpect: 100-continue\r\n\
         Content-Length: 1000\r\n\r\n",
        upload.path()
    ));
    let head = raw
        .head()
        .expect("an answer comes")
        .expect("and is not empty");
    assert_eq!(head.status, 100);
    raw.send(&content);
    assert_eq!(raw.response().status, 201);
}
