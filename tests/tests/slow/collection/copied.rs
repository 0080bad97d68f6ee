//! Two copies of the same metadata with one store: a rolled-back machine, or a clone that runs
//! alongside the original. Each copy sees the other's pushes as orphans.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::directory::copy;
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Registry, Setup, directory};

/// Several times as long as the collector would need to delete something.
const WAIT: Duration = Duration::from_secs(6);

const GC: &str = "grace: 1s\nreadingdelay: 0s\nsweep: 1s";

/// Prepares a registry with frequent divergence checks. The archive is disabled, because it would
/// make the registry reject an old data directory.
fn prepare(setup: Setup) -> Registry {
    let setup = setup.with_debug().with("gc", GC);
    let setup = setup.with("archive", "enabled: false");
    Registry::prepare(setup.variable("ROADSTEAD_HEARTBEAT_MS", "500"))
}

/// Returns the divergence check's heartbeat files in the store.
pub(super) fn heartbeats(registry: &Registry) -> Vec<PathBuf> {
    directory::files(&registry.data().join("roadstead/v1/heartbeats"))
}

/// Waits until a new heartbeat file has replaced those in `last`.
#[track_caller]
pub(super) fn next_heartbeat(registry: &Registry, last: &[PathBuf]) {
    until("there is another heartbeat", LONG, || {
        let found = heartbeats(registry);
        (found.len() == 1 && found != last).then_some(())
    });
}

/// Pushes an image, then waits until the next heartbeat records that the metadata has advanced.
fn push(registry: &Registry, tag: &str, seed: u64) -> Image {
    let image = registry.repository("copied/app").push_image(tag, seed);
    next_heartbeat(registry, &heartbeats(registry));
    image
}

#[track_caller]
fn assert_nothing_is_deleted(registry: &Registry) {
    let stored = registry.objects();
    let changed = poll(WAIT, || (registry.objects() != stored).then_some(()));
    assert!(changed.is_none(), "something was deleted");
}

#[test]
fn orphans_after_a_rollback_are_kept_until_an_operator_gives_them_up() {
    let mut registry = prepare(Setup::default());
    registry.run();
    let before = push(&registry, "before", 1);
    assert!(registry.stop().success());
    let (metadata, kept) = (registry.metadata(), registry.data().join("kept"));
    copy(&metadata, &kept);
    registry.run();
    push(&registry, "after", 2);
    assert!(registry.stop().success());
    fs::remove_dir_all(&metadata).expect("the metadata can be removed");
    fs::rename(&kept, &metadata).expect("the copy can be put there");

    registry.run();
    registry.wait_for_log(&[
        "metadata diverged",
        "restore --from-store",
        "`roadstead verify`",
    ]);
    let repository = registry.repository("copied/app");
    let pulled = repository.get_manifest("before").expect(200);
    assert_eq!(pulled.body, before.manifest.bytes());
    let refused = run_cli(&registry, &["verify"]).expect_exit(7);
    assert!(refused.stderr.contains("--discard-unknown"), "{refused:?}");
    assert_nothing_is_deleted(&registry);
    run_cli(&registry, &["verify", "--discard-unknown"]).expect_exit(8);
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    until("it is collected", LONG, || {
        (registry.objects().finished == 2).then_some(())
    });
}

#[test]
fn nothing_is_deleted_while_a_copy_and_the_original_both_run() {
    let mut original = prepare(Setup::default());
    original.run();
    push(&original, "before", 1);
    assert!(original.stop().success());
    let store = original.data();
    let store = format!("filesystem:\n  rootdirectory: {}", store.display());
    let setup = Setup::empty()
        .with("storage", &store)
        .with("http", "addr: 127.0.0.1:{port}")
        .with("cluster", "datadir: {folder}/metadata");
    let mut copied = prepare(setup);
    copy(&original.metadata(), &copied.directory().join("metadata"));
    original.run();
    push(&original, "original", 2);
    copied.run();
    copied.wait_for_log(&["metadata diverged"]);
    // Until the original detects the divergence, it would collect the copy's pushes as orphans.
    original.wait_for_log(&["metadata diverged"]);
    let image = copied.repository("copied/app").push_image("copy", 3);

    assert_nothing_is_deleted(&original);
    for registry in [&original, &copied] {
        let words = ["another node uses the object store", "stop one of the two"];
        run_cli(registry, &["verify"]).expect_failure(7, &words);
    }
    assert_nothing_is_deleted(&original);

    // Keep the copy. The original's pushes since the divergence are now garbage.
    assert!(original.stop().success());
    until("the copy is alone", LONG, || {
        (run_cli(&copied, &["verify", "--discard-unknown"]).code == Some(8)).then_some(())
    });
    run_cli(&copied, &["gc", "run", "--sweep"]).expect_exit(0);
    until("it is collected", LONG, || {
        (original.objects().finished == 4).then_some(())
    });
    let pulled = copied.repository("copied/app").get_manifest("copy");
    assert_eq!(pulled.expect(200).body, image.manifest.bytes());
}
