//! Each release's data directory yields the same state, row for row, in this build.

use std::fs;
use std::process::Command;
use std::time::Duration;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::{FEATURE_LEVEL, Metadata, Options};

/// The commits of all releases.
const RELEASES: [&str; 7] = [
    "ffbcb9b", "2e04c76", "f9f67f7", "5652213", "0e92c7af", "9ee76a43", "81117fd2",
];

async fn check_without(removed: &[&str]) {
    for release in RELEASES {
        check_release(release, ".", removed).await;
    }
    for site in ["level-7/east", "level-7/west"] {
        check_release("81117fd2", site, removed).await;
    }
}

/// Opens a registry of a fixture without some of its directories, and compares the state with the
/// hash that its release reported.
async fn check_release(release: &str, registry: &str, removed: &[&str]) {
    let root = env!("CARGO_MANIFEST_DIR");
    let fixture = format!("{root}/../tests/upgrade/{release}.tar.gz");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut tar = Command::new("tar");
    tar.args(["-xzf", &fixture]).current_dir(directory.path());
    assert!(tar.status().expect("tar is installed").success());
    let registry = directory.path().join(registry);
    let datadir = registry.join("data/roadstead/metadata");
    for name in removed {
        fs::remove_dir_all(datadir.join(name)).expect("the directory exists");
    }
    let options = Options {
        datadir,
        proposal_timeout: Duration::from_secs(30),
        snapshot_after_entries: 1_000,
        keep_entries: 1_000,
        feature_level_max: FEATURE_LEVEL,
        cluster: None,
    };
    let metadata = Metadata::open(&Board::default(), &options)
        .await
        .expect("the fixture opens");
    let violations = metadata.read(|view| invariant::check(view)).await;
    assert_eq!(violations.expect("all rows decode"), [""; 0]);
    let expected = fs::read_to_string(registry.join("hash")).expect("a saved hash");
    let (_, hash) = metadata.hash_state().expect("the state is readable");
    assert_eq!(hash.to_string(), expected, "{release}: {registry:?}");
    metadata.close().await.expect("the node stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stored_state_is_unchanged() {
    check_without(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_and_the_log_yield_the_same_state() {
    check_without(&["state"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaying_the_whole_log_yields_the_same_state() {
    check_without(&["state", "snapshots"]).await;
}
