//! A bucket with default encryption, in which SeaweedFS 4.18 makes bad copies of parts.

use roadstead_tests::fixture::{digest, random};
use roadstead_tests::{BucketRoot, Registry};

use super::stage::{BucketRootExt, PART_BYTES};

const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule>\
    <ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

#[test]
fn a_resumed_upload_reads_back_or_can_be_repeated() {
    let mut root = BucketRoot::fresh();
    root.bucket.name = format!("encrypted-{}", std::process::id());
    root.bucket.access_key = "admin".to_owned();
    root.bucket.request("PUT", "", &[], b"").expect(200);
    root.bucket
        .request("PUT", "", &[("encryption", "")], ENCRYPTION.as_bytes())
        .expect(200);
    let mut registry = Registry::start(root.setup());
    let (app, layer) = (registry.repository("app"), random(1, 6 * PART_BYTES));
    let (first, rest) = layer.split_at(4 * PART_BYTES);
    let mut upload = app.start_upload();
    upload.chunk(0, first).expect(202);
    registry.kill();
    registry.run();
    let finished = upload.put_chunk(digest(&layer).as_str(), first.len(), rest);
    if finished.status != 201 {
        finished.expect(503);
        app.head_blob(&digest(&layer)).expect(404);
        app.push_blob(&layer);
    }
    assert!(app.get_blob(&digest(&layer)).expect(200).body == layer);
}
