//! Tests how the actor shares its workers between scheduled jobs and requested runs.

use std::cell::Cell;

use actix_rt::{Arbiter, System};
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::Arbiters;
use roadstead_config::UploadPurging;
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use tokio::runtime::Builder;

use super::*;
use crate::gc::limits::COLLECTOR_MAILBOX;

const SWEEP: Run = Run {
    is_dry: false,
    uploads: false,
    manifests: false,
    sweep: true,
    is_awaited: true,
};

/// An interval that never elapses during a test.
const NEVER: Duration = Duration::from_secs(1_000_000);

/// Runs `test` while a collector runs as it does in a node. `prepare` is called before the
/// collector starts.
fn with_collector(
    sweep: Duration,
    prepare: impl FnOnce(&Node),
    test: impl AsyncFnOnce(Node, Collector),
) {
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let handle = runtime.handle().clone();
    System::new().block_on(async {
        let node = handle.spawn(node()).await.expect("a node");
        prepare(&node);
        let arbiter = Arbiter::new();
        let options = CollectorOptions {
            rate: 100_000,
            sweep,
            untagged_look: NEVER,
            purging: UploadPurging {
                is_enabled: false,
                age: NEVER,
                interval: NEVER,
                is_dry_run: false,
                is_given: false,
            },
            is_read_only: false,
        };
        let collector = Collector::spawn(
            node.pass.worker.tools.clone(),
            options,
            100,
            &Arbiters::new(vec![arbiter.handle()]),
            handle.clone(),
        );
        test(node, collector).await;
        arbiter.stop();
        arbiter.join().expect("the collector's thread ends");
    });
    // A database that is still closing when the process exits would abort it.
    runtime.shutdown_timeout(Duration::from_secs(10));
}

#[test]
fn a_hanging_sweep_blocks_only_other_sweeps() {
    let before = Cell::new(0);
    let prepare = |node: &Node| {
        node.store.hang_listings();
        before.set(node.store.listings());
    };
    with_collector(
        Duration::from_millis(1),
        prepare,
        async |node, collector| {
            // The phase changes before the sweep starts its listing.
            let listings = before.get() + 1;
            until("a sweep lists the store", async || {
                collector.progress().phase() == Phase::Sweep && node.store.listings() == listings
            })
            .await;
            node.push_garbage(b"unreferenced").await;
            until("it is collected", async || {
                let result = collector.collect(Run::default()).ended.await;
                result.expect("it does not panic").expect("a cycle");
                collector.progress().counts().objects > 0
            })
            .await;
            assert_eq!(node.reclaimed_rows().await, 0);
            assert_eq!(node.store.listings(), listings, "it continues");

            // A requested sweep waits for the running one, and reports that it is waiting.
            let another = collector.collect(Run {
                sweep: true,
                ..Run::default()
            });
            until("it waits", async || {
                another.progress.phase() == Phase::AwaitSweep
            })
            .await;
            assert_eq!(another.progress.swept(), None, "that one is not its own");
        },
    );
}

#[test]
fn a_hanging_delete_does_not_block_scans() {
    with_collector(
        NEVER,
        |_| {},
        async |node, collector| {
            let gate = node.store.hold_deletes();
            node.push_garbage(b"stuck").await;
            node.store.wait_for_deletes(1).await;
            node.push(b"unused").await;
            until("its link is condemned", async || {
                collector.progress().counts().links == 1
            })
            .await;
            assert_eq!(collector.progress().counts().objects, 0, "it hangs");
            gate.release();
            until("both objects are deleted", async || {
                collector.progress().counts().objects == 2
            })
            .await;
        },
    );
}

#[test]
fn queued_runs_are_bounded_and_block_neither_dry_runs_nor_status() {
    let prepare = |node: &Node| node.store.hang_listings();
    with_collector(NEVER, prepare, async |node, collector| {
        let before = node.store.listings();
        let runs: Vec<_> = (1..COLLECTOR_MAILBOX)
            .map(|_| collector.collect(SWEEP))
            .collect();
        until("one run sweeps and the others wait", async || {
            let phases = runs.iter().map(|run| run.progress.phase());
            let waiting = phases.filter(|phase| *phase == Phase::AwaitSweep).count();
            waiting == runs.len() - 1 && node.store.listings() == before + 1
        })
        .await;

        let _dry = collector.collect(Run {
            is_dry: true,
            ..SWEEP
        });
        until("the dry run lists the store", async || {
            node.store.listings() == before + 2
        })
        .await;

        let excess = collector.collect(SWEEP).ended.await.expect("no panic");
        assert!(
            matches!(excess, Err(RegistryError::TooMany(_))),
            "{excess:?}"
        );
        let status = collector.status().await.expect("a status");
        assert!(status.is_leader);
    });
}

#[test]
fn a_worker_is_replaced_after_a_panic() {
    let prepare = |node: &Node| node.store.panic_on_next_delete();
    with_collector(NEVER, prepare, async |node, collector| {
        let key = node.push_garbage(b"garbage").await;
        until("a new deleter deletes the object", async || {
            collector.progress().counts().objects == 1
        })
        .await;
        assert_eq!(node.store.deletes_of(key.as_str()), 2);
        assert!(node.stored().await.is_empty());
    });
}

#[test]
fn a_failed_run_returns_its_worker_and_a_stopped_collector_takes_no_step() {
    with_collector(
        NEVER,
        |_| {},
        async |node, collector| {
            let run = async || collector.collect(SWEEP).ended.await.expect("no panic");
            let assert_fails = async |expected: CollectionError| match run().await {
                Err(RegistryError::CollectionStopped(why)) => assert_eq!(why, expected.to_string()),
                other => panic!("{other:?}"),
            };
            collector.set_paused(true).await.expect("it pauses");
            node.push_garbage(b"garbage").await;
            assert_fails(CollectionError::Paused).await;
            assert_eq!(node.stored().await.len(), 1);

            collector.set_paused(false).await.expect("it resumes");
            run().await.expect("a run");
            assert!(node.stored().await.is_empty());

            collector.stop();
            node.push_garbage(b"late").await;
            assert_fails(CollectionError::Stopping).await;
            assert_eq!(node.stored().await.len(), 1);
        },
    );
}

#[test]
fn an_abandoned_forced_run_does_not_start() {
    with_collector(
        NEVER,
        |_| {},
        async |node, collector| {
            let gate = node.store.hold_deletes();
            node.push_garbage(b"stuck").await;
            node.store.wait_for_deletes(1).await;
            let force = || {
                collector
                    .force(FreeSpaceRequest::default())
                    .expect("a writable node")
            };
            let (queued, guard) = force();
            until("it waits", async || {
                queued.progress.phase() == Phase::AwaitDeletes
            })
            .await;
            drop(guard);
            gate.release();
            assert!(queued.ended.await.expect("it does not panic").is_err());
            assert_eq!(queued.progress.counts(), Counts::default());

            let (attended, _guard) = force();
            attended
                .ended
                .await
                .expect("it does not panic")
                .expect("a run");
        },
    );
}
