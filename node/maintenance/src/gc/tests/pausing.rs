//! Tests what a pause stops, and when it takes effect.

use super::*;
use crate::gc::Phase;

pub(super) fn paused(is_paused: bool) -> ChangeSettings {
    ChangeSettings {
        collection_paused: Some(is_paused),
        ..ChangeSettings::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_collector_stops_and_a_dry_run_changes_nothing() {
    let mut node = node().await;
    let blob = node.push(b"waiting").await;
    node.drop_blob(&blob).await;
    node.change(paused(true)).await;
    let error = node.collect_once().await.expect_err("it is paused");
    assert!(matches!(error, CollectionError::Paused), "{error}");
    let dry = Run {
        is_dry: true,
        ..Run::default()
    };
    assert_eq!(node.run(dry).await.expect("a dry run").objects, 1);
    assert_eq!(node.stored().await.len(), 1);
    node.change(paused(false)).await;
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!(counts.objects, 1);
}

/// A step can wait for the throttle while an operator's pause is acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn a_pause_cancels_a_step_that_waits_for_the_throttle() {
    let mut node = node().await;
    let blob = node.push(b"waiting").await;
    node.drop_blob(&blob).await;
    // At one item per second, the first step waits for a second.
    let throttle = Throttle::with_limits(1, 100);
    node.pass = Pass::new(node.pass.worker.tools.clone(), throttle);
    let (metadata, progress) = (&node.metadata, &node.progress);
    let pausing = async {
        until("it deletes", async || progress.phase() == Phase::Delete).await;
        let pause = Action::ChangeSettings(paused(true));
        metadata.propose(pause).await
    };
    let (result, is_paused) = tokio::join!(node.pass.delete(Run::default(), progress), pausing);
    is_paused.expect("it is paused");
    let error = result.expect_err("it is paused");
    assert!(matches!(error, CollectionError::Paused), "{error}");
    assert_eq!(node.progress.counts().objects, 0);
}
