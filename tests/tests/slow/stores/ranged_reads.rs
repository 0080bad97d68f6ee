//! Downloads from the store in parallel ranges, and ranges that the node serves itself.

use std::ops::Range;
use std::time::Duration;

use roadstead_proto::Digest;
use roadstead_tests::fixture::random;
use roadstead_tests::proxy::{Fault, RecordedRequest};
use roadstead_tests::raw::Raw;
use roadstead_tests::{BucketRoot, Proxy, Registry, Response, Setup, wait};

use super::stage::{BucketRootExt, UNCACHED};

pub(super) const MIB: usize = 1 << 20;

pub(super) fn is_blob_read(seen: &RecordedRequest) -> bool {
    // The JSON API of GCS uses a GET where other stores use a HEAD.
    let is_metadata = seen.path.starts_with("/storage/v1/") && !seen.query.contains("alt=media");
    seen.method == "GET" && seen.path.contains("objects") && !is_metadata
}

fn range_of(seen: &RecordedRequest) -> Option<Range<usize>> {
    let (first, last) = seen
        .range
        .as_deref()?
        .strip_prefix("bytes=")?
        .split_once('-')?;
    Some(first.parse().ok()?..last.parse::<usize>().ok()? + 1)
}

/// A registry whose requests to the store are recorded.
pub(super) struct Observed {
    pub(super) registry: Registry,
    pub(super) proxy: Proxy,
    pub(super) bucket_root: BucketRoot,
}

impl Observed {
    pub(super) fn start(adjust: impl FnOnce(Setup) -> Setup) -> Self {
        let bucket_root = BucketRoot::fresh();
        let proxy = Proxy::in_front_of(bucket_root.bucket.address());
        Self {
            registry: Registry::start(adjust(bucket_root.setup_behind(&proxy).with_debug())),
            proxy,
            bucket_root,
        }
    }

    pub(super) fn push(&self, seed: u64, size: usize) -> (Digest, Vec<u8>) {
        let content = random(seed, size);
        let digest = self.registry.repository("app").push_blob(&content);
        self.proxy.clear_requests();
        (digest, content)
    }

    /// Pulls a blob, checks its content, and returns the number of bytes requested from the store.
    #[track_caller]
    pub(super) fn pull(&self, (digest, content): &(Digest, Vec<u8>)) -> usize {
        self.proxy.clear_requests();
        let response = self.registry.repository("app").get_blob(digest).expect(200);
        assert!(response.body == *content, "wrong content");
        self.requested(content.len())
    }

    /// Returns the number of bytes requested from an object of `size` bytes.
    pub(super) fn requested(&self, size: usize) -> usize {
        let reads = self.proxy.requests().into_iter().filter(is_blob_read);
        reads
            .map(|seen| range_of(&seen).map_or(size, |range| range.len()))
            .sum()
    }

    /// Requests a blob from `start` on, as containerd does, and reads only the response head.
    pub(super) fn open_at(&self, digest: &Digest, start: usize) -> Raw {
        let mut raw = Raw::connect(&self.registry.address());
        raw.send(format!(
            "GET /v2/app/blobs/{digest} HTTP/1.1\r\nHost: registry\r\nRange: bytes={start}-\r\n\r\n"
        ));
        let head = raw.head().expect("a response").expect("a head");
        assert_eq!(head.status, 206);
        raw
    }
}

/// Requests ranges, and checks that the response consists of exactly those.
#[track_caller]
pub(super) fn check_ranges(
    registry: &Registry,
    (digest, content): &(Digest, Vec<u8>),
    starts: &[usize],
) {
    let ranges = Vec::from_iter(starts.iter().map(|start| format!("{start}-{}", start + 9)));
    let request = registry
        .repository("app")
        .request("GET", &format!("blobs/{digest}"));
    let response: Response = request
        .header("range", &format!("bytes={}", ranges.join(",")))
        .send()
        .expect(206);
    let (_, boundary) = response
        .header("content-type")
        .split_once("boundary=")
        .expect("a boundary");
    let mut expected = Vec::new();
    for (start, range) in starts.iter().zip(&ranges) {
        let head = format!(
            "--{boundary}\r\nContent-Range: bytes {range}/{}\r\nContent-Type: application/octet-stream\r\n\r\n",
            content.len()
        );
        expected.extend([head.as_bytes(), &content[*start..start + 10], b"\r\n"].concat());
    }
    expected.extend(format!("--{boundary}--\r\n").bytes());
    assert!(response.body == expected, "wrong parts");
}

#[test]
fn large_blob_is_read_once_in_concurrent_ranges() {
    let observed = Observed::start(|setup| setup.with("storage", UNCACHED));
    let blob = observed.push(1, 48 * MIB + 7);
    assert_eq!(observed.pull(&blob), blob.1.len());

    // The store is slow, and then stops responding. A sequential reader would have one request open.
    observed.proxy.inject(|seen| {
        let is_early = range_of(seen).filter(|_| is_blob_read(seen))?.start < 14 * MIB;
        let slow = Fault::Stall(Duration::from_millis(500));
        Some(if is_early { slow } else { Fault::Hang })
    });
    observed.proxy.clear_requests();
    let mut raw = observed.open_at(&blob.0, 0);
    assert!(raw.read(14 * MIB).unwrap() == blob.1[..14 * MIB]);
    wait::until("six ranges are requested together", wait::LONG, || {
        (observed.proxy.count(|seen| seen.fault == Some(Fault::Hang)) >= 6).then_some(())
    });
}

#[test]
fn failed_ranges_are_resumed() {
    let observed = Observed::start(|setup| setup.with("storage", UNCACHED));
    let blob = observed.push(2, 30 * MIB);
    let mut faults = [Fault::ResponseTruncated, Fault::Reset, Fault::Error]
        .repeat(2)
        .into_iter();
    let mut count = 0;
    observed.proxy.inject(move |seen| {
        count += usize::from(is_blob_read(seen));
        (is_blob_read(seen) && count % 2 == 0)
            .then(|| faults.next())
            .flatten()
    });
    observed.pull(&blob);
    assert!(observed.proxy.count(|seen| seen.fault.is_some()) >= 3);
}

#[test]
fn abandoned_open_ended_range_is_not_read_to_its_end() {
    let observed = Observed::start(|setup| setup.with("storage", UNCACHED));
    let (digest, content) = observed.push(3, 64 * MIB);
    let mut raw = observed.open_at(&digest, MIB);
    assert!(raw.read(8 * MIB).unwrap() == content[MIB..9 * MIB]);
    raw.close();
    observed.registry.settled_metrics();
    // The sockets between the node and the client hold several megabytes too.
    let requested = observed.requested(content.len());
    assert!(requested <= 28 * MIB, "{requested}");
}

#[test]
fn several_ranges_are_served_by_the_node_despite_redirects() {
    let registry = Registry::start(BucketRoot::fresh().redirecting());
    let (repository, content) = (registry.repository("app"), random(4, MIB));
    let blob = (repository.push_blob(&content), content);
    check_ranges(&registry, &blob, &[100, 0]);
    check_ranges(
        &registry,
        &blob,
        &Vec::from_iter((0..200).map(|n| n * 1000)),
    );
    let get = |range| {
        let request = repository.request("GET", &format!("blobs/{}", blob.0));
        request.header("range", range).send()
    };
    assert_eq!(get("bytes=0-9,9999999-").expect(206).body, blob.1[..10]);
    get("bytes=0-9").expect(307);
    assert!(!registry.directory().join("metadata/blobcache").exists());
}
