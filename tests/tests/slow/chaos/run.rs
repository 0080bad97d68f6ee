//! Drives a chaos run: clients work while faults are injected, and then the final checks run.

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roadstead_tests::seed::Seed;
use roadstead_tests::wait::{self, SetOnDrop};
use roadstead_tests::{Rng, fixture, panic_message};

use super::caller::{Common, Counts, Violation};
use super::fault::Step;
use super::finish::{self, Summary};
use super::mover::{Mover, Series};
use super::owner::Owner;
use super::stage::{ClusterOptions, PADDING, TestCluster, with_nodes};

/// The number of clients that share each tag of a repository.
const MOVERS: usize = 3;

/// How long a fault that the cluster tolerates may keep a node from accepting writes.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// The mix of clients in a run.
#[derive(Debug)]
pub(super) struct ClientMix {
    /// The number of repositories whose tags are moved.
    series: usize,
    owners: usize,
}

impl ClientMix {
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
    Seed::from_env("ROADSTEAD_CHAOS_SEED", "chaos")
}

/// A scenario's handle to the cluster, while clients are running against it.
#[derive(Debug)]
pub(super) struct Scenario<'s, 'n> {
    pub(super) stage: &'s mut TestCluster<'n>,
    common: &'s Common,
    rng: Rng,
}

impl Scenario<'_, '_> {
    /// Returns whether any thread has found a violation, in which case the run can stop.
    fn has_failed(&self) -> bool {
        self.common.has_failed.load(Ordering::Acquire)
    }

    /// Waits for `time`, or until a violation is found.
    pub(super) fn wait(&self, time: Duration) {
        wait::sleep_unless(time, || self.has_failed());
    }

    /// Counts an event as a fault and records it in the journal, which is printed on failure.
    pub(super) fn report(&mut self, text: &str) {
        self.stage.faults += 1;
        self.common.journal.fault(text.to_owned());
    }

    /// Asserts that each of `nodes` acknowledges a write that is sent within [`OUTAGE_MAX`].
    #[track_caller]
    pub(super) fn expect_writes(&mut self, nodes: &[usize]) {
        self.stage.padding += 1;
        let manifest = fixture::index(&[]);
        let accepts_write = |node: usize| {
            let repository = self.common.clients[node].repository(PADDING);
            let request = repository.request("PUT", "manifests/probe");
            let request = request.header("content-type", &manifest.media_type);
            let response = request.body(manifest.bytes()).try_send();
            response.is_ok_and(|response| response.status == 201)
        };
        let mut waiting = nodes.to_vec();
        let accepted = wait::poll(OUTAGE_MAX, || {
            waiting.retain(|node| !accepts_write(*node));
            (waiting.is_empty() || self.has_failed()).then_some(())
        });
        assert!(
            accepted.is_some(),
            "nodes {waiting:?} accept no write for {OUTAGE_MAX:?}\n{}{}",
            self.common.journal.history(PADDING),
            self.stage.logs()
        );
    }

    /// Injects the steps in order.
    pub(super) fn inject(&mut self, steps: &[Step]) {
        let common = self.common;
        let has_failed = || common.has_failed.load(Ordering::Acquire);
        for step in steps {
            if has_failed() {
                return;
            }
            self.stage.restart_exited_nodes();
            let report = |text| common.journal.fault(text);
            self.stage.inject(step, &mut self.rng, &has_failed, &report);
            wait::sleep_unless(step.recovery, has_failed);
        }
    }
}

/// Starts a cluster, runs clients while the faults from `draw` are injected, and runs the final
/// checks.
#[track_caller]
pub(super) fn run_schedule(
    name: &str,
    nodes: usize,
    seed: &Seed,
    draw: impl Fn(&mut Rng) -> Vec<Step> + Sync,
) {
    run_scenario(name, &ClusterOptions::of(nodes), seed, |mut scenario| {
        // Use a separate generator, so that a shorter schedule is a prefix of a longer one.
        let steps = draw(&mut Rng::new(scenario.rng.number()));
        scenario.inject(&steps);
    });
}

/// Like `run_schedule`, with an arbitrary scenario, which must undo its own faults.
#[track_caller]
pub(super) fn run_scenario(
    name: &str,
    options: &ClusterOptions<'_>,
    seed: &Seed,
    script: impl Fn(Scenario<'_, '_>) + Sync,
) {
    match try_run_scenario(&ClientMix::ALL, options, seed, script) {
        Ok(text) => report(name, &text),
        Err(Violation(message)) => panic!("{message}"),
    }
}

