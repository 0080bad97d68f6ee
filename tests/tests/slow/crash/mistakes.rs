//! Verifies that the crash tests detect a missing fsync. Each kind of fsync is suppressed in turn,
//! which must cause data loss.
//!
//! The file system suppresses them, so RocksDB's fsyncs are covered too. `docs/design/testing.md` lists
//! the fsyncs that no test covers.

use std::time::Duration;

use roadstead_tests::wait;

use super::seed;
use super::stage::Fixture;

/// A missing fsync must be detected before both of these numbers are reached. Snapshots and flushes
/// follow the writes, of which a slow machine has fewer between two kills.
const KILLS: usize = 12;
const WRITES: usize = 1000;

/// Ends a run in which hardly any write is acknowledged.
const KILLS_MAX: usize = 200;

const RUN_TIME_MAX: Duration = Duration::from_millis(500);

/// The fsyncs to suppress: a kind and a path pattern, as passed to `Volume::ignore`.
type SuppressedFsync = (&'static str, &'static str);

const STORE_FSYNCS: [SuppressedFsync; 6] = [
    ("folder", ""),
    ("file", "root/roadstead/v1/cluster.*"),
    ("folder", "root/roadstead/v1"),
    ("folder", "root/roadstead/v1/objects"),
    ("folder", "root/roadstead/v1/objects/*"),
    ("file", "root/roadstead/v1/objects/*"),
];

const METADATA_FSYNCS: [SuppressedFsync; 10] = [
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
const SNAPSHOT_FSYNCS: [SuppressedFsync; 1] = [("folder", "root/roadstead/metadata/snapshots")];

/// Returns the violations that suppressing the fsync causes, if any. A violation counts only after
/// a power loss and at least one suppressed fsync, so that a registry that never starts does not
/// pass.
fn detect((kind, pattern): SuppressedFsync, mut stage: Fixture) -> Option<String> {
    let volume = stage.volume.as_mut().expect("it is on a volume");
    volume.ignore(kind, pattern);
    for losses in 0..KILLS_MAX {
        if losses >= KILLS && stage.acknowledged() >= WRITES {
            break;
        }
        let result = stage
            .start_and_check()
            .and_then(|()| stage.work(|_, rng| wait::sleep_random(rng, RUN_TIME_MAX)));
        // The registry may still be running if its start failed.
        stage.registry.kill();
        let volume = stage.volume.as_mut().expect("it is on a volume");
        let ignored = volume.ignored();
        match result {
            Ok(()) => {}
            Err(violations) if losses == 0 => {
                panic!("{kind} {pattern:?}, and no power was lost yet: {violations}")
            }
            Err(violations) => {
                assert!(
                    ignored > 0,
                    "nobody fsyncs a {kind} {pattern:?}: {violations}"
                );
                return Some(violations);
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
fn assert_all_detected(fsyncs: &[SuppressedFsync], prepare: fn(Fixture) -> Fixture) {
    let seed = seed::from_env();
    let stage = || {
        let stage = Fixture::on_volume(seed.rng());
        prepare(stage.with_many_snapshots().losing_all_unsynced())
    };
    let missed: Vec<_> = fsyncs
        .iter()
        .filter(|fsync| detect(**fsync, stage()).is_none())
        .collect();
    assert!(missed.is_empty(), "nothing was lost without {missed:?}");
}

#[test]
fn detects_a_missing_fsync_in_the_store() {
    assert_all_detected(&STORE_FSYNCS, |stage| stage);
}

#[test]
fn detects_a_missing_fsync_in_the_metadata() {
    assert_all_detected(&METADATA_FSYNCS, |stage| stage);
}

#[test]
fn detects_a_missing_fsync_for_snapshots() {
    assert_all_detected(&SNAPSHOT_FSYNCS, Fixture::losing_the_state);
}
