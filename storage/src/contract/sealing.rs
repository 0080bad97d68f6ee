//! Guarantees about sealing: checkpoints that store a small upload as the final object.
//!
//! A driver that never seals trivially passes the tests that need a sealed writer.

use super::resuming::begin;
use super::taking_over::append_rest;
use super::{Differences, assert_content, assert_kind, entries, key, pattern, remove, write};
use crate::store::BlobStore;

/// On a driver that seals, a checkpoint of a few bytes makes the object readable. On other drivers,
/// nothing is readable yet. `finish` works in both cases.
pub async fn small_checkpoint_seals_where_the_driver_does(
    store: &dyn BlobStore,
    differences: &Differences,
) {
    let (key, bytes) = (key("objects/a"), pattern(10));
    let mut writer = store.create(&key).await.expect("create");
    assert!(!writer.is_sealed(), "only a checkpoint seals");
    write(&mut writer, &bytes).await;
    assert!(!writer.is_sealed(), "only a checkpoint seals");
    writer.checkpoint().await.expect("checkpoint");
    assert_eq!(writer.is_sealed(), differences.seals_small_objects);
    let listed = entries(store, "").await;
    assert_eq!(listed.len(), 1, "{listed:?}");
    assert_eq!(listed[0].unfinished, !writer.is_sealed());
    if writer.is_sealed() {
        assert_content(store, &key, &bytes).await;
    } else {
        assert_kind(store.size(&key).await, "not_found");
    }
    assert_eq!(writer.finish().await.expect("finish"), 10);
    assert_content(store, &key, &bytes).await;
    remove(store, &[key]).await;
}

/// A sealed writer rejects further bytes, but all its other methods keep working.
pub async fn sealed_writer_refuses_bytes_and_is_not_stopped(
    store: &dyn BlobStore,
    differences: &Differences,
) {
    if !differences.seals_small_objects {
        return;
    }
    let (key, bytes) = (key("objects/a"), pattern(10));
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &bytes).await;
    let sealing = writer.checkpoint().await.expect("checkpoint");
    assert_eq!(sealing.offset(), 10);
    for _ in 0..2 {
        assert_kind(writer.write(pattern(3)).await, "sealed");
        assert_eq!((writer.offset(), writer.is_sealed()), (10, true));
        let again = writer.checkpoint().await.expect("checkpoint");
        assert_eq!(again.offset(), 10);
        let applied = writer.checkpoint_applied().await;
        applied.expect("checkpoint_applied");
    }
    assert_eq!(writer.finish().await.expect("finish"), 10);
    assert_content(store, &key, &bytes).await;
    remove(store, &[key]).await;
}

/// Resuming a sealed upload returns a sealed writer, whether or not the upload was finished.
pub async fn sealed_upload_is_resumed_sealed(store: &dyn BlobStore, differences: &Differences) {
    if !differences.seals_small_objects {
        return;
    }
    let (key, bytes) = (key("objects/a"), pattern(10));
    let checkpoint = begin(store, &key, &bytes).await;
    for _ in 0..2 {
        let mut writer = store.resume(&key, &checkpoint).await.expect("resume");
        assert_eq!((writer.offset(), writer.is_sealed()), (10, true));
        assert_kind(writer.write(pattern(3)).await, "sealed");
        assert_eq!(writer.finish().await.expect("finish"), 10);
        assert_content(store, &key, &bytes).await;
    }
    remove(store, &[key]).await;
}

/// An upload can continue under a fresh key while its sealed writer is open, and that writer can
/// still finish.
pub async fn sealed_object_stays_when_the_upload_moves_on(
    store: &dyn BlobStore,
    differences: &Differences,
) {
    if !differences.seals_small_objects {
        return;
    }
    let (from, to, whole) = (key("objects/former"), key("objects/fresh"), pattern(2_000));
    let bytes = whole.slice(..10);
    let mut sealed = store.create(&from).await.expect("create");
    write(&mut sealed, &bytes).await;
    let checkpoint = sealed.checkpoint().await.expect("checkpoint");
    let taken = store.take_over(&from, &checkpoint, &to).await;
    let mut writer = taken.expect("take_over");
    assert_eq!(writer.offset(), 10);
    append_rest(&mut writer, &whole).await;
    assert_eq!(sealed.finish().await.expect("finish"), 10);
    assert_eq!(writer.finish().await.expect("finish"), 2_000);
    assert_content(store, &from, &bytes).await;
    assert_content(store, &to, &whole).await;
    remove(store, &[from, to]).await;
}

/// `discard_unfinished` keeps a sealed object.
pub async fn sealed_object_is_no_unfinished_write(
    store: &dyn BlobStore,
    differences: &Differences,
) {
    if !differences.seals_small_objects {
        return;
    }
    let (key, bytes) = (key("objects/a"), pattern(10));
    let checkpoint = begin(store, &key, &bytes).await;
    let discarded = store.discard_unfinished(std::slice::from_ref(&key)).await;
    assert!(discarded.iter().all(Result::is_ok), "{discarded:?}");
    let writer = store.resume(&key, &checkpoint).await.expect("resume");
    assert_eq!(writer.finish().await.expect("finish"), 10);
    assert_content(store, &key, &bytes).await;
    remove(store, &[key]).await;
}

/// An upload that was taken over never seals, even after a resume, so sealing moves an upload to a
/// fresh key only once.
pub async fn taken_over_upload_is_not_sealed(store: &dyn BlobStore, _: &Differences) {
    let (from, to, whole) = (key("objects/former"), key("objects/fresh"), pattern(40));
    let checkpoint = begin(store, &from, &whole.slice(..10)).await;
    let taken = store.take_over(&from, &checkpoint, &to).await;
    let mut writer = taken.expect("take_over");
    for end in [10, 20, 30] {
        let start = usize::try_from(writer.offset()).expect("small");
        write(&mut writer, &whole.slice(start..end)).await;
        let checkpoint = writer.checkpoint().await.expect("checkpoint");
        assert!(!writer.is_sealed(), "at {end}");
        assert_kind(store.size(&to).await, "not_found");
        let applied = writer.checkpoint_applied().await;
        applied.expect("checkpoint_applied");
        drop(writer);
        writer = store.resume(&to, &checkpoint).await.expect("resume");
        assert!(!writer.is_sealed(), "resumed at {end}");
    }
    append_rest(&mut writer, &whole).await;
    assert_eq!(writer.finish().await.expect("finish"), 40);
    assert_content(store, &to, &whole).await;
    remove(store, &[from, to]).await;
}
