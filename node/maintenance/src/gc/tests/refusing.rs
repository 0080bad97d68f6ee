//! Tests a store that refuses deletes: other objects are still deleted, and no record is lost.

use roadstead_storage::batch_delete::TIMEOUT;

use super::*;
use crate::gc::limits::{COLLECTION_TURN, DELETE_BACKOFF_MIN, DELETED_PER_STEP};

/// Pushes garbage and then commits another command, because objects reclaimed by the latest command
/// still count as new.
async fn push_old_garbage(node: &Node, data: &'static [u8]) -> ObjectKey {
    let key = node.push_garbage(data).await;
    node.wait_for_holds_to_expire().await;
    node.change(ChangeSettings::default()).await;
    key
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_keys_block_no_others_and_are_retried() {
    let mut node = node().await;
    let key = node.push_garbage(b"stubborn").await;
    node.store.refuse([key.as_str().to_owned()]);
    node.push_garbage(b"other").await;
    node.collect_until("the other is deleted", |counts, _| counts.objects == 1)
        .await;
    assert_eq!(node.stored().await, [key.as_str().to_owned()].into());
    assert_eq!(node.reclaimed_rows().await, 1, "its row stays");
    // Retries back off, so that a failing store is not flooded with requests.
    let requested = node.store.deletes_of(key.as_str());
    for _ in 0..50 {
        node.collect_once().await.expect("a cycle");
    }
    assert!(node.store.deletes_of(key.as_str()) <= requested + 5);
    assert!(node.progress.counts().failures >= 1);
    node.store.refuse([]);
    node.collect_until("the retry succeeds", |counts, _| counts.objects == 2)
        .await;
    assert_eq!(node.reclaimed_rows().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_every_delete_loses_no_row() {
    let mut node = node().await;
    for data in [b"one".as_slice(), b"two", b"three"] {
        node.push_garbage(data).await;
    }
    let all = node.stored().await;
    node.store.refuse(all.clone());
    node.collect_until("all were tried", |counts, _| counts.failures >= 3)
        .await;
    assert_eq!(node.stored().await, all);
    assert_eq!(node.reclaimed_rows().await, 3);
    // Pushes and pulls still work.
    let blob = node.push(b"new").await;
    assert_eq!(node.read(&blob).await, "new");
}

/// A repeated run must not report success while the keys are still waiting for a retry.
#[tokio::test(flavor = "multi_thread")]
async fn each_run_retries_refused_deletes() {
    let mut node = node().await;
    let key = node.push_garbage(b"stuck").await;
    node.store.refuse([key.as_str().to_owned()]);
    for _ in 0..3 {
        let counts = node.run(Run::default()).await.expect("a run");
        assert_eq!((counts.objects, counts.failures), (0, 1));
    }
    node.store.refuse([]);
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!((counts.objects, counts.failures), (1, 0));
}

/// The deleter skips any number of refused objects and continues with the next ones immediately.
#[tokio::test(flavor = "multi_thread")]
async fn a_turn_continues_past_refused_deletes() {
    let mut node = node().await;
    let mut refused = Vec::new();
    for number in 0..2 * DELETED_PER_STEP {
        let key = node
            .push_garbage(number.to_string().leak().as_bytes())
            .await;
        refused.push(key.as_str().to_owned());
    }
    let refusals = refused.len() as u64;
    node.store.refuse(refused);
    let now_ms = node.metadata.cluster_time().await.expect("a leader");
    until("time has passed", async || {
        node.metadata.cluster_time().await.expect("a leader") > now_ms
    })
    .await;
    node.push_garbage(b"last").await;
    let counts = node.collect_once().await.expect("a cycle");
    assert_eq!((counts.objects, counts.failures), (1, refusals));
    // Longer than the first backoff with its jitter.
    let _ = tokio::time::timeout(DELETE_BACKOFF_MIN * 3 / 2, std::future::pending::<()>()).await;
    let counts = node.collect_once().await.expect("a cycle");
    assert_eq!(counts.failures, refusals, "each is tried again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_delays_retries_but_not_new_garbage() {
    let mut node = node().await;
    let key = push_old_garbage(&node, b"stuck").await;
    node.store.fail_batches_with(&key);
    let (store, gate) = (Arc::clone(&node.store), node.store.hold_deletes());
    let responding = async {
        store.wait_for_deletes(1).await;
        let _ = tokio::time::timeout(2 * COLLECTION_TURN, std::future::pending::<()>()).await;
        gate.release();
    };
    let (result, ()) = tokio::join!(node.collect_once(), responding);
    assert_eq!(result.expect("a cycle").failures, 1);
    node.push_garbage(b"other").await;
    let _ = tokio::time::timeout(COLLECTION_TURN, std::future::pending::<()>()).await;
    let counts = node.collect_once().await.expect("a cycle");
    assert_eq!((counts.objects, counts.failures), (1, 0), "only the other");
    node.collect_until("it is retried", |counts, _| counts.failures >= 2)
        .await;
}

/// Some stores fail or hang a whole batch because of one key that they cannot delete.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_fails_its_batch_blocks_no_others() {
    let mut node = node().await;
    for data in [b"1", b"2", b"3"] {
        node.push_garbage(data).await;
    }
    let stuck = node.push_garbage(b"stuck").await;
    for data in [b"4", b"5"] {
        node.push_garbage(data).await;
    }
    node.store.fail_batches_with(&stuck);
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!((counts.objects, counts.failures), (5, 1));
    node.store.hang_delete(&stuck);
    node.push_garbage(b"6").await;
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!((counts.objects, counts.failures), (1, 1));
    assert_eq!(node.stored().await, [stuck.as_str().to_owned()].into());
}

/// If each run restarted at the stuck object, repeated runs would starve the objects after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_resumes_after_the_objects_that_timed_out() {
    // At this rate, each step deletes one object.
    let mut node = slow_node().await;
    let stuck = push_old_garbage(&node, b"stuck").await;
    node.store.fail_batches_with(&stuck);
    push_old_garbage(&node, b"behind").await;
    for expected in [(0, 1), (1, 1)] {
        let counts = node.run(Run::default()).await.expect("a run");
        assert_eq!((counts.objects, counts.failures), expected);
    }
}

/// With the longer timeout, hundreds of hanging keys would delay the objects after them for many
/// minutes.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_that_hangs_gets_the_short_timeout() {
    let mut node = node().await;
    let stuck = push_old_garbage(&node, b"stuck").await;
    node.store.fail_batches_with(&stuck);
    assert_eq!(node.collect_once().await.expect("a cycle").failures, 1);
    node.store.hang_delete(&node.push_garbage(b"hanging").await);
    let store = Arc::clone(&node.store);
    // The following round retries the first key.
    let retried = until("a round begins", async || {
        store.deletes_of(stuck.as_str()) > 1
    });
    let started = Instant::now();
    tokio::select! {
        _ = node.collect_once() => {}
        () = retried => {}
    }
    let elapsed = started.elapsed();
    assert!((TIMEOUT..2 * TIMEOUT).contains(&elapsed), "{elapsed:?}");
}
