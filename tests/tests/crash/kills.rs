//! Kills the registry at random times while eight clients write.

use std::time::Duration;

use roadstead_tests::{Chance, wait};

use super::seed::{self, kills};
use super::stage::Stage;

/// The number of kills after which a run restarts with an empty directory, to bound its size.
const KILLS_PER_FOLDER: usize = 60;

/// The maximum time that the registry serves before it is killed.
const LIFE: Duration = Duration::from_millis(700);

/// The maximum delay before a starting registry is killed.
const BIRTH: Duration = Duration::from_millis(150);

#[track_caller]
fn survives(stage: impl Fn(Chance) -> Stage) {
    let seed = seed::take();
    let (mut left, mut chance) = (kills(), seed.chance());
    while left > 0 {
        let mut stage = stage(Chance::new(chance.number()));
        let kills = left.min(KILLS_PER_FOLDER);
        left -= kills;
        if let Err(complaints) = run(&mut stage, kills) {
            panic!("{complaints}");
        }
        let acknowledged = stage.acknowledged();
        assert!(acknowledged > 5 * kills, "only {acknowledged} writes");
    }
}

fn run(stage: &mut Stage, kills: usize) -> Result<(), String> {
    let mut repaired = 0;
    for _ in 0..kills {
        if stage.chance.percent(15) {
            stage.registry.spawn();
            wait::some_time(&mut stage.chance, BIRTH);
        } else {
            stage.start_and_check()?;
            stage.work(|_, chance| wait::some_time(chance, LIFE))?;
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
    survives(Stage::on_folder);
}

#[test]
fn kills_with_unsynced_writes_lost_lose_nothing_acknowledged() {
    survives(|chance| Stage::on_volume(chance).with_many_snapshots());
}

/// The state database is not synced, because it can be rebuilt from the newest snapshot and the
/// log, which is purged only up to that snapshot.
#[test]
fn kills_with_the_state_lost_lose_nothing_acknowledged() {
    survives(|chance| {
        let stage = Stage::on_volume(chance).with_many_snapshots();
        stage.losing_the_state()
    });
}
