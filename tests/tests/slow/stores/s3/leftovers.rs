//! Unfinished multipart uploads that the store lists under a blob's key.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::random;
use roadstead_tests::{BucketRoot, Registry};

use crate::stores::damage::key;
use crate::stores::stage::{BucketRootExt, PART_BYTES};

/// Some stores keep listing a completed upload, and aborting it would destroy the blob's data.
#[test]
fn upload_that_may_back_a_blob_is_aborted_only_with_the_blob() {
    let bucket_root = BucketRoot::fresh();
    let mut registry = Registry::prepare(bucket_root.setup());
    registry.variable("REGISTRY_GC_READINGDELAY", "0s");
    registry.run();
    let repository = registry.repository("leftovers/app");
    let content = random(1, 2 * PART_BYTES + 1);
    let digest = repository.push_blob(&content);
    let key = key(&bucket_root, content.len());
    bucket_root.bucket.begin_upload(&key);
    let with_parts = bucket_root.bucket.begin_upload(&key);
    let part = [("partNumber", "1"), ("uploadId", &with_parts)];
    bucket_root
        .bucket
        .request("PUT", &key, &part, b"a part")
        .expect(200);
    let uploads = || bucket_root.bucket.uploads(&bucket_root.prefix());
    assert_eq!(uploads(), [key.as_str(), &key]);

    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    assert_eq!(uploads(), [key.as_str()], "the one without parts has gone");
    let parts = bucket_root
        .bucket
        .request("GET", &key, &[("uploadId", &with_parts)], b"");
    parts.expect(200);
    assert!(repository.get_blob(&digest).expect(200).body == content);

    repository.delete_blob(&digest).expect(202);
    bucket_root.wait_for_exactly(&[]);
}

#[test]
fn sweep_aborts_abandoned_uploads_under_its_own_root_only() {
    let (bucket_root, other) = (BucketRoot::fresh(), BucketRoot::fresh());
    let registry = Registry::start(bucket_root.setup());
    for bucket_root in [&bucket_root, &other] {
        let key = format!(
            "{}3f/3fa9c1d2-0000-4000-8000-00000000009b",
            bucket_root.prefix()
        );
        bucket_root.bucket.begin_upload(&key);
    }
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    assert_eq!(
        (
            bucket_root.count_objects().partial,
            other.count_objects().partial
        ),
        (0, 1)
    );
}
