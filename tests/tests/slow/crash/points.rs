//! Kills the registry at each crash point, then simulates a power loss.

use std::os::unix::process::ExitStatusExt;

use roadstead_crash::Point;
use roadstead_tests::wait::{self, LONG};

use super::seed;
use super::stage::Fixture;

/// SIGKILL.
pub(super) const KILL: i32 = 9;

/// Returns whether a point is reached only occasionally, as opposed to on every request.
fn is_rare(point: Point) -> bool {
    matches!(
        point,
        Point::ObjectCopied
            | Point::ObjectTakenOver
            | Point::ObjectDelete
            | Point::ObjectDeleted
            | Point::VoteSave
            | Point::SnapshotTake
            | Point::SnapshotFilled
            | Point::SnapshotRename
            | Point::SnapshotRenamed
            | Point::SnapshotKept
            | Point::SnapshotRetired
            | Point::SnapshotTaken
            | Point::LogPurge
            | Point::LogPurged
            | Point::FileRename
            | Point::FileRenamed
            | Point::ArchiveConfirm
            | Point::ArchiveAppended
    )
}

/// Returns whether a point is reached only during bootstrap, when the marker is written.
/// `first_start` covers these points and fails if they are not reached.
pub(super) fn is_bootstrap_only(point: Point) -> bool {
    matches!(point, Point::MarkerRename | Point::MarkerRenamed)
}

#[test]
fn kill_at_each_point_loses_nothing_acknowledged() {
    let seed = seed::from_env();
    let mut stage = Fixture::on_volume(seed.rng()).with_many_snapshots();
    // The `store_move` suite kills the registry at the points of a move.
    let is_of_move = |point: &Point| point.name().starts_with("move-");
    let points = Point::ALL.iter().copied().filter(|it| !is_of_move(it));
    for point in points.filter(|point| !is_bootstrap_only(*point)) {
        let most = if is_rare(point) { 1 } else { 80 };
        // Skip the first hits, because each start begins by deleting heartbeat files.
        let first = if matches!(point, Point::ObjectDelete | Point::ObjectDeleted) {
            5
        } else {
            1
        };
        let hits = first + stage.rng.below(most);
        let crash_point = format!("{}:{hits}", point.name());
        stage.registry.variable("ROADSTEAD_CRASH", &crash_point);
        if let Err(violations) = kill_at(&mut stage) {
            panic!("{crash_point}: {violations}");
        }
        stage.registry.variable("ROADSTEAD_CRASH", "");
        if let Err(violations) = stage.start_and_check() {
            panic!("after a kill at {crash_point}: {violations}");
        }
        stage.lose_power();
    }
}

/// Files created in a node's first run must be durable before the log is purged, although no
/// restart has synced their directories again.
#[test]
fn kill_after_a_log_purge_in_the_first_run_loses_nothing() {
    let seed = seed::from_env();
    let stage = Fixture::on_volume(seed.rng()).with_many_snapshots();
    let mut stage = stage.losing_all_unsynced();
    // By the second purge, the first one has been synced.
    let crash_point = format!("{}:2", Point::LogPurged.name());
    stage.registry.variable("ROADSTEAD_CRASH", &crash_point);
    let killed = kill_at(&mut stage);
    stage.registry.variable("ROADSTEAD_CRASH", "");
    if let Err(violations) = killed.and_then(|()| stage.start_and_check()) {
        panic!("{violations}");
    }
}

/// An old snapshot is renamed before its files are deleted. If the deletions could become durable
/// first, a partial snapshot would keep the name of a complete one.
#[test]
fn kills_after_snapshot_removal_leave_no_partial_snapshot() {
    const KILLS: usize = 40;
    let seed = seed::from_env();
    let mut stage = Fixture::on_volume(seed.rng())
        .with_many_snapshots()
        .losing_some_unsynced();
    for _ in 0..KILLS {
        let crash_point = format!("{}:2", Point::SnapshotTaken.name());
        stage.registry.variable("ROADSTEAD_CRASH", &crash_point);
        let killed = kill_at(&mut stage);
        stage.registry.variable("ROADSTEAD_CRASH", "");
        if let Err(violations) = killed.and_then(|()| stage.start_and_check()) {
            panic!("{violations}");
        }
        stage.lose_power();
    }
}

/// Runs until the registry kills itself at the crash point, then simulates a power loss.
fn kill_at(stage: &mut Fixture) -> Result<(), String> {
    stage.spawn_until_ready_or_exited();
    let status = stage.work(|registry, _| wait::poll(LONG, || registry.try_wait()))?;
    let logs = stage.registry.logs();
    stage.lose_power();
    match status.map(|status| status.signal()) {
        Some(Some(KILL)) => Ok(()),
        other => Err(format!("was not passed: {other:?}\n{logs}")),
    }
}