/// Like `run_scenario`, but returns a violation instead of panicking. On success, returns a summary of the
/// run.
pub(super) fn try_run_scenario(
    mix: &ClientMix,
    options: &ClusterOptions<'_>,
    seed: &Seed,
    script: impl Fn(Scenario<'_, '_>) + Sync,
) -> Result<String, Violation> {
    with_nodes(options, |mut stage| {
        let mut rng = seed.rng();
        let drawn = Rng::new(rng.number());
        let common = Common::new(stage.clients());
        let began = Instant::now();
        let series: Vec<_> = (0..mix.series).map(Series::new).collect();
        let mut owners: Vec<_> = (0..mix.owners)
            .map(|number| Owner::new(&common, number, Rng::new(rng.number())))
            .collect();
        let begun = series.iter().try_for_each(|it| it.begin(&stage.group));
        let worked = begun.and_then(|()| {
            work(
                &mut stage,
                &common,
                &series,
                &mut owners,
                &mut rng,
                |stage, common| {
                    script(Scenario {
                        stage,
                        common,
                        rng: drawn.clone(),
                    });
                },
            )
        });
        let took = began.elapsed();
        let judged = worked.and_then(|()| finish::check(&stage, &common, &series, &owners));
        let judged =
            judged.map_err(|Violation(message)| Violation(message + "\n" + &stage.logs()))?;
        Ok(format_summary(&common.counts, &judged, took, &stage))
    })
}

/// Runs the clients until the scenario has finished and the cluster is healed.
fn work(
    stage: &mut TestCluster<'_>,
    common: &Common,
    series: &[Series],
    owners: &mut [Owner<'_>],
    rng: &mut Rng,
    script: impl FnOnce(&mut TestCluster<'_>, &Common),
) -> Result<(), Violation> {
    let mut movers = Vec::new();
    for (number, series) in series.iter().enumerate() {
        for client in 0..MOVERS {
            let client = number * MOVERS + client;
            movers.push(Mover::new(common, series, client, Rng::new(rng.number())));
        }
    }
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for mover in &mut movers {
            threads.push(scope.spawn(move || stop_all_on_failure(common, || mover.work())));
        }
        for owner in owners {
            threads.push(scope.spawn(move || stop_all_on_failure(common, || owner.work())));
        }
        // A panic here, such as a node failing to start, must not hide the clients' violations.
        let passed = panic::catch_unwind(AssertUnwindSafe(|| {
            stop_all_on_failure(common, || run_and_heal(stage, common, script))
        }));
        let passed = passed.unwrap_or_else(|panic| Err(Violation(panic_message(&*panic))));
        let joined = threads.into_iter().map(|client| {
            let joined = client.join();
            joined.unwrap_or_else(|panic| Err(Violation(panic_message(&*panic))))
        });
        let messages = joined.filter_map(Result::err).chain(passed.err());
        let messages: Vec<_> = messages.map(|violation| violation.0).collect();
        if messages.is_empty() {
            Ok(())
        } else {
            Err(Violation(messages.join("\n\n")))
        }
    })
}

/// Runs the scenario, then heals the cluster unless a violation has been found.
fn run_and_heal(
    stage: &mut TestCluster<'_>,
    common: &Common,
    script: impl FnOnce(&mut TestCluster<'_>, &Common),
) -> Result<(), Violation> {
    script(stage, common);
    if !common.has_failed.load(Ordering::Acquire) {
        stage.heal();
        common.journal.fault("everything is healed".to_owned());
    }
    common.is_over.store(true, Ordering::Release);
    Ok(())
}

/// Runs `work`, and tells the other threads to stop if it fails or panics.
fn stop_all_on_failure(
    common: &Common,
    work: impl FnOnce() -> Result<(), Violation>,
) -> Result<(), Violation> {
    let failed = SetOnDrop(&common.has_failed);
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
fn report(name: &str, text: &str) {
    eprintln!("chaos: {name}: {text}");
}

fn format_summary(
    counts: &Counts,
    judged: &Summary,
    took: Duration,
    stage: &TestCluster<'_>,
) -> String {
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
    let Summary {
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
        stage.failed_starts,
        stage.disk_full_exits,
        read(answered),
        read(unknown),
        read(pushed),
        read(pulled),
        read(deleted),
        read(chunks),
        read(moves),
    )
}
