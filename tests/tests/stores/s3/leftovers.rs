//! Unfinished multipart uploads that the store lists under a blob's key.

use roadstead_tests::asked::ask;
use roadstead_tests::fixture::random;
use roadstead_tests::{Place, Registry};

use crate::stores::damage::key;
use crate::stores::stage::{PART_BYTES, Stage};

/// Some stores keep listing a completed upload, and aborting it would destroy the blob's data.
#[test]
fn upload_that_a_blob_may_be_made_of_goes_with_the_blob_alone() {
    let place = Place::fresh();
    let mut registry = Registry::prepare(place.setup());
    registry.variable("REGISTRY_GC_READINGDELAY", "0s");
    registry.run();
    let repository = registry.repository("leftovers/app");
    let content = random(1, 2 * PART_BYTES + 1);
    let digest = repository.push_blob(&content);
    let key = key(&place, content.len());
    place.bucket.begin_upload(&key);
    let with_parts = place.bucket.begin_upload(&key);
    let part = [("partNumber", "1"), ("uploadId", &with_parts)];
    place.bucket.ask("PUT", &key, &part, b"a part").expect(200);
    let uploads = || place.bucket.uploads(&place.prefix());
    assert_eq!(uploads(), [key.as_str(), &key]);

    ask(&registry, &["gc", "run", "--sweep"]).ended(0);
    assert_eq!(uploads(), [key.as_str()], "the one without parts has gone");
    let parts = place
        .bucket
        .ask("GET", &key, &[("uploadId", &with_parts)], b"");
    parts.expect(200);
    assert!(repository.get_blob(&digest).expect(200).body == content);

    repository.delete_blob(&digest).expect(202);
    place.holds_exactly(&[]);
}

#[test]
fn sweep_aborts_abandoned_uploads_under_its_own_root_only() {
    let (place, other) = (Place::fresh(), Place::fresh());
    let registry = Registry::start(place.setup());
    for place in [&place, &other] {
        let key = format!("{}3f/3fa9c1d2-0000-4000-8000-00000000009b", place.prefix());
        place.bucket.begin_upload(&key);
    }
    ask(&registry, &["gc", "run", "--sweep"]).ended(0);
    assert_eq!((place.counted().partial, other.counted().partial), (0, 1));
}
