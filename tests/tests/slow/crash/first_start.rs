//! Interrupts the first start at each crash point. The next start must bootstrap the cluster or
//! resume.

use std::os::unix::process::ExitStatusExt;

use roadstead_crash::Point;
use roadstead_tests::Rng;

use super::points::{KILL, is_bootstrap_only};
use super::seed;
use super::stage::Fixture;

/// The number of hits to try per crash point. The first start reaches most points a few times.
const HITS: usize = 4;

#[test]
fn interrupted_first_start_recovers() {
    let seed = seed::from_env();
    let (mut killed_at, mut rng) = (Vec::new(), seed.rng());
    for point in Point::ALL {
        for hit in 1..=HITS {
            let mut stage = Fixture::on_volume(Rng::new(rng.number()));
            if !crash_first_start(&mut stage, *point, hit) {
                // The first start does not reach the point this many times.
                break;
            }
            killed_at.push(*point);
        }
    }
    let kills = killed_at.len();
    assert!(kills > 20, "only {kills} points are passed at the start");
    // No other test covers these points.
    for point in Point::ALL.iter().filter(|point| is_bootstrap_only(**point)) {
        let name = point.name();
        assert!(
            killed_at.contains(point),
            "{name} is not passed at the start"
        );
    }
}

/// Unsynced data survives a process kill. The next process relies on it, and so must sync it.
#[test]
fn next_start_syncs_directory_entries_left_by_a_killed_start() {
    let seed = seed::from_env();
    let mut rng = seed.rng();
    for point in Point::ALL {
        for hit in 1..=HITS {
            let mut stage = Fixture::on_volume(Rng::new(rng.number())).losing_all_unsynced();
            let crash_point = format!("{}:{hit}", point.name());
            if !is_killed(&mut stage, &crash_point) {
                break;
            }
            stage.registry.kill();
            let ended = stage.spawn_until_ready_or_exited();
            assert_eq!(
                ended,
                None,
                "after {crash_point}: {}",
                stage.registry.logs()
            );
            assert_serves_after_power_loss(&mut stage, &crash_point);
        }
    }
}

#[test]
fn first_start_does_not_rely_on_an_unflushed_log() {
    let seed = seed::from_env();
    let mut rng = seed.rng();
    for hit in 1..=2 {
        let mut stage = Fixture::on_volume(Rng::new(rng.number())).losing_all_unsynced();
        // Simulate a slow disk.
        stage.registry.variable("ROADSTEAD_CRASH_AFTER_MS", "500");
        let flushes = crash_first_start(&mut stage, Point::LogFlush, hit);
        assert!(flushes, "the log is not flushed {hit} times");
    }
}

/// Kills the first start at the given hit of a crash point, simulates a power loss, and asserts
/// that the next start serves. Returns whether the point was reached that many times.
fn crash_first_start(stage: &mut Fixture, point: Point, hit: usize) -> bool {
    let crash_point = format!("{}:{hit}", point.name());
    let is_killed = is_killed(stage, &crash_point);
    assert_serves_after_power_loss(stage, &crash_point);
    is_killed
}

/// Starts the registry. Returns `true` if it was killed at the crash point, or `false` if it became
/// ready.
fn is_killed(stage: &mut Fixture, crash_point: &str) -> bool {
    stage.registry.variable("ROADSTEAD_CRASH", crash_point);
    let ended = stage.spawn_until_ready_or_exited();
    if let Some(status) = ended {
        let logs = stage.registry.logs();
        assert_eq!(
            status.signal(),
            Some(KILL),
            "at {crash_point}: {status}\n{logs}"
        );
    }
    stage.registry.variable("ROADSTEAD_CRASH", "");
    ended.is_some()
}

fn assert_serves_after_power_loss(stage: &mut Fixture, crash_point: &str) {
    stage.lose_power();
    if let Err(violations) = stage.start_and_check() {
        panic!("after a kill at {crash_point}: {violations}");
    }
    stage.registry.assert_serving();
}
