//! Chunked uploads with chunk sizes around the part size, where the node is restarted or killed
//! between any two requests.

use roadstead_tests::fixture::{self, digest, random};
use roadstead_tests::{BucketRoot, Registry, Upload};

use super::stage::{BucketRootExt, PART_BYTES, collect_quickly};

/// What happens to the node between two requests.
#[derive(Debug, Clone, Copy)]
enum Interruption {
    /// The node keeps running.
    Nothing,
    /// The node shuts down gracefully and releases its uploads.
    Restart,
    /// The node is killed without releasing its uploads, so they must be taken over as if it were
    /// still alive.
    Kill,
}

fn interrupt(registry: &mut Registry, interruption: Interruption) {
    match interruption {
        Interruption::Nothing => {}
        Interruption::Restart => registry.restart(),
        Interruption::Kill => {
            registry.kill();
            registry.run();
        }
    }
}

/// Pushes a blob in `count` chunks, reads it back, and checks that the store has no leftovers.
#[track_caller]
fn check_chunked_upload(size: usize, count: usize, interruption: Interruption) {
    let bucket_root = BucketRoot::fresh();
    let mut registry = Registry::prepare(bucket_root.setup());
    collect_quickly(&mut registry);
    registry.run();
    let repository = registry.repository("chunks/app");
    let content = random(size as u64, size * count);
    let mut upload: Upload = repository.start_upload();
    for (number, chunk) in content.chunks(size).enumerate() {
        interrupt(&mut registry, interruption);
        let start = number * size;
        if start > 1 {
            // An acknowledged offset survives any interruption.
            assert_eq!(upload.offset(), start);
        }
        let response = upload.chunk(start, chunk).expect(202);
        let range = format!("0-{}", start + chunk.len() - 1);
        assert_eq!(response.header("range"), range);
    }
    // The blob is collected two seconds after its commit unless a manifest references it. Hashing
    // can take that long, so build the manifest first.
    let config = b"{}";
    let described = fixture::descriptor(fixture::CONFIG, config);
    let layer = fixture::descriptor(fixture::LAYER, &content);
    let manifest = fixture::image(&described, &[layer]);
    let expected = digest(&content);
    interrupt(&mut registry, interruption);
    upload.put(expected.as_str(), b"").expect(201);
    repository.push_blob(config);
    repository.put_manifest("v1", &manifest).expect(201);
    interrupt(&mut registry, interruption);
    let response = repository.get_blob(&expected).expect(200);
    assert!(response.body == content, "other bytes came back");
    bucket_root.wait_for_exactly(&[expected, digest(b"{}")]);
}

#[track_caller]
fn check_with_every_interruption(size: usize, count: usize) {
    for interruption in [
        Interruption::Nothing,
        Interruption::Restart,
        Interruption::Kill,
    ] {
        check_chunked_upload(size, count, interruption);
    }
}

#[test]
fn chunks_of_one_byte() {
    check_with_every_interruption(1, 6);
}

#[test]
fn chunks_of_1_mib() {
    check_with_every_interruption(1 << 20, 12);
}

#[test]
fn chunks_of_a_byte_less_than_a_part() {
    check_with_every_interruption(PART_BYTES - 1, 4);
}

#[test]
fn chunks_of_a_byte_more_than_a_part() {
    check_with_every_interruption(PART_BYTES + 1, 4);
}

#[test]
fn chunks_of_100_mib() {
    check_with_every_interruption(100 << 20, 3);
}

/// The bytes of an interrupted body are kept exactly up to the acknowledged offset.
#[test]
fn interrupted_chunk_is_resumed() {
    let bucket_root = BucketRoot::fresh();
    let mut registry = Registry::start(bucket_root.setup());
    let repository = registry.repository("chunks/broken");
    let content = random(3, 3 * PART_BYTES);
    let mut upload = repository.start_upload();
    upload.chunk(0, &content[..PART_BYTES + 7]).expect(202);
    let mut raw = roadstead_tests::raw::Raw::connect(&registry.address());
    let rest = content.len() - PART_BYTES - 7;
    raw.send(format!(
        "PATCH {} HTTP/1.1\r\nHost: registry\r\nContent-Length: {rest}\r\n\r\n",
        upload.path()
    ));
    raw.send(&content[PART_BYTES + 7..2 * PART_BYTES + 9]);
    raw.close();
    let offset = upload.offset();
    assert!(
        (PART_BYTES + 7..=2 * PART_BYTES + 9).contains(&offset),
        "{offset}"
    );
    registry.kill();
    registry.run();
    assert_eq!(upload.offset(), offset);
    upload.chunk(offset, &content[offset..]).expect(202);
    let expected = digest(&content);
    upload.put(expected.as_str(), b"").expect(201);
    let response = repository.get_blob(&expected).expect(200);
    assert!(response.body == content, "other bytes came back");
}
