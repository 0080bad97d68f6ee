//! Many clients push, delete and re-push the same content while GC runs at full speed and the
//! registry is killed periodically.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roadstead_tests::wait::{self, SetOnDrop};
use roadstead_tests::{Registry, Rng, Setup, panic_message, process};

use super::content::Contents;
use super::deleter::Deleter;
use super::end::{self, Summary};
use super::history::History;
use super::seed::{self, kills, operations};
use super::verifier::verify;
use super::worker::{Common, Counts, Worker};

const CLIENTS: usize = 8;
/// The number of repositories per client. Each has only one writer.
const REPOSITORIES: usize = 2;

/// A timeout longer than any run. Reaching it indicates a hang.
const RUN_MAX: Duration = Duration::from_secs(6 * 60 * 60);
/// The maximum delay between the operation at which a kill is due and the kill.
const KILL_DELAY: Duration = Duration::from_millis(300);
/// The maximum delay before a starting process is killed.
const STARTUP_KILL_DELAY: Duration = Duration::from_millis(200);

const COLLECTION: &str = "\
grace: 1s
readingdelay: 0s
rate: 100000
sweep: 2s
untagged:
  policy: expire
  age: 2s";

const STORAGE: &str = "\
delete:
  enabled: true
maintenance:
  uploadpurging:
    enabled: true
    age: 20s
    interval: 2s";

fn setup(admin_address: &str) -> Setup {
    Setup::empty()
        .with_data_in("{folder}/data")
        .with("storage", STORAGE)
        .with("http", "addr: 127.0.0.1:{port}")
        .with_debug()
        .with("gc", COLLECTION)
        .variable("REGISTRY_CLUSTER_ADMIN_ADDR", admin_address)
        .variable("REGISTRY_GC_DUTYCYCLE", "100")
}

fn common(registry: &Registry, admin_address: &str) -> Common {
    let names = (0..CLIENTS)
        .flat_map(|client| (0..REPOSITORIES).map(move |number| name(client, number)))
        .collect();
    Common {
        contents: Contents::new(),
        history: History::new(),
        client: registry.client().with_keep_alive(),
        deleter: Deleter {
            address: admin_address.to_owned(),
        },
        names,
        operations: AtomicU64::new(0),
        operations_max: operations(),
        requests: AtomicU64::new(0),
        downs: AtomicU64::new(0),
        is_over: AtomicBool::new(false),
        counts: Counts::default(),
    }
}

fn name(client: usize, number: usize) -> String {
    format!("collect/{client}/{number}")
}

#[test]
fn stress_leaves_exactly_the_referenced_blobs() {
    let seed = seed::from_env();
    let mut rng = seed.rng();
    let admin_address = format!("127.0.0.1:{}", process::free_port());
    let mut registry = Registry::start(setup(&admin_address));
    let common = common(&registry, &admin_address);
    let mut workers: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let names: Vec<_> = (0..REPOSITORIES)
                .map(|number| name(client, number))
                .collect();
            Worker::new(&common, &names, Rng::new(rng.number()))
        })
        .collect();
    let began = Instant::now();
    let ended = run(&mut registry, &common, &mut workers, &mut rng)
        .and_then(|()| settle(&mut workers))
        .and_then(|()| {
            let took = began.elapsed();
            let requests = common.requests.load(Ordering::Acquire);
            let counted = end::check(&registry, &mut workers)?;
            Ok((took, requests, counted))
        });
    match ended {
        Ok((took, requests, counted)) => {
            report(&common, took, requests, &counted);
            common.counts.assert_coverage(common.operations_max);
        }
        Err(message) => panic!("{message}\n{}", registry.logs()),
    }
}

