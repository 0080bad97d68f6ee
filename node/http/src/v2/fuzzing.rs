//! Fuzz checks of request paths and `Range` headers.

use roadstead_fuzzing::{DIGEST, Parser, accepted, samples};

use super::ranges;
use crate::limits::RANGES_MAX;
use crate::request::routes::Endpoint;

roadstead_fuzzing::parsers! {
    fuzz_blob_ranges: BLOB_RANGES,
    fuzz_paths: PATHS,
}

const BLOB_RANGES: Parser = Parser {
    seeds: || samples(&["bytes=0-9,20-29", "bytes=-10", "bytes=90-"]),
    check: |input| {
        let text = String::from_utf8_lossy(input);
        for size in [0, 1, 100, u64::MAX] {
            let ranges = accepted(ranges::parse(&text, size)).unwrap_or_default();
            assert!(ranges.len() <= RANGES_MAX);
            assert!(ranges.iter().all(|it| it.start < it.end && it.end <= size));
            assert!(ranges.iter().map(|it| it.end - it.start).sum::<u64>() <= size);
        }
        ranges::parse(&text, 100).is_ok()
    },
};

/// A resource has one path, so that a request cannot evade the path rules of a proxy.
const PATHS: Parser = Parser {
    seeds: || {
        samples(&[
            &format!("/v2/a/b/blobs/{DIGEST}"),
            &format!("/v2/a/referrers/{DIGEST}"),
            "/v2/a/blobs/manifests/v1",
            "/v2/a/blobs/uploads/",
            "/v2/a/blobs/uploads/0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11",
            "/v2/a/tags/list",
            "/v2/_catalog",
            "/api/v1/a",
            "/ui/a",
        ])
    },
    check: |input| {
        let path = String::from_utf8_lossy(input);
        let canonical = match accepted(Endpoint::parse(&path, "/")) {
            Some(Endpoint::Blob(name, digest)) => format!("/v2/{name}/blobs/{digest}"),
            Some(Endpoint::Manifest(name, reference)) => {
                format!("/v2/{name}/manifests/{reference}")
            }
            Some(Endpoint::Referrers(name, digest)) => format!("/v2/{name}/referrers/{digest}"),
            Some(Endpoint::Tags(name)) => format!("/v2/{name}/tags/list"),
            Some(Endpoint::Uploads(name)) => format!("/v2/{name}/blobs/uploads"),
            other => return other.is_some(),
        };
        assert_eq!(path.trim_end_matches('/'), canonical);
        true
    },
};
