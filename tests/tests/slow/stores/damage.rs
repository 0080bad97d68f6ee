//! Objects that were deleted, truncated or extended outside the registry.

mod minio;

use roadstead_proto::Digest;
use roadstead_tests::fixture::random;
use roadstead_tests::raw::Raw;
use roadstead_tests::{BucketRoot, Registry};

use super::stage::{BucketRootExt, PART_BYTES};

const NAME: &str = "damage/app";

/// Returns the key of the only object with this size.
#[track_caller]
pub(super) fn key(bucket_root: &BucketRoot, size: usize) -> String {
    let objects = bucket_root.objects();
    let found: Vec<_> = objects
        .iter()
        .filter(|one| one.size == size as u64)
        .collect();
    let [object] = found.as_slice() else {
        panic!("{size} bytes are not there once: {objects:?}");
    };
    object.key.clone()
}

/// Asserts that full and ranged pulls fail before the first byte, with an error that explains why.
///
/// Uses raw requests, because the normal test client treats any 500 as a failure. Here it is
/// correct: the store has permanently lost the data.
#[track_caller]
fn assert_pull_fails(registry: &Registry, digest: &Digest) {
    for range in ["", "Range: bytes=0-99\r\n"] {
        let request =
            format!("GET /v2/{NAME}/blobs/{digest} HTTP/1.1\r\nHost: registry\r\n{range}\r\n");
        let (_, text) = Raw::round_trip(&registry.address(), request).expect_error(500);
        assert!(text.contains(digest.as_str()), "{text}");
        assert!(text.contains("missing or damaged"), "{text}");
    }
    // The damage is logged for the operator.
    registry.wait_for_log(&["damaged", digest.as_str()]);
    registry.assert_serving();
}

fn damaged(size: usize, damage: impl FnOnce(&BucketRoot, &str)) {
    let bucket_root = BucketRoot::fresh();
    let registry = Registry::start(bucket_root.setup());
    let repository = registry.repository(NAME);
    let content = random(size as u64, size);
    let digest = repository.push_blob(&content);
    damage(&bucket_root, &key(&bucket_root, size));
    assert_pull_fails(&registry, &digest);
}

#[test]
fn object_that_was_removed() {
    for size in [1000, 2 * PART_BYTES + 1] {
        damaged(size, |bucket_root, key| bucket_root.bucket.delete(key));
    }
}

#[test]
fn object_that_was_truncated() {
    for size in [1000, 2 * PART_BYTES + 1] {
        damaged(size, |bucket_root, key| {
            let content = bucket_root.bucket.get(key);
            bucket_root.bucket.put(key, &content[..size / 2]);
        });
    }
}

#[test]
fn object_that_has_become_longer() {
    damaged(1000, |bucket_root, key| {
        let mut content = bucket_root.bucket.get(key);
        content.push(b'x');
        bucket_root.bucket.put(key, &content);
    });
}
