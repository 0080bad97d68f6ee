//! A store that refuses deletes: others go on, and nothing is forgotten.

use roadstead_storage::batch_delete::TIMEOUT;

use super::*;
use crate::gc::limits::{COLLECTION_TURN, DELETE_BACKOFF_MIN, DELETED_PER_STEP};

/// Pushes garbage that a later command follows: what the last one has reclaimed stays new.
async fn push_old_garbage(node: &Node, data: &'static [u8]) -> ObjectKey {
    let key = node.push_garbage(data).await;
    node.outlive_holds().await;
    node.change(ChangeSettings::default()).await;
    key
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_cannot_be_deleted_hold_up_no_others_and_are_tried_again() {
    let mut node = node().await;
    let key = node.push_garbage(b"stubborn").await;
    node.store.refuse([key.as_str().to_owned()]);
    node.push_garbage(b"other").await;
    node.look_until("the other goes", |counts, _| counts.objects == 1)
        .await;
    assert_eq!(node.stored().await, [key.as_str().to_owned()].into());
    assert_eq!(node.rows_of_reclaimed().await, 1, "its row stays");
    // It waits longer each time, so that a store that refuses is not asked all the time.
    let asked = node.store.deletes_of(key.as_str());
    for _ in 0..50 {
        node.look().await.expect("a look");
    }
    assert!(node.store.deletes_of(key.as_str()) <= asked + 5);
    assert!(node.progress.counts().failures >= 1);
    node.store.refuse([]);
    node.look_until("it goes after all", |counts, _| counts.objects == 2)
        .await;
    assert_eq!(node.rows_of_reclaimed().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_every_delete_loses_no_row() {
    let mut node = node().await;
    for data in [b"one".as_slice(), b"two", b"three"] {
        node.push_garbage(data).await;
    }
    let all = node.stored().await;
    node.store.refuse(all.clone());
    node.look_until("all were tried", |counts, _| counts.failures >= 3)
        .await;
    assert_eq!(node.stored().await, all);
    assert_eq!(node.rows_of_reclaimed().await, 3);
    // Others are served meanwhile.
    let blob = node.push(b"new").await;
    assert_eq!(node.read(&blob).await, "new");
}

/// Whoever asks again is not told that all is well, since the keys wait for another try.
#[tokio::test(flavor = "multi_thread")]
async fn each_run_tries_what_the_store_refused() {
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

/// However many there are: what waits is passed over, and the next ones are asked for at once.
#[tokio::test(flavor = "multi_thread")]
async fn refused_deletes_leave_the_turn_to_those_behind_them() {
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
    let counts = node.look().await.expect("a look");
    assert_eq!((counts.objects, counts.failures), (1, refusals));
    let _ = tokio::time::timeout(DELETE_BACKOFF_MIN, std::future::pending::<()>()).await;
    let counts = node.look().await.expect("a look");
    assert_eq!(counts.failures, refusals, "each is tried again");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_store_did_not_answer_waits_as_long_as_that_took_and_new_garbage_does_not() {
    let mut node = node().await;
    let key = push_old_garbage(&node, b"stuck").await;
    node.store.spoil_deletes(&key);
    let (store, gate) = (Arc::clone(&node.store), node.store.hold_deletes());
    let answering = async {
        store.wait_for_deletes(1).await;
        let _ = tokio::time::timeout(2 * COLLECTION_TURN, std::future::pending::<()>()).await;
        gate.release();
    };
    let (looked, ()) = tokio::join!(node.look(), answering);
    assert_eq!(looked.expect("a look").failures, 1);
    node.push_garbage(b"other").await;
    let _ = tokio::time::timeout(COLLECTION_TURN, std::future::pending::<()>()).await;
    let counts = node.look().await.expect("a look");
    assert_eq!((counts.objects, counts.failures), (1, 0), "only the other");
    node.look_until("it is asked again", |counts, _| counts.failures >= 2)
        .await;
}

/// Some stores fail a whole call for one key that they cannot delete, or never end it.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_spoils_each_call_keeps_no_other_from_going() {
    let mut node = node().await;
    for data in [b"1", b"2", b"3"] {
        node.push_garbage(data).await;
    }
    let stuck = node.push_garbage(b"stuck").await;
    for data in [b"4", b"5"] {
        node.push_garbage(data).await;
    }
    node.store.spoil_deletes(&stuck);
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!((counts.objects, counts.failures), (5, 1));
    node.store.hang_delete(&stuck);
    node.push_garbage(b"6").await;
    let counts = node.run(Run::default()).await.expect("a run");
    assert_eq!((counts.objects, counts.failures), (1, 1));
    assert_eq!(node.stored().await, [stuck.as_str().to_owned()].into());
}

/// Else one who asks again and again would keep everything behind them from going.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_goes_on_behind_what_the_store_did_not_answer() {
    // A step is one object there.
    let mut node = slow_node().await;
    let stuck = push_old_garbage(&node, b"stuck").await;
    node.store.spoil_deletes(&stuck);
    push_old_garbage(&node, b"behind").await;
    for expected in [(0, 1), (1, 1)] {
        let counts = node.run(Run::default()).await.expect("a run");
        assert_eq!((counts.objects, counts.failures), expected);
    }
}

/// Else hundreds of them in a row would keep what is behind them for many minutes.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_that_hangs_does_not_get_the_patience_of_a_round() {
    let mut node = node().await;
    let stuck = push_old_garbage(&node, b"stuck").await;
    node.store.spoil_deletes(&stuck);
    assert_eq!(node.look().await.expect("a look").failures, 1);
    node.store.hang_delete(&node.push_garbage(b"hanging").await);
    let store = Arc::clone(&node.store);
    // The round that follows asks for the first key again.
    let asked_again = until("a round begins", async || {
        store.deletes_of(stuck.as_str()) > 1
    });
    let began = Instant::now();
    tokio::select! {
        _ = node.look() => {}
        () = asked_again => {}
    }
    let took = began.elapsed();
    assert!((TIMEOUT..2 * TIMEOUT).contains(&took), "{took:?}");
}
