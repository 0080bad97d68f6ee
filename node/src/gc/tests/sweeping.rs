//! Tests that the actor's workers do not wait for each other, and what a sweep deletes.

use actix_rt::{Arbiter, System};
use roadstead_proto::rpc::metadata::ConfirmVerified;
use tokio::runtime::Builder;

use super::*;
use crate::config::UploadPurging;
use crate::gc::limits::COLLECTED_PER_STEP;
use crate::gc::{Collector, CollectorOptions};
use crate::runtime::Arbiters;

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
        let collector = Collector::start(
            node.pass.tools.clone(),
            options,
            Arc::new(Metrics::new()),
            &Arbiters::new(vec![arbiter.handle()]),
            handle.clone(),
        );
        test(node, collector).await;
    });
    runtime.shutdown_background();
}

#[test]
fn a_hanging_sweep_blocks_only_other_sweeps() {
    let prepare = |node: &Node| node.store.hang_listings();
    with_collector(
        Duration::from_millis(1),
        prepare,
        async |node, collector| {
            until("a sweep begins", async || {
                collector.progress().phase() == Phase::Sweep
            })
            .await;
            let listings = node.store.listings();
            node.push_garbage(b"let go of").await;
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

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_not_listed_while_collection_is_paused() {
    let mut node = node().await;
    node.change(pausing::paused(true)).await;
    let run = Run {
        sweep: true,
        ..Run::default()
    };
    let before = node.store.listings();
    let ended = node.pass.sweep(run, &node.progress).await;
    assert!(matches!(ended, Err(CollectionError::Paused)), "{ended:?}");
    assert_eq!(node.store.listings(), before);
    assert_eq!(node.progress.swept(), None, "no sweep is reported");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_deletes_more_orphans_than_fit_in_one_batch() {
    let mut node = node().await;
    let count = COLLECTED_PER_STEP + 8;
    for _ in 0..count {
        let writer = node.store.create(&fresh_key()).await.expect("a writer");
        writer.finish().await.expect("an object");
    }
    let sweep = Run {
        sweep: true,
        ..Run::default()
    };
    let swept = node.run(sweep).await.expect("a sweep");
    assert_eq!(swept.orphans, count as u64);
    assert!(node.stored().await.is_empty());
}

/// The error makes the actor retry soon instead of after `gc.sweep`.
#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_reports_refused_deletes() {
    let mut node = node().await;
    let orphan = fresh_key();
    let writer = node.store.create(&orphan).await.expect("a writer");
    writer.finish().await.expect("an object");
    let sweep = Run {
        sweep: true,
        ..Run::default()
    };
    for (refused, is_done) in [(vec![orphan.as_str().to_owned()], false), (vec![], true)] {
        node.store.refuse(refused);
        let swept = node.pass.sweep(sweep, &node.progress).await;
        assert_eq!(swept.expect("a sweep").check().is_ok(), is_done);
        let reported = node.progress.swept().expect("a report");
        assert_eq!(reported.error.is_none(), is_done, "{reported:?}");
    }
    assert!(node.stored().await.is_empty());
}

/// This happens when the metadata was copied or rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn does_not_sweep_objects_that_newer_metadata_may_reference() {
    let mut node = node().await;
    let sweep = Run {
        sweep: true,
        ..Run::default()
    };
    for _ in 0..3 {
        divergence::leave(&node.pass.tools.guard)
            .await
            .expect("a heartbeat");
    }
    node.run(sweep).await.expect("its own heartbeats are known");
    let settings = node.metadata.read(|view| read::settings(view)).await;
    let settings = settings.expect("they can be read").expect("there are some");
    let beat = path::heartbeats(&settings.cluster_id, settings.incarnation);
    for key in [format!("{beat}99"), fresh_key().as_str().to_owned()] {
        let writer = node.store.create(&key.parse().expect("a key")).await;
        writer.expect("a writer").finish().await.expect("an object");
    }
    for _ in 0..2 {
        let ended = node.run(sweep).await;
        assert!(
            matches!(ended, Err(CollectionError::Unverified)),
            "{ended:?}"
        );
        // The node with the newer metadata is still running.
        divergence::leave(&node.pass.tools.guard)
            .await
            .expect("a heartbeat");
    }
    assert_eq!(node.stored().await.len(), 1);
    let verified = Action::ConfirmVerified(ConfirmVerified { outruns: 1 });
    node.metadata.propose(verified).await.expect("it is noted");
    assert_eq!(node.run(sweep).await.expect("a sweep").orphans, 1);
}
