//! Drives a chaos run: clients work while faults are injected, and then the final checks run.

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roadstead_tests::wait::{self, Over};
use roadstead_tests::{Chance, seed::Seed, told};

use super::caller::{Common, Counts, Wrong};
use super::fault::Step;
use super::finish::{self, Judged};
use super::mover::{Mover, Series};
use super::owner::Owner;
use super::stage::{Stage, Staging, with_nodes};

/// The number of clients that share each tag of a repository.
const MOVERS: usize = 3;

/// The mix of clients in a run.
#[derive(Debug)]
pub(super) struct Crew {
    /// The number of repositories whose tags are moved.
    series: usize,
    owners: usize,
}

impl Crew {
    const ALL: Self = Self {
        series: 3,
        owners: 6,
    };

    /// Only the clients whose stale reads nothing but the linearizability checker can detect.
    pub(super) const MOVERS: Self = Self {
        series: 3,
        owners: 0,
    };
}

/// Returns the seed from the environment, or a new one.
pub(super) fn seed() -> Seed {
    Seed::take("ROADSTEAD_CHAOS_SEED", "chaos")
}

/// A scenario's handle to the cluster, while clients are running against it.
#[derive(Debug)]
pub(super) struct Scene<'s, 'n> {
    pub(super) stage: &'s mut Stage<'n>,
    common: &'s Common,
    chance: Chance,
}

impl Scene<'_, '_> {
    /// Returns whether any thread has found a violation, in which case the run can stop.
    fn has_failed(&self) -> bool {
        self.common.has_failed.load(Ordering::Acquire)
    }

    /// Waits for `time`, or until a violation is found.
    pub(super) fn last(&self, time: Duration) {
        wait::last(time, || self.has_failed());
    }

    /// Counts an event as a fault and records it in the journal, which is printed on failure.
    pub(super) fn tell(&mut self, text: &str) {
        self.stage.faults += 1;
        self.common.journal.fault(text.to_owned());
    }

    /// Injects the steps in order.
    pub(super) fn suffer(&mut self, steps: &[Step]) {
        let common = self.common;
        let has_failed = || common.has_failed.load(Ordering::Acquire);
        for step in steps {
            if has_failed() {
                return;
            }
            self.stage.tend();
            let tell = |text| common.journal.fault(text);
            self.stage
                .suffer(step, &mut self.chance, &has_failed, &tell);
            wait::last(step.calm, has_failed);
        }
    }
}

/// Starts a cluster, runs clients while the faults from `draw` are injected, and runs the final
/// checks.
#[track_caller]
pub(super) fn endure(
    name: &str,
    nodes: usize,
    seed: &Seed,
    draw: impl Fn(&mut Chance) -> Vec<Step> + Sync,
) {
    play(name, &Staging::of(nodes), seed, |mut scene| {
        // Use a separate generator, so that a shorter schedule is a prefix of a longer one.
        let steps = draw(&mut Chance::new(scene.chance.number()));
        scene.suffer(&steps);
    });
}

/// Like `endure`, with an arbitrary scenario, which must undo its own faults.
#[track_caller]
pub(super) fn play(
    name: &str,
    staging: &Staging<'_>,
    seed: &Seed,
    plot: impl Fn(Scene<'_, '_>) + Sync,
) {
    match attempt(&Crew::ALL, staging, seed, plot) {
        Ok(text) => tell(name, &text),
        Err(Wrong(complaint)) => panic!("{complaint}"),
    }
}

/// Like `play`, but returns a violation instead of panicking. On success, returns a summary of the
/// run.
pub(super) fn attempt(
    crew: &Crew,
    staging: &Staging<'_>,
    seed: &Seed,
    plot: impl Fn(Scene<'_, '_>) + Sync,
) -> Result<String, Wrong> {
    with_nodes(staging, |mut stage| {
        let mut chance = seed.chance();
        let drawn = Chance::new(chance.number());
        let common = Common::new(stage.clients());
        let began = Instant::now();
        let series: Vec<_> = (0..crew.series).map(Series::new).collect();
        let mut owners: Vec<_> = (0..crew.owners)
            .map(|number| Owner::new(&common, number, Chance::new(chance.number())))
            .collect();
        let begun = series.iter().try_for_each(|series| series.begin(&common));
        let worked = begun.and_then(|()| {
            work(
                &mut stage,
                &common,
                &series,
                &mut owners,
                &mut chance,
                |stage, common| {
                    plot(Scene {
                        stage,
                        common,
                        chance: drawn.clone(),
                    });
                },
            )
        });
        let took = began.elapsed();
        let judged = worked.and_then(|()| finish::check(&stage, &common, &series, &owners));
        let judged = judged.map_err(|Wrong(complaint)| Wrong(complaint + "\n" + &stage.logs()))?;
        Ok(described(&common.counts, &judged, took, &stage))
    })
}

