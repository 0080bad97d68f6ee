//! Guarantees about writing and deleting an object.

use bytes::Bytes;

use super::{
    Differences, appendable_checkpoint, assert_content, assert_kind, entries, get, key, pattern,
    put, remove, write,
};
use crate::store::BlobStore;

/// A finished object can be read back and has the correct size.
pub async fn finished_object_is_readable(store: &dyn BlobStore, _: &Differences) {
    let (key, bytes) = (key("objects/a"), pattern(300_000));
    put(store, &key, &bytes).await;
    assert_content(store, &key, &bytes).await;
    remove(store, &[key]).await;
}

/// An object may be empty.
pub async fn empty_object_is_an_object(store: &dyn BlobStore, _: &Differences) {
    let key = key("objects/empty");
    let writer = store.create(&key).await.expect("create");
    assert_eq!(writer.finish().await.expect("finish"), 0);
    assert_content(store, &key, &Bytes::new()).await;
    assert_eq!(entries(store, "").await.len(), 1);
    remove(store, &[key]).await;
}

/// Nothing is readable under a key before `checkpoint` or `finish`.
pub async fn nothing_is_readable_before_checkpoint_or_finish(
    store: &dyn BlobStore,
    _: &Differences,
) {
    let (key, bytes) = (key("objects/a"), pattern(3_000_000));
    let mut writer = store.create(&key).await.expect("create");
    assert_kind(get(store, &key).await, "not_found");
    write(&mut writer, &bytes).await;
    assert_kind(get(store, &key).await, "not_found");
    assert_kind(store.size(&key).await, "not_found");
    writer.finish().await.expect("finish");
    assert_content(store, &key, &bytes).await;
    remove(store, &[key]).await;
}

/// Writes of any size, including empty ones, are concatenated in order.
pub async fn writes_of_any_size_keep_their_order(store: &dyn BlobStore, _: &Differences) {
    let (key, bytes) = (key("objects/a"), pattern(5_000_000));
    let mut writer = store.create(&key).await.expect("create");
    let mut rest = bytes.clone();
    let sizes = [1, 0, 7, 4095, 4096, 65_536, 1_048_576, 1_048_577, 3];
    for size in sizes.into_iter().cycle() {
        if rest.is_empty() {
            break;
        }
        let part = rest.split_to(size.min(rest.len()));
        write(&mut writer, &part).await;
    }
    // End with more small writes than a batch can hold.
    let tail = pattern(3_000);
    for index in 0..tail.len() {
        write(&mut writer, &tail.slice(index..=index)).await;
    }
    writer.finish().await.expect("finish");
    let whole = Bytes::from([bytes, tail].concat());
    assert_content(store, &key, &whole).await;
    remove(store, &[key]).await;
}

/// A writer's offset is the number of bytes it has accepted.
pub async fn offset_counts_what_was_taken(store: &dyn BlobStore, _: &Differences) {
    let mut key = key("objects/a");
    let mut writer = store.create(&key).await.expect("create");
    assert_eq!(writer.offset(), 0);
    write(&mut writer, &pattern(10)).await;
    assert_eq!(writer.offset(), 10);
    let checkpoint = appendable_checkpoint(store, &mut key, &mut writer).await;
    assert_eq!((checkpoint.offset(), writer.offset()), (10, 10));
    write(&mut writer, &pattern(2_000_000)).await;
    assert_eq!(writer.offset(), 2_000_010);
    assert_eq!(writer.finish().await.expect("finish"), 2_000_010);
    remove(store, &[key]).await;
}

/// A key that was used before is rejected, if the driver can detect it.
pub async fn used_key_is_refused(store: &dyn BlobStore, differences: &Differences) {
    if !differences.refuses_used_keys {
        return;
    }
    let (finished, unfinished) = (key("objects/finished"), key("objects/unfinished"));
    put(store, &finished, &pattern(1)).await;
    assert_kind(store.create(&finished).await, "already_exists");
    let mut writer = store.create(&unfinished).await.expect("create");
    assert_kind(store.create(&unfinished).await, "already_exists");
    writer.checkpoint().await.expect("checkpoint");
    drop(writer);
    assert_kind(store.create(&unfinished).await, "already_exists");
    remove(store, &[finished, unfinished]).await;
}

