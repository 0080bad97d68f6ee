//! A disk error that makes a blob unreadable, and that surfaces only when the blob is read.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup, Volume, directory};

/// Pushes a blob and makes its file unreadable.
fn push_and_damage(repository: &Repository, volume: &mut Volume, content: &[u8]) {
    let pushed = repository.push_blob(content);
    let stored = directory::digests(&volume.path().join("data"));
    let (path, _) = stored
        .iter()
        .find(|(_, of)| *of == pushed)
        .expect("it is stored");
    volume.damage(path);
}

#[test]
fn next_push_repairs_an_unreadable_blob() {
    let mut volume = Volume::mount();
    let data = volume.path().join("data");
    let setup = Setup::empty().with("http", "addr: 127.0.0.1:{port}");
    let registry = Registry::start(setup.with_data_in(&data.display().to_string()));
    let repository = registry.repository("dear/blobs");
    let contents = [1, 2, 3].map(|seed| random(seed, 300_000));
    let [undetected, pulled, verified] = &contents;

    // A push repairs the blob even if the damage has not been detected.
    push_and_damage(&repository, &mut volume, undetected);
    repository.push_blob(undetected);
    assert!(repository.get_blob(&digest(undetected)).expect(200).body == *undetected);

    // After a failed pull, `HEAD` returns 404, so that clients push the blob again.
    push_and_damage(&repository, &mut volume, pulled);
    let path = format!("blobs/{}", digest(pulled));
    assert!(repository.request("GET", &path).try_send().is_err());
    until("it is marked", LONG, || {
        (repository.head_blob(&digest(pulled)).status == 404).then_some(())
    });

    push_and_damage(&repository, &mut volume, verified);
    let found = run_cli(&registry, &["verify", "--hash"]).expect_exit(8);
    assert!(found.stdout.contains("1 blob as damaged"), "{found:?}");
    for content in [pulled, verified] {
        repository.head_blob(&digest(content)).expect(404);
        repository.push_blob(content);
        assert!(repository.get_blob(&digest(content)).expect(200).body == *content);
    }
}