/// Runs the clients until the scenario has finished and the cluster is healed.
fn work(
    stage: &mut Stage<'_>,
    common: &Common,
    series: &[Series],
    owners: &mut [Owner<'_>],
    chance: &mut Chance,
    plot: impl FnOnce(&mut Stage<'_>, &Common),
) -> Result<(), Wrong> {
    let mut movers = Vec::new();
    for (number, series) in series.iter().enumerate() {
        for client in 0..MOVERS {
            let client = number * MOVERS + client;
            movers.push(Mover::new(
                common,
                series,
                client,
                Chance::new(chance.number()),
            ));
        }
    }
    thread::scope(|scope| {
        let mut at_work = Vec::new();
        for mover in &mut movers {
            at_work.push(scope.spawn(move || watched(common, || mover.work())));
        }
        for owner in owners {
            at_work.push(scope.spawn(move || watched(common, || owner.work())));
        }
        // A panic here, such as a node failing to start, must not hide the clients' violations.
        let passed = panic::catch_unwind(AssertUnwindSafe(|| {
            watched(common, || pass(stage, common, plot))
        }));
        let passed = passed.unwrap_or_else(|panic| Err(Wrong(told(&*panic))));
        let joined = at_work.into_iter().map(|client| {
            let joined = client.join();
            joined.unwrap_or_else(|panic| Err(Wrong(told(&*panic))))
        });
        let complaints = joined.filter_map(Result::err).chain(passed.err());
        let complaints: Vec<_> = complaints.map(|wrong| wrong.0).collect();
        if complaints.is_empty() {
            Ok(())
        } else {
            Err(Wrong(complaints.join("\n\n")))
        }
    })
}

/// Runs the scenario, then heals the cluster unless a violation has been found.
fn pass(
    stage: &mut Stage<'_>,
    common: &Common,
    plot: impl FnOnce(&mut Stage<'_>, &Common),
) -> Result<(), Wrong> {
    plot(stage, common);
    if !common.has_failed.load(Ordering::Acquire) {
        stage.heal();
        common.journal.fault("everything is healed".to_owned());
    }
    common.is_over.store(true, Ordering::Release);
    Ok(())
}

/// Runs `work`, and tells the other threads to stop if it fails or panics.
fn watched(common: &Common, work: impl FnOnce() -> Result<(), Wrong>) -> Result<(), Wrong> {
    let failed = Over(&common.has_failed);
    let worked = work();
    if worked.is_ok() {
        std::mem::forget(failed);
    }
    worked
}

#[expect(
    clippy::print_stderr,
    reason = "a run says how much it has tried: `make chaos` shows it"
)]
fn tell(name: &str, text: &str) {
    eprintln!("chaos: {name}: {text}");
}

fn described(counts: &Counts, judged: &Judged, took: Duration, stage: &Stage<'_>) -> String {
    let read = |counter: &AtomicU64| counter.load(Ordering::Acquire);
    let Counts {
        answered,
        unknown,
        pushed,
        pulled,
        deleted,
        chunks,
        moves,
    } = counts;
    let Judged {
        tags,
        open,
        searched,
        manifests,
        emptied,
    } = judged;
    format!(
        "{} faults in {took:.0?}, {} starts in vain, {} nodes ended on full disks; {} requests \
         answered and {} not; {} images pushed, {} pulled, {} deleted, {} chunks; {} calls on \
         {tags} tags, and {open} writes of unknown outcome, all linearizable ({searched:.1?} of \
         search); {manifests} images there in the end, and no object {emptied:.1?} after all was \
         deleted",
        stage.faults,
        stage.given_up,
        stage.ended_full,
        read(answered),
        read(unknown),
        read(pushed),
        read(pulled),
        read(deleted),
        read(chunks),
        read(moves),
    )
}
