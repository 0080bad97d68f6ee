//! Tests what a sweep deletes, and when it must not run.

use roadstead_proto::rpc::metadata::ConfirmVerified;

use super::*;
use crate::gc::limits::COLLECTED_PER_STEP;

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_not_listed_while_collection_is_paused() {
    let mut node = node().await;
    node.change(pausing::paused(true)).await;
    let run = Run {
        sweep: true,
        ..Run::default()
    };
    let before = node.store.listings();
    let result = node.pass.sweep(run, &node.progress).await;
    assert!(matches!(result, Err(CollectionError::Paused)), "{result:?}");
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
        divergence::write_heartbeat(&node.pass.worker.tools.guard)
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
        let result = node.run(sweep).await;
        assert!(
            matches!(result, Err(CollectionError::Unverified)),
            "{result:?}"
        );
        // The node with the newer metadata is still running.
        divergence::write_heartbeat(&node.pass.worker.tools.guard)
            .await
            .expect("a heartbeat");
    }
    assert_eq!(node.stored().await.len(), 1);
    let verified = Action::ConfirmVerified(ConfirmVerified { outruns: 1 });
    node.metadata.propose(verified).await.expect("it is noted");
    assert_eq!(node.run(sweep).await.expect("a sweep").orphans, 1);
}
