//! Verifies that the crash tests detect a missing fsync. Each kind of fsync is suppressed in turn,
//! which must cause data loss.
//!
//! The file system suppresses them, so RocksDB's fsyncs are covered too. `docs/durability.md` lists
//! the fsyncs that no test covers.

use std::time::Duration;

use roadstead_tests::wait;

use super::seed;
use super::stage::Stage;

/// The number of kills within which a missing fsync must be detected.
const KILLS_MAX: usize = 12;

const LIFE: Duration = Duration::from_millis(500);

/// The fsyncs to suppress: a kind and a path pattern, as passed to `Volume::ignore`.
type Mistake = (&'static str, &'static str);

const OF_THE_STORE: [Mistake; 6] = [
    ("folder", ""),
    ("file", "root/roadstead/v1/cluster.*"),
    ("folder", "root/roadstead/v1"),
    ("folder", "root/roadstead/v1/objects"),
    ("folder", "root/roadstead/v1/objects/*"),
    ("file", "root/roadstead/v1/objects/*"),
];

const OF_THE_METADATA: [Mistake; 10] = [
    ("folder", "root/roadstead/metadata"),
    ("file", "root/roadstead/metadata/identity.new"),
    ("folder", "root/roadstead/metadata/log"),
    ("file", "root/roadstead/metadata/log/*.log"),
    ("file", "root/roadstead/metadata/log/*.sst"),
    ("file", "root/roadstead/metadata/log/MANIFEST-*"),
    ("file", "root/roadstead/metadata/log/*.dbtmp"),
    ("file", "root/roadstead/metadata/state/1/*.sst"),
    ("file", "root/roadstead/metadata/state/1/MANIFEST-*"),
    ("file", "root/roadstead/metadata/state/1/*.dbtmp"),
];

/// Detected only if the state database is also lost, so that it must be rebuilt from a snapshot.
const OF_SNAPSHOTS: [Mistake; 1] = [("folder", "root/roadstead/metadata/snapshots")];

/// Returns the violations that suppressing the fsync causes, if any. A violation counts only after
/// a power loss and at least one suppressed fsync, so that a registry that never starts does not
/// pass.
fn noticed((kind, pattern): Mistake, mut stage: Stage) -> Option<String> {
    let volume = stage.volume.as_mut().expect("it is on a volume");
    volume.ignore(kind, pattern);
    for losses in 0..KILLS_MAX {
        let lived = stage
            .start_and_check()
            .and_then(|()| stage.work(|_, chance| wait::some_time(chance, LIFE)));
        // The registry may still be running if its start failed.
        stage.registry.kill();
        let volume = stage.volume.as_mut().expect("it is on a volume");
        let ignored = volume.ignored();
        match lived {
            Ok(()) => {}
            Err(complaints) if losses == 0 => {
                panic!("{kind} {pattern:?}, and no power was lost yet: {complaints}")
            }
            Err(complaints) => {
                assert!(
                    ignored > 0,
                    "nobody fsyncs a {kind} {pattern:?}: {complaints}"
                );
                return Some(complaints);
            }
        }
        stage.lose_power();
    }
    let volume = stage.volume.as_mut().expect("it is on a volume");
    let ignored = volume.ignored();
    assert!(ignored > 0, "nobody fsyncs a {kind} {pattern:?}");
    None
}

#[track_caller]
fn all_are_noticed(mistakes: &[Mistake], prepare: fn(Stage) -> Stage) {
    let seed = seed::take();
    let stage = || {
        let stage = Stage::on_volume(seed.chance());
        prepare(stage.with_many_snapshots().merciless())
    };
    let missed: Vec<_> = mistakes
        .iter()
        .filter(|mistake| noticed(**mistake, stage()).is_none())
        .collect();
    assert!(missed.is_empty(), "nothing was lost without {missed:?}");
}

#[test]
fn fsync_that_is_left_out_in_the_store_is_noticed() {
    all_are_noticed(&OF_THE_STORE, |stage| stage);
}

#[test]
fn fsync_that_is_left_out_in_the_metadata_is_noticed() {
    all_are_noticed(&OF_THE_METADATA, |stage| stage);
}

#[test]
fn fsync_that_is_left_out_for_snapshots_is_noticed() {
    all_are_noticed(&OF_SNAPSHOTS, Stage::losing_the_state);
}
