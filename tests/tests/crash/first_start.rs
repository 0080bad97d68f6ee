//! Interrupts the first start at each crash point. The next start must bootstrap the cluster or
//! resume.

use std::os::unix::process::ExitStatusExt;

use roadstead_crash::Point;
use roadstead_tests::Chance;

use super::points::{KILL, is_of_founding};
use super::seed;
use super::stage::Stage;

/// The number of hits to try per crash point. The first start reaches most points a few times.
const PASSAGES: usize = 4;

#[test]
fn first_start_that_is_cut_short_is_gone_on_with() {
    let seed = seed::take();
    let (mut killed_at, mut chance) = (Vec::new(), seed.chance());
    for point in Point::ALL {
        for passage in 1..=PASSAGES {
            let mut stage = Stage::on_volume(Chance::new(chance.number()));
            if !is_cut_short(&mut stage, *point, passage) {
                // The first start does not reach the point this many times.
                break;
            }
            killed_at.push(*point);
        }
    }
    let kills = killed_at.len();
    assert!(kills > 20, "only {kills} points are passed at the start");
    // No other test covers these points.
    for point in Point::ALL.iter().filter(|point| is_of_founding(**point)) {
        let name = point.name();
        assert!(
            killed_at.contains(point),
            "{name} is not passed at the start"
        );
    }
}

/// Unsynced data survives a process kill. The next process relies on it, and so must sync it.
#[test]
fn names_that_a_killed_start_left_are_synced_by_the_next() {
    let seed = seed::take();
    let mut chance = seed.chance();
    for point in Point::ALL {
        for passage in 1..=PASSAGES {
            let mut stage = Stage::on_volume(Chance::new(chance.number())).merciless();
            let aim = format!("{}:{passage}", point.name());
            if !is_killed(&mut stage, &aim) {
                break;
            }
            stage.registry.kill();
            let ended = stage.spawn_until_ready_or_ended();
            assert_eq!(ended, None, "after {aim}: {}", stage.registry.logs());
            serves_after_a_loss(&mut stage, &aim);
        }
    }
}

#[test]
fn first_start_relies_on_no_log_that_is_not_flushed() {
    let seed = seed::take();
    let mut chance = seed.chance();
    for passage in 1..=2 {
        let mut stage = Stage::on_volume(Chance::new(chance.number())).merciless();
        // Simulate a slow disk.
        stage.registry.variable("ROADSTEAD_CRASH_AFTER_MS", "500");
        let flushes = is_cut_short(&mut stage, Point::LogFlush, passage);
        assert!(flushes, "the log is not flushed {passage} times");
    }
}

/// Kills the first start at the given hit of a crash point, simulates a power loss, and asserts
/// that the next start serves. Returns whether the point was reached that many times.
fn is_cut_short(stage: &mut Stage, point: Point, passage: usize) -> bool {
    let aim = format!("{}:{passage}", point.name());
    let is_killed = is_killed(stage, &aim);
    serves_after_a_loss(stage, &aim);
    is_killed
}

/// Starts the registry. Returns `true` if it was killed at the crash point, or `false` if it became
/// ready.
fn is_killed(stage: &mut Stage, aim: &str) -> bool {
    stage.registry.variable("ROADSTEAD_CRASH", aim);
    let ended = stage.spawn_until_ready_or_ended();
    if let Some(status) = ended {
        let logs = stage.registry.logs();
        assert_eq!(status.signal(), Some(KILL), "at {aim}: {status}\n{logs}");
    }
    stage.registry.variable("ROADSTEAD_CRASH", "");
    ended.is_some()
}

fn serves_after_a_loss(stage: &mut Stage, aim: &str) {
    stage.lose_power();
    if let Err(complaints) = stage.start_and_check() {
        panic!("after a kill at {aim}: {complaints}");
    }
    stage.registry.serves();
}