/// Runs the clients while killing the registry periodically.
fn run(
    registry: &mut Registry,
    common: &Common,
    workers: &mut [Worker<'_>],
    rng: &mut Rng,
) -> Result<(), String> {
    thread::scope(|scope| {
        let threads: Vec<_> = workers
            .iter_mut()
            .map(|worker| {
                scope.spawn(|| {
                    let over = SetOnDrop(&common.is_over);
                    let worked = worker.work();
                    if worked.is_ok() {
                        // Let the other workers continue.
                        std::mem::forget(over);
                    }
                    worked
                })
            })
            .collect();
        let verifier = Rng::new(rng.number());
        let verifying = scope.spawn(|| {
            let verified = verify(common, verifier);
            if verified.is_err() {
                common.is_over.store(true, Ordering::Release);
            }
            verified
        });
        let killed = kill_periodically(registry, common, rng);
        if killed.is_err() {
            common.is_over.store(true, Ordering::Release);
        }
        let worked = threads.into_iter().map(|worker| {
            let joined = worker.join();
            joined.unwrap_or_else(|panic| {
                let text = panic_message(&*panic);
                let history = common.history.of_text(&text);
                Err(format!("{text}\n{history}"))
            })
        });
        let mut problems: Vec<_> = worked.filter_map(Result::err).chain(killed.err()).collect();
        let verified = verifying.join();
        let verified = verified.unwrap_or_else(|panic| Err(panic_message(&*panic)));
        problems.extend(verified.err());
        if problems.is_empty() {
            Ok(())
        } else {
            Err(problems.join("\n\n"))
        }
    })
}

fn kill_periodically(
    registry: &mut Registry,
    common: &Common,
    rng: &mut Rng,
) -> Result<(), String> {
    let (kills, most) = (kills(), common.operations_max);
    for kill in 1..=kills {
        let due = most * kill / (kills + 1);
        let outcome = wait::poll(RUN_MAX, || {
            let is_over = common.is_over.load(Ordering::Acquire);
            let is_due = common.operations.load(Ordering::Acquire) >= due;
            (is_over || is_due).then_some(is_over)
        });
        match outcome {
            Some(false) => {}
            // A client has found a violation and reports it itself.
            Some(true) => return Ok(()),
            None => return Err(format!("after {RUN_MAX:?} there were not {due} operations")),
        }
        wait::sleep_random(rng, KILL_DELAY);
        common.downs.fetch_add(1, Ordering::AcqRel);
        registry.kill();
        if rng.percent(30) {
            registry.spawn();
            wait::sleep_random(rng, STARTUP_KILL_DELAY);
            registry.kill();
        }
        registry.try_run()?;
        common.downs.fetch_add(1, Ordering::AcqRel);
    }
    Ok(())
}

/// Resolves all unknown outcomes after the last kill.
fn settle(workers: &mut [Worker<'_>]) -> Result<(), String> {
    workers.iter_mut().try_for_each(Worker::recover)
}

#[expect(
    clippy::print_stderr,
    reason = "a run says how much it has tried: `make collect` shows it"
)]
fn report(common: &Common, took: Duration, requests: u64, counted: &Summary) {
    let read = |counter: &AtomicU64| counter.load(Ordering::Acquire);
    let Counts {
        pushed,
        found,
        found_late,
        missed_late,
        raced: met,
        mounted,
        manifests,
        expired,
        pulled,
        repositories,
        verified,
    } = &common.counts;
    eprintln!(
        "collect: {} operations, {requests} requests, {} kills in {took:.0?}; in the end \
         {} objects of {} manifests, counted after {:.0?}; the last process \
         deleted {} objects and {} orphans",
        common.operations_max,
        read(&common.downs) / 2,
        counted.objects,
        counted.manifests,
        counted.took,
        counted.deleted,
        counted.orphans,
    );
    eprintln!(
        "collect: blobs pushed {}, mounted {}, found {}; asked for at the end of their time: {} \
         there, {} gone, {} used as it ended; manifests taken {}, found expired {}, \
         pulled {}; repositories deleted {}; store and metadata compared {} times",
        read(pushed),
        read(mounted),
        read(found),
        read(found_late),
        read(missed_late),
        read(met),
        read(manifests),
        read(expired),
        read(pulled),
        read(repositories),
        read(verified),
    );
}
