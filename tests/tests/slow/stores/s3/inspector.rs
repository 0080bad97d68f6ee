//! Tests the harness's own S3 client, directly and through the proxy, so that other tests can rely
//! on what it reports.

use roadstead_tests::bucket::Object;
use roadstead_tests::fixture::random;
use roadstead_tests::proxy::{Fault, Kind};
use roadstead_tests::{Bucket, BucketRoot, Proxy};

fn sizes(bucket: &Bucket, prefix: &str) -> Vec<(String, u64)> {
    let objects = bucket.objects(prefix).into_iter();
    objects.map(|Object { key, size }| (key, size)).collect()
}

#[test]
fn objects_are_written_listed_and_deleted() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    for bucket in [
        bucket_root.bucket.clone(),
        bucket_root.bucket.via(&proxy.address()),
    ] {
        let key = format!("{}/a b+c", bucket_root.root);
        let content = random(1, 3 << 20);
        bucket.put(&key, &content);
        assert!(bucket.get(&key) == content, "other bytes came back");
        let prefix = format!("{}/", bucket_root.root);
        assert_eq!(sizes(&bucket, &prefix), [(key.clone(), 3 << 20)]);
        bucket.delete(&key);
        assert_eq!(sizes(&bucket, &prefix), []);
        bucket.request("GET", &key, &[], b"").expect(404);
    }
    let kinds: Vec<_> = proxy.requests().iter().map(|one| one.kind).collect();
    let expected = [
        Kind::Put,
        Kind::Get,
        Kind::List,
        Kind::Delete,
        Kind::List,
        Kind::Get,
    ];
    assert_eq!(kinds, expected);
}

#[test]
fn long_lists_are_read_to_their_end() {
    let bucket_root = BucketRoot::fresh();
    // More than one page of 1,000 objects.
    for number in 0..1005 {
        bucket_root
            .bucket
            .put(&format!("{}/{number}", bucket_root.root), b"x");
    }
    let prefix = format!("{}/", bucket_root.root);
    let objects = bucket_root.bucket.objects(&prefix);
    assert_eq!(objects.len(), 1005);
    for object in objects {
        bucket_root.bucket.delete(&object.key);
    }
}

#[test]
fn unfinished_uploads_are_listed() {
    let bucket_root = BucketRoot::fresh();
    let key = format!("{}/begun", bucket_root.root);
    let id = bucket_root.bucket.begin_upload(&key);
    assert_eq!(
        bucket_root.bucket.uploads(&bucket_root.root),
        std::slice::from_ref(&key)
    );
    let ended = bucket_root
        .bucket
        .request("DELETE", &key, &[("uploadId", &id)], b"");
    ended.expect(204);
    assert_eq!(bucket_root.bucket.uploads(&bucket_root.root), [""; 0]);
}

/// A fault injected after the store executed a request leaves that request's effect in the store.
#[test]
fn response_fault_does_not_undo_the_request() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let proxied = bucket_root.bucket.via(&proxy.address());
    let key = format!("{}/lost", bucket_root.root);
    proxy.inject(|_| Some(Fault::ResponseError));
    proxied.request("PUT", &key, &[], b"done").expect(500);
    assert_eq!(bucket_root.bucket.get(&key), b"done");
    proxy.inject(|_| Some(Fault::Error));
    proxied.request("PUT", &key, &[], b"not done").expect(500);
    assert_eq!(bucket_root.bucket.get(&key), b"done");
    bucket_root.bucket.delete(&key);
}
