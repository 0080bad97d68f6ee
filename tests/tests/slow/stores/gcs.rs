//! Credentials and limits of Google Cloud Storage.

use std::fs;

use bytes::Bytes;
use roadstead_tests::{BucketRoot, Registry};

use super::mock::Mock;
use super::serving::fails_to_start;
use super::stage::{BucketRootExt, PART_BYTES};

#[test]
fn key_is_read_inline_from_the_environment_and_from_a_windows_file() {
    let mut bucket = BucketRoot::fresh().bucket;
    let path = std::mem::take(&mut bucket.secret_key);
    let key = fs::read_to_string(&path).unwrap();
    let inline = format!("credentials: {}", key.replace('\n', ""));
    Registry::start(BucketRoot::fresh().setup_via(&bucket, &[&inline])).assert_serving();
    let setup = BucketRoot::fresh().setup_via(&bucket, &[]);
    Registry::start(setup.variable("GOOGLE_APPLICATION_CREDENTIALS", &path)).assert_serving();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("\u{feff}{}", key.replace('\n', "\r\n"))).unwrap();
    bucket.secret_key = file.path().display().to_string();
    Registry::start(BucketRoot::fresh().setup_via(&bucket, &[])).assert_serving();
}

#[test]
fn metadata_server_tokens_are_used_and_renewed() {
    let (bucket_root, metadata, service) =
        (BucketRoot::fresh(), Mock::oauth(), Mock::awaiting_renewal());
    let mut bucket = bucket_root.bucket.via(&service.address);
    bucket.secret_key.clear();
    let setup = bucket_root
        .setup_via(&bucket, &[])
        .variable("HOME", "{folder}")
        .variable("GCE_METADATA_HOST", &metadata.address)
        .variable("GCE_METADATA_IP", &metadata.address);
    fails_to_start(setup, &["status 403", "storage.gcs.keyfile"]);
    assert!(service.requests()[0].contains("Bearer token-0"));
}

#[tokio::test]
async fn more_than_32_parts_are_composed_in_order() {
    let store = super::contract::open(BucketRoot::fresh()).await;
    let key = "large".parse().unwrap();
    let mut writer = store.create(&key).await.unwrap();
    for number in 0..34 {
        writer
            .write(Bytes::from(vec![number; PART_BYTES]))
            .await
            .unwrap();
    }
    writer.finish().await.unwrap();
    let content = store
        .read(&key, None)
        .await
        .unwrap()
        .collect(u64::MAX)
        .await
        .unwrap();
    assert!(content.chunks(PART_BYTES).map(|part| part[0]).eq(0..34));
    assert_eq!(futures::StreamExt::count(store.list("")).await, 1);
}
