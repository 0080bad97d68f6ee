//! Small uploads to a directory get their final name when they are acknowledged.

use roadstead_tests::{Registry, Setup, fixture};

#[test]
fn only_a_streamed_upload_is_sealed() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    repository.start_upload().patch(b"streamed").expect(202);
    repository.start_upload().chunk(0, b"chunked").expect(202);
    let objects = registry.objects();
    assert_eq!((objects.finished, objects.partial), (1, 1));
}

#[test]
fn sealed_upload_continues_after_a_stop_or_a_kill() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    for (seed, is_killed) in [(1, false), (2, true)] {
        let uploads = [1_000, 1_500].map(|size| {
            let content = fixture::random(seed, size);
            let mut upload = repository.start_upload();
            upload.patch(&content[..1_000]).expect(202);
            (upload, content)
        });
        if is_killed {
            registry.kill();
            registry.run();
        } else {
            registry.restart();
        }
        for (mut upload, content) in uploads {
            assert_eq!(upload.offset(), 1_000);
            let digest = fixture::digest(&content);
            upload.put(digest.as_str(), &content[1_000..]).expect(201);
            assert_eq!(repository.get_blob(&digest).expect(200).body, content);
        }
    }
}

#[test]
fn large_layer_is_intact_after_a_kill() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    let content = fixture::random(1, 25_000_003);
    let digest = fixture::digest(&content);
    let mut upload = repository.start_upload();
    upload.patch(&content[..14_000_001]).expect(202);
    registry.kill();
    registry.run();
    let rest = &content[14_000_001..];
    upload.put(digest.as_str(), rest).expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}
