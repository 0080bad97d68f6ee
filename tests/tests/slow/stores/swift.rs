//! Keystone, and the large objects that Distribution leaves in Swift.

use std::env;

use futures::TryStreamExt;
use roadstead_storage::ObjectInfo;
use roadstead_tests::{BucketRoot, Registry};
use serde_json::{Value, json};

use super::mock::Mock;
use super::serving::fails_to_start;
use super::stage::BucketRootExt;

fn token() -> String {
    env::var("ROADSTEAD_STORE_TOKEN").expect("set by tests/stores/run")
}

#[test]
fn keystone_selects_the_endpoint_and_replaces_a_rejected_token() {
    let bucket_root = BucketRoot::fresh();
    let account = |name| format!("{}/v1/AUTH_{name}", bucket_root.bucket.endpoint);
    let catalog = json!([{ "type": "object-store", "endpoints": [
        { "interface": "internal", "region": "west", "url": account("wrong") },
        { "interface": "public", "region": "east", "url": account("wrong") },
        { "interface": "internal", "region": "east", "url": account("test") },
    ]}]);
    let keystone = Mock::start(move |number, _| {
        let token = if number == 0 {
            "AUTH_tkrevoked".to_owned()
        } else {
            token()
        };
        let body = json!({ "token": { "expires_at": "2099-01-01T00:00:00Z", "catalog": catalog } });
        (format!("201 Created\r\nX-Subject-Token: {token}"), body)
    });
    let setup = |region| {
        let lines = [region, "endpointtype: internal", "tenant: p", "domain: d"];
        bucket_root.setup_via(&bucket_root.bucket, &lines).variable(
            "REGISTRY_STORAGE_SWIFT_AUTHURL",
            &format!("{}/v3", keystone.url),
        )
    };
    Registry::start(setup("region: east")).assert_serving();
    let requests = keystone.requests();
    assert_eq!(requests.len(), 2);
    assert!(requests[0].starts_with("POST /v3/auth/tokens "));
    let body: Value = requests[0].lines().last().unwrap().parse().unwrap();
    assert_eq!(
        body["auth"]["scope"]["project"],
        json!({ "name": "p", "domain": { "name": "d" } })
    );
    assert_eq!(
        body["auth"]["identity"]["password"]["user"]["password"],
        bucket_root.bucket.secret_key
    );
    fails_to_start(setup("region: north"), &["storage.swift.region"]);
}

#[test]
fn dynamic_large_object_is_listed_read_and_deleted_with_its_segments() {
    let bucket_root = BucketRoot::fresh();
    let (bucket, key) = (
        &bucket_root.bucket,
        "docker/registry/v2/blobs/sha256/ab/abcd/data",
    );
    let segments = bucket_root.root.replace("/files", "/segments/abc/def");
    for name in ["/1", "/2"] {
        bucket.put(&format!("{segments}{name}"), name.as_bytes());
    }
    let client = reqwest::blocking::Client::builder()
        .no_proxy()
        .build()
        .unwrap();
    let (endpoint, container, root) = (&bucket.endpoint, &bucket.name, &bucket_root.root);
    let manifest = client
        .put(format!("{endpoint}/v1/AUTH_test/{container}/{root}/{key}"))
        .header("x-auth-token", token())
        .header("x-object-manifest", format!("{container}/{segments}"))
        .header("content-length", "0");
    assert_eq!(manifest.send().unwrap().status(), 201);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = super::contract::open(bucket_root.clone()).await;
        let listed: Vec<ObjectInfo> = store.list("docker/").try_collect().await.unwrap();
        assert_eq!((listed[0].key.as_str(), listed[0].size), (key, 4));
        let keys = [key.parse().unwrap()];
        let reader = store.read(&keys[0], None).await.unwrap();
        assert_eq!(reader.collect(4).await.unwrap(), "/1/2");
        store.delete(&keys).await.remove(0).unwrap();
    });
    assert_eq!(
        bucket.objects(bucket_root.root.trim_end_matches("files")),
        []
    );
}
