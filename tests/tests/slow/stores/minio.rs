//! Addressing styles and proxies, and the rules of Ceph RGW and Cloudflare R2 modelled by the fault
//! proxy. These tests need a server that accepts any region and supports virtual hosts.

use std::collections::BTreeMap;

use roadstead_storage::contract::large;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::proxy::{Fault, Kind, RecordedRequest};
use roadstead_tests::raw::Raw;
use roadstead_tests::{BucketRoot, Proxy, Registry, wait};

use super::contract::{DIFFERENCES, open};
use super::stage::{BucketRootExt, PART_BYTES};

/// Starts a proxy that rejects a completion unless `accepts` allows it, given the sizes of the
/// uploaded parts.
fn enforcing(bucket_root: &BucketRoot, accepts: fn(&RecordedRequest, Vec<u64>) -> bool) -> Proxy {
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let mut uploads = BTreeMap::<String, BTreeMap<u32, u64>>::new();
    proxy.inject(move |seen| {
        let value = |name| {
            seen.query
                .split('&')
                .find_map(|pair| pair.strip_prefix(name))
        };
        let parts = uploads.entry(value("uploadId=")?.to_owned()).or_default();
        if let Some(number) = value("partNumber=") {
            parts.insert(number.parse().ok()?, seen.length.unwrap_or(0));
        }
        let sizes = parts.values().copied().collect();
        (seen.kind == Kind::Complete && !accepts(seen, sizes)).then_some(Fault::InvalidPart)
    });
    proxy
}

/// The proxy does not read bodies. The envelope takes 99 bytes and each part 84 to 97, which
/// determines the count for up to six parts.
fn names_all_parts(seen: &RecordedRequest, parts: Vec<u64>) -> bool {
    seen.length
        .is_some_and(|length| (length - 99) / 84 == parts.len() as u64)
}

#[test]
fn ceph_is_never_asked_to_complete_a_subset_of_parts() {
    let mut bucket_root = BucketRoot::fresh();
    let proxy = enforcing(&bucket_root, names_all_parts);
    bucket_root.bucket = bucket_root.bucket.via(&proxy.address());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = open(bucket_root).await;
        large::parts_are_taken_over(&*store, &DIFFERENCES).await;
        large::parts_after_the_checkpoint_are_dropped(&*store, &DIFFERENCES).await;
    });
    assert_eq!(
        proxy.count(|seen| seen.fault.is_some()),
        1,
        "only the probe"
    );
}

#[test]
fn ceph_accepts_a_chunk_that_is_sent_again() {
    let bucket_root = BucketRoot::fresh();
    let proxy = enforcing(&bucket_root, names_all_parts);
    let registry = Registry::start(bucket_root.setup_behind(&proxy));
    let (repository, content) = (registry.repository("app"), random(1, 3 * PART_BYTES));
    let (first, rest) = content.split_at(PART_BYTES + (2 << 20));
    let mut upload = repository.start_upload();
    upload.patch(first).expect(202);
    proxy.clear_requests();
    let mut raw = Raw::connect(&registry.address());
    let path = upload.path();
    raw.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999\r\n\r\n"
    ));
    raw.send(vec![0xff; PART_BYTES]);
    wait::until("an unwanted part is stored", wait::LONG, || {
        (proxy.count(|seen| seen.kind == Kind::UploadPart) > 0).then_some(())
    });
    raw.close();
    upload.patch(rest).expect(202);
    let digest = digest(&content);
    upload.put(digest.as_str(), b"").expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn r2_gets_parts_of_equal_size() {
    let mut bucket_root = BucketRoot::fresh();
    bucket_root.bucket.region = "auto".to_owned();
    let proxy = enforcing(&bucket_root, |_, mut sizes| {
        let last = sizes.pop();
        sizes
            .iter()
            .all(|size| *size == sizes[0] && Some(*size) >= last)
    });
    let registry = Registry::start(bucket_root.setup_behind(&proxy));
    let (repository, content) = (registry.repository("app"), random(1, 40 << 20));
    let mut upload = repository.start_upload();
    for chunk in content.chunks((13 << 20) + 1) {
        upload.patch(chunk).expect(202);
    }
    let digest = digest(&content);
    upload.put(digest.as_str(), b"").expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

/// Every host is reached through `HTTP_PROXY`, so no name is resolved. MinIO treats subdomains of
/// `buckets.localhost` as buckets.
#[test]
fn addressing_style_is_detected_through_a_proxy() {
    for (endpoint, public, expected) in [
        ("plain.localhost", "", "plain.localhost/registry/tests/"),
        (
            "plain.localhost",
            "cdn.localhost",
            "cdn.localhost/registry/tests/",
        ),
        ("buckets.localhost", "", "registry.buckets.localhost/tests/"),
        (
            "buckets.localhost",
            "buckets.localhost:81",
            "registry.buckets.localhost:81/tests/",
        ),
        (
            "buckets.localhost",
            "registry.buckets.localhost:81",
            "registry.buckets.localhost:81/tests/",
        ),
        // An IP address as the endpoint implies path style.
        ("", "cdn.localhost", "cdn.localhost/registry/tests/"),
    ] {
        let mut bucket_root = BucketRoot::fresh();
        let proxy = Proxy::in_front_of(bucket_root.bucket.address());
        if !endpoint.is_empty() {
            bucket_root.bucket = bucket_root.bucket.via(endpoint);
        }
        let mut setup = bucket_root
            .redirecting()
            .variable("REGISTRY_STORAGE_S3_FORCEPATHSTYLE", "false")
            .variable("REGISTRY_STORAGE_S3_SECURE", "false")
            .variable("REGISTRY_STORAGE_S3_REDIRECTENDPOINT", public);
        for (name, value) in [
            ("http_proxy", format!("http://{}", proxy.address())),
            ("no_proxy", String::new()),
        ] {
            setup = setup
                .variable(name, &value)
                .variable(&name.to_uppercase(), &value);
        }
        let registry = Registry::start(setup);
        let repository = registry.repository("app");
        let response = repository
            .get_blob(&repository.push_blob(b"layer"))
            .expect(307);
        let location = response.header("location");
        assert!(
            location.starts_with(&format!("http://{expected}")),
            "{location}"
        );
        let through = reqwest::Proxy::all(format!("http://{}", proxy.address())).unwrap();
        let client = reqwest::blocking::Client::builder()
            .proxy(through)
            .build()
            .unwrap();
        assert_eq!(
            client.get(location).send().unwrap().text().unwrap(),
            "layer"
        );
    }
}
