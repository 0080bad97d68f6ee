//! Blob pulls with `Range`, including conditional ranges (end-2).

use roadstead_tests::{Repository, Response, fixture, shared};

const LENGTH: usize = 1000;

fn push_and_get(
    repository: &Repository,
    seed: u64,
    headers: &[(&str, &str)],
) -> (Response, Vec<u8>) {
    let content = fixture::random(seed, LENGTH);
    let digest = repository.push_blob(&content);
    let request = repository.request("GET", &format!("blobs/{digest}"));
    let request = headers.iter().fold(request, |request, (name, value)| {
        request.header(name, value)
    });
    (request.send(), content)
}

#[test]
fn part_of_a_blob_is_served() {
    let (repository, _registry) = shared::repository("ranges/part");
    for (range, first, last) in [
        ("bytes=0-0", 0, 0),
        ("bytes=0-99", 0, 99),
        ("bytes=500-500", 500, 500),
        ("bytes=990-", 990, 999),
        ("bytes=0-", 0, 999),
        ("bytes=-1", 999, 999),
        ("bytes=-100", 900, 999),
        // A range that extends past the end is clamped, as RFC 9110 requires.
        ("bytes=900-5000", 900, 999),
        ("bytes=-5000", 0, 999),
        ("bytes=999-18446744073709551615", 999, 999),
    ] {
        let (response, content) = push_and_get(&repository, 1, &[("range", range)]);
        let response = response.expect(206);
        let expected = format!("bytes {first}-{last}/{LENGTH}");
        assert_eq!(response.header("content-range"), expected, "{range}");
        assert_eq!(
            response.header("content-length"),
            (last - first + 1).to_string()
        );
        assert_eq!(response.body, content[first..=last], "{range}");
        let digest = fixture::digest(&content);
        assert_eq!(response.header("docker-content-digest"), digest.as_str());
        assert_eq!(response.header("etag"), format!("\"{digest}\""));
    }
}

#[test]
fn unknown_range_unit_is_ignored() {
    let (repository, _registry) = shared::repository("ranges/unit");
    let (response, content) = push_and_get(&repository, 2, &[("range", "lines=1-2")]);
    assert_eq!(response.expect(200).body, content);
}

#[test]
fn if_range_requires_a_strong_match() {
    let (repository, _registry) = shared::repository("ranges/if-range");
    let digest = fixture::digest(&fixture::random(3, LENGTH));
    let range = ("range", "bytes=10-19");
    for (known, status) in [
        (format!("\"{digest}\""), 206),
        ("\"sha256:other\"".to_owned(), 200),
        // A weak ETag does not guarantee identical bytes.
        (format!("W/\"{digest}\""), 200),
        ("Wed, 21 Oct 2015 07:28:00 GMT".to_owned(), 200),
    ] {
        let (response, content) = push_and_get(&repository, 3, &[range, ("if-range", &known)]);
        let response = response.expect(status);
        if status == 206 {
            assert_eq!(response.body, content[10..20], "{known}");
        } else {
            assert_eq!(response.body, content, "{known}");
            assert!(!response.has("content-range"), "{response}");
        }
    }
}

#[test]
fn if_none_match_takes_precedence_over_range() {
    let (repository, _registry) = shared::repository("ranges/if-none-match");
    let digest = fixture::digest(&fixture::random(4, LENGTH));
    let known = format!("\"{digest}\"");
    let headers = [("range", "bytes=10-19"), ("if-none-match", known.as_str())];
    push_and_get(&repository, 4, &headers).0.expect(304);
}

#[test]
fn range_of_an_empty_blob_is_unsatisfiable() {
    let (repository, _registry) = shared::repository("ranges/empty");
    let digest = repository.push_blob(b"");
    let request = repository.request("GET", &format!("blobs/{digest}"));
    let response = request.header("range", "bytes=0-0").send();
    assert_eq!(
        response.clone().expect(416).header("content-range"),
        "bytes */0"
    );
    response.expect_any_error(416);
}

#[test]
fn part_of_a_large_blob_is_served_from_the_middle() {
    let (repository, _registry) = shared::repository("ranges/large");
    let content = fixture::random(5, 5 << 20);
    let digest = repository.push_blob(&content);
    let request = repository.request("GET", &format!("blobs/{digest}"));
    let (first, last) = (1_000_003, 4_000_007);
    let range = format!("bytes={first}-{last}");
    let response = request.header("range", &range).send().expect(206);
    assert!(response.body == content[first..=last]);
}
