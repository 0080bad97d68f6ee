//! How the uploads of a node share its memory.

use std::thread;

use roadstead_proto::Digest;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::raw::Raw;
use roadstead_tests::{BucketRoot, Proxy, Registry, wait};

use super::ranged_reads::MIB;
use super::stage::BucketRootExt;

/// Sends the head of a request that uploads a whole blob.
fn begin(address: &str, digest: &Digest, size: usize) -> Raw {
    let mut raw = Raw::connect(address);
    raw.set_read_timeout(wait::LONG * 5);
    raw.send(format!(
        "POST /v2/busy/blobs/uploads/?digest={digest} HTTP/1.1\r\nHost: registry\r\n\
         Content-Length: {size}\r\n\r\n"
    ));
    raw
}

/// Tests `UPLOAD_WAIT_INTERVAL`. The stalled clients send more than the node can buffer.
#[test]
fn stalled_uploads_give_their_memory_to_other_pushes() {
    const STALLED: u64 = 8;
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let bucket = bucket_root.bucket.via(&proxy.address());
    let registry = Registry::start(bucket_root.setup_via(&bucket, &["buffermemory: 24MiB"]));
    let stalled = Vec::from_iter((0..STALLED).map(|seed| {
        let content = random(seed, 7 * MIB);
        let mut raw = begin(&registry.address(), &digest(&content), content.len());
        raw.send(&content[..4 * MIB]);
        (raw, content)
    }));
    // The share of slow uploads has space for one of them.
    wait::until("the other uploads are spilled", wait::LONG, || {
        let spills = proxy.count(|seen| seen.to_string().contains(".tail-"));
        (spills as u64 >= STALLED - 1).then_some(())
    });
    let other = registry.repository("other");
    let mut digests = Vec::from([MIB, 21 * MIB].map(|size| other.push_blob(&random(99, size))));
    for (mut raw, content) in stalled {
        raw.send(&content[4 * MIB..]);
        assert_eq!(raw.response().status, 201);
        digests.push(digest(&content));
    }
    bucket_root.wait_for_exactly(&digests);
}

/// The sizing guide promises this. An idle release build needs 64 MiB, and a test build more.
#[test]
fn two_hundred_concurrent_uploads_fit_in_512_mib() {
    let registry = Registry::start(BucketRoot::fresh().setup());
    let (address, content) = (registry.address(), random(1, 4 * MIB));
    let (digest, idle) = (digest(&content), registry.resident_kib());
    let uploads = Vec::from_iter((0..200).map(|_| begin(&address, &digest, content.len())));
    thread::scope(|scope| {
        for mut raw in uploads {
            let content = content.as_slice();
            scope.spawn(move || {
                raw.send(content);
                assert_eq!(raw.response().status, 201);
            });
        }
    });
    let added = registry.peak_resident_kib() - idle;
    assert!(added <= (512 - 64) << 10, "the uploads took {added} KiB");
}