/// A deleted object is not found and not listed.
pub async fn deleted_object_is_gone(store: &dyn BlobStore, _: &Differences) {
    let key = key("objects/a");
    put(store, &key, &pattern(10)).await;
    remove(store, std::slice::from_ref(&key)).await;
    assert_kind(get(store, &key).await, "not_found");
    assert_kind(store.size(&key).await, "not_found");
    assert!(entries(store, "").await.is_empty());

    // `delete_finished` does the same, and also accepts a missing key.
    let keys = [key, "objects/b".parse().expect("a key")];
    put(store, &keys[1], &pattern(10)).await;
    let results = store.delete_finished(&keys).await;
    assert!(matches!(results[..], [Ok(()), Ok(())]), "{results:?}");
    assert!(entries(store, "").await.is_empty());
}

/// Deleting a key removes its unfinished write, which can then no longer be resumed.
pub async fn unfinished_write_is_deleted(store: &dyn BlobStore, _: &Differences) {
    for can_be_sealed in [true, false] {
        let mut key = key("objects/a");
        let mut writer = store.create(&key).await.expect("create");
        write(&mut writer, &pattern(10)).await;
        let checkpoint = if can_be_sealed {
            writer.checkpoint().await.expect("checkpoint")
        } else {
            appendable_checkpoint(store, &mut key, &mut writer).await
        };
        drop(writer);
        remove(store, std::slice::from_ref(&key)).await;
        assert!(entries(store, "").await.is_empty());
        assert_kind(store.resume(&key, &checkpoint).await, "not_found");
    }
}

/// `discard_unfinished` keeps objects, returns a result for each key, and is idempotent.
pub async fn only_unfinished_writes_are_discarded(store: &dyn BlobStore, _: &Differences) {
    let (finished, absent, bytes) = (key("objects/a"), key("objects/absent"), pattern(10));
    put(store, &finished, &bytes).await;
    let (mut unfinished, mut kept) = (key("objects/b"), key("objects/c"));
    let mut checkpoints = Vec::new();
    for key in [&mut unfinished, &mut kept] {
        let mut writer = store.create(key).await.expect("create");
        write(&mut writer, &bytes).await;
        checkpoints.push(appendable_checkpoint(store, key, &mut writer).await);
    }
    assert!(store.discard_unfinished(&[]).await.is_empty());
    for _ in 0..2 {
        let keys = [finished.clone(), unfinished.clone(), absent.clone()];
        let results = store.discard_unfinished(&keys).await;
        assert_eq!(results.len(), keys.len(), "one result for each key");
        for (key, result) in keys.iter().zip(results) {
            result.unwrap_or_else(|error| panic!("discard {key}: {error}"));
        }
        assert_content(store, &finished, &bytes).await;
        let left = entries(store, unfinished.as_str()).await;
        assert!(left.is_empty(), "{left:?} is left");
    }
    assert_kind(
        store.resume(&unfinished, &checkpoints[0]).await,
        "not_found",
    );
    let resumed = store.resume(&kept, &checkpoints[1]).await.expect("resume");
    assert_eq!(resumed.finish().await.expect("finish"), bytes.len() as u64);
    remove(store, &[finished, kept]).await;
}

/// Deleting a missing key succeeds, any number of times.
pub async fn absent_key_is_deleted_with_success(store: &dyn BlobStore, _: &Differences) {
    let key = key("objects/a");
    remove(store, std::slice::from_ref(&key)).await;
    put(store, &key, &pattern(10)).await;
    remove(store, &[key.clone(), key.clone()]).await;
    remove(store, &[key]).await;
}

/// One call deletes all the given keys and no others.
pub async fn delete_answers_for_each_key(store: &dyn BlobStore, _: &Differences) {
    let keys = ["a/1", "a/2", "b/1", "b/absent", "c"].map(key);
    let kept = key("a/kept");
    for key in [&keys[0], &keys[1], &keys[2], &keys[4], &kept] {
        put(store, key, &pattern(10)).await;
    }
    assert!(store.delete(&[]).await.is_empty());
    remove(store, &keys).await;
    let left = entries(store, "").await;
    assert_eq!(
        left.iter().map(|entry| &entry.key).collect::<Vec<_>>(),
        [&kept]
    );
    remove(store, &[kept]).await;
}
