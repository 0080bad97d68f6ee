//! A disk error that makes a blob unreadable, and that surfaces only when the blob is read.

use roadstead_tests::asked::ask;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup, Volume, folder};

/// Pushes a blob and makes its file unreadable.
fn lose(repository: &Repository, volume: &mut Volume, content: &[u8]) {
    let pushed = repository.push_blob(content);
    let stored = folder::digests(&volume.path().join("data"));
    let (place, _) = stored
        .iter()
        .find(|(_, of)| *of == pushed)
        .expect("it is stored");
    volume.damage(place);
}

#[test]
fn the_next_push_heals_it() {
    let mut volume = Volume::mount();
    let data = volume.path().join("data");
    let setup = Setup::empty().with("http", "addr: 127.0.0.1:{port}");
    let registry = Registry::start(setup.with_data_in(&data.display().to_string()));
    let repository = registry.repository("dear/blobs");
    let contents = [1, 2, 3].map(|seed| random(seed, 300_000));
    let [unmissed, missed, verified] = &contents;

    // A push repairs the blob even if the damage has not been detected.
    lose(&repository, &mut volume, unmissed);
    repository.push_blob(unmissed);
    assert!(repository.get_blob(&digest(unmissed)).expect(200).body == *unmissed);

    // After a failed pull, `HEAD` returns 404, so that clients push the blob again.
    lose(&repository, &mut volume, missed);
    let path = format!("blobs/{}", digest(missed));
    assert!(repository.request("GET", &path).try_send().is_err());
    until("it is marked", LONG, || {
        (repository.head_blob(&digest(missed)).status == 404).then_some(())
    });

    lose(&repository, &mut volume, verified);
    let found = ask(&registry, &["verify", "--hash"]).ended(8);
    assert!(found.out.contains("1 blob as damaged"), "{found:?}");
    for content in [missed, verified] {
        repository.head_blob(&digest(content)).expect(404);
        repository.push_blob(content);
        assert!(repository.get_blob(&digest(content)).expect(200).body == *content);
    }
}
