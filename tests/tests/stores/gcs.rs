//! Credentials and limits of Google Cloud Storage.

use std::fs;

use bytes::Bytes;
use roadstead_tests::{Place, Registry};

use super::mock::Mock;
use super::serving::fails_to_start;
use super::stage::{PART_BYTES, Stage};

#[test]
fn key_is_read_inline_from_the_environment_and_from_a_windows_file() {
    let mut bucket = Place::fresh().bucket;
    let path = std::mem::take(&mut bucket.secret_key);
    let key = fs::read_to_string(&path).unwrap();
    let inline = format!("credentials: {}", key.replace('\n', ""));
    Registry::start(Place::fresh().setup_by(&bucket, &[&inline])).serves();
    let setup = Place::fresh().setup_by(&bucket, &[]);
    Registry::start(setup.variable("GOOGLE_APPLICATION_CREDENTIALS", &path)).serves();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("\u{feff}{}", key.replace('\n', "\r\n"))).unwrap();
    bucket.secret_key = file.path().display().to_string();
    Registry::start(Place::fresh().setup_by(&bucket, &[])).serves();
}

#[test]
fn metadata_server_tokens_are_used_and_renewed() {
    let (place, metadata, service) = (Place::fresh(), Mock::oauth(), Mock::awaiting_renewal());
    let mut bucket = place.bucket.by(&service.address);
    bucket.secret_key.clear();
    let setup = place
        .setup_by(&bucket, &[])
        .variable("HOME", "{folder}")
        .variable("GCE_METADATA_HOST", &metadata.address)
        .variable("GCE_METADATA_IP", &metadata.address);
    fails_to_start(setup, &["status 403", "storage.gcs.keyfile"]);
    assert!(service.requests()[0].contains("Bearer token-0"));
}

#[tokio::test]
async fn more_than_32_parts_are_composed_in_order() {
    let store = super::contract::open(Place::fresh()).await;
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
