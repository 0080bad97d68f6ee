//! Kills the registry at random times while eight clients write.

use std::time::Duration;

use roadstead_tests::{Rng, wait};

use super::seed::{self, kills};
use super::stage::Fixture;

/// The number of kills after which a run restarts with an empty directory, to bound its size.
const KILLS_PER_DIRECTORY: usize = 60;

/// The maximum time that the registry serves before it is killed.
const RUN_TIME_MAX: Duration = Duration::from_millis(700);

/// The maximum delay before a starting registry is killed.
const STARTUP_KILL_DELAY: Duration = Duration::from_millis(150);

#[track_caller]
fn survives(stage: impl Fn(Rng) -> Fixture) {
    let seed = seed::from_env();
    let (mut left, mut rng) = (kills(), seed.rng());
    while left > 0 {
        let mut stage = stage(Rng::new(rng.number()));
        let kills = left.min(KILLS_PER_DIRECTORY);
        left -= kills;
        if let Err(violations) = run(&mut stage, kills) {
            panic!("{violations}");
        }
        let acknowledged = stage.acknowledged();
        assert!(acknowledged > 5 * kills, "only {acknowledged} writes");
    }
}

fn run(stage: &mut Fixture, kills: usize) -> Result<(), String> {
    let mut repaired = 0;
    for _ in 0..kills {
        if stage.rng.percent(15) {
            stage.registry.spawn();
            wait::sleep_random(&mut stage.rng, STARTUP_KILL_DELAY);
        } else {
            stage.start_and_check()?;
            stage.work(|_, rng| wait::sleep_random(rng, RUN_TIME_MAX))?;
        }
        stage.lose_power();
        repaired += usize::from(stage.was_repaired());
    }
    // A kill without a power loss keeps all written data, so repairs must be rare. Occasionally one
    // leaves an empty database log, which looks like lost writes.
    if stage.volume.is_none() && repaired > 1 + kills / 10 {
        return Err(format!(
            "{repaired} of {kills} kills left something to repair"
        ));
    }
    stage.start_and_check()?;
    // Check again after a clean shutdown, to show that nothing existed only in memory.
    let status = stage.registry.stop();
    if !status.success() {
        return Err(format!("ended with {status}\n{}", stage.registry.logs()));
    }
    stage.start_and_check()
}

#[test]
fn kills_at_random_moments_lose_nothing_acknowledged() {
    survives(Fixture::on_directory);
}

#[test]
fn kills_with_unsynced_writes_lost_lose_nothing_acknowledged() {
    survives(|rng| Fixture::on_volume(rng).with_many_snapshots());
}

/// The state database is not synced, because it can be rebuilt from the newest snapshot and the
/// log, which is purged only up to that snapshot.
#[test]
fn kills_with_the_state_lost_lose_nothing_acknowledged() {
    survives(|rng| {
        let stage = Fixture::on_volume(rng).with_many_snapshots();
        stage.losing_the_state()
    });
}
