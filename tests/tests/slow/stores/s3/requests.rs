//! Counts the store requests that a push, a pull and garbage collection need, using a proxy between
//! the registry and the store.

use std::collections::BTreeMap;

use roadstead_tests::fixture::{digest, random};
use roadstead_tests::proxy::{Kind, RecordedRequest};
use roadstead_tests::{BucketRoot, Proxy, Registry, Repository};

use crate::stores::stage::{BucketRootExt, PART_BYTES};

/// A registry with a counting proxy in front of its store.
struct Counted {
    // The registry is dropped first, so that its store is reachable until it exits.
    registry: Registry,
    proxy: Proxy,
}

impl Counted {
    fn start() -> Self {
        let bucket_root = BucketRoot::fresh();
        let proxy = Proxy::in_front_of(bucket_root.bucket.address());
        let registry = Registry::start(bucket_root.setup_behind(&proxy));
        // Warm up, so that one-time requests are not counted.
        let repository = registry.repository("requests/app");
        repository.push_blob(b"the first");
        Self { registry, proxy }
    }

    fn repository(&self) -> Repository {
        self.registry.repository("requests/app")
    }

    /// Returns the blob requests made during `action`. Excludes deletes, which the client does not
    /// wait for, and the node's background checks of the marker and the store's health.
    fn requests(&self, action: impl FnOnce(&Repository)) -> Vec<RecordedRequest> {
        self.proxy.clear_requests();
        action(&self.repository());
        let seen = self.proxy.requests();
        let is_about_blobs = |one: &RecordedRequest| {
            let is_delete = matches!(one.kind, Kind::Delete | Kind::DeleteMany | Kind::Abort);
            one.path.contains("/objects/") && !is_delete
        };
        seen.into_iter().filter(is_about_blobs).collect()
    }
}

fn shown(seen: &[RecordedRequest]) -> String {
    seen.iter().map(|one| format!("\n  {one}")).collect()
}

fn kinds(seen: &[RecordedRequest]) -> BTreeMap<Kind, usize> {
    let mut kinds = BTreeMap::new();
    for one in seen {
        *kinds.entry(one.kind).or_default() += 1;
    }
    kinds
}

/// Pushes with a `POST` and a `PUT` that has the entire content.
fn push_in_one(repository: &Repository, content: &[u8]) {
    repository.push_blob(content);
}

/// Pushes with a `POST`, a `PATCH` that has the entire content, and a `PUT`.
fn push_in_two(repository: &Repository, content: &[u8]) {
    let mut upload = repository.start_upload();
    upload.patch(content).expect(202);
    upload.put(digest(content).as_str(), b"").expect(201);
}

#[test]
fn push_of_less_than_a_part_is_one_request() {
    let counted = Counted::start();
    for (seed, size) in [(1, 1), (2, 1024), (3, 1 << 20), (4, PART_BYTES - 1)] {
        for (number, push) in [push_in_one, push_in_two].into_iter().enumerate() {
            let content = random(seed * 10 + number as u64, size);
            let seen = counted.requests(|repository| push(repository, &content));
            let shown = shown(&seen);
            assert_eq!(
                kinds(&seen),
                [(Kind::Put, 1)].into(),
                "{size} bytes:{shown}"
            );
            assert_eq!(seen[0].length, Some(size as u64));
        }
    }
}

#[test]
fn multipart_push_needs_at_most_three_extra_requests() {
    let counted = Counted::start();
    for (seed, size) in [(1, PART_BYTES + 1), (2, 32 << 20), (3, (64 << 20) + 1)] {
        for (number, push) in [push_in_one, push_in_two].into_iter().enumerate() {
            let content = random(seed * 100 + number as u64, size);
            let seen = counted.requests(|repository| push(repository, &content));
            let shown = shown(&seen);
            let parts = size.div_ceil(PART_BYTES);
            assert!(
                seen.len() <= parts + 3,
                "{size} bytes in {parts} parts:{shown}"
            );
            // There are no server-side copies.
            let copies = [Kind::Copy, Kind::CopyPart].map(|kind| kinds(&seen).get(&kind).copied());
            assert_eq!(copies, [None, None], "{shown}");
            let sent: u64 = seen.iter().filter_map(|one| one.length).sum();
            let extra = sent.saturating_sub(size as u64);
            // The overhead is the data after the last full part, which a checkpoint sends twice,
            // plus the part list.
            let extra_max = PART_BYTES as u64 + (64 << 10);
            assert!(extra < extra_max, "{sent} bytes for {size}:{shown}");
        }
    }
}

#[test]
fn pull_of_a_few_megabytes_is_one_request() {
    let counted = Counted::start();
    let content = random(7, PART_BYTES + 1);
    let digest = counted.repository().push_blob(&content);
    let seen = counted.requests(|repository| {
        let response = repository.get_blob(&digest).expect(200);
        assert!(response.body == content, "other bytes came back");
    });
    assert_eq!(kinds(&seen), [(Kind::Get, 1)].into(), "{}", shown(&seen));
    let seen = counted.requests(|repository| {
        let response = repository.request("GET", &format!("blobs/{digest}"));
        let response = response.header("range", "bytes=5-1004").send().expect(206);
        assert_eq!(response.body, content[5..1005]);
    });
    assert!(seen.is_empty(), "the blob is cached:{}", shown(&seen));
    let seen = counted.requests(|repository| {
        let response = repository.head_blob(&digest).expect(200);
        assert_eq!(response.header("content-length"), content.len().to_string());
    });
    assert!(seen.len() <= 1, "{}", shown(&seen));
}

#[test]
fn collecting_blobs_takes_one_listing_for_each_batch() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let mut registry = Registry::prepare(bucket_root.setup_behind(&proxy));
    registry.variable("REGISTRY_GC_READINGDELAY", "0s");
    registry.variable("REGISTRY_GC_RATE", "100000");
    registry.run();
    let repository = registry.repository("requests/app");
    let digests = Vec::from_iter((0..200).map(|seed| repository.push_blob(&random(seed, 100))));
    let stored = bucket_root.digests();
    proxy.clear_requests();
    for digest in &digests {
        repository.delete_blob(digest).expect(202);
    }
    bucket_root.wait_for_exactly(&[]);

    let seen = proxy.requests();
    for (key, _) in stored {
        let id = key.rsplit('/').next().expect("a name");
        let is_listed = seen.iter().any(|one| one.query.contains(id));
        assert!(!is_listed, "{key} has its own listing:{}", shown(&seen));
    }
    let count = |kind| kinds(&seen).get(&kind).copied().unwrap_or_default();
    let batches = count(Kind::DeleteMany) + count(Kind::Delete);
    // The divergence check lists objects and uploads. The last delete may not be recorded yet.
    let allowed = batches + count(Kind::List) + 1;
    assert!(count(Kind::ListUploads) <= allowed, "{}", shown(&seen));
}
