//! Guarantees about reading an object.

use std::time::Duration;

use futures::StreamExt;

use super::{Differences, assert_kind, get, key, pattern, put, remove, write};
use crate::error::Error;
use crate::store::BlobStore;

/// The largest chunk that any driver may yield.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// A range read yields exactly the requested bytes, and the reader reports the object size and the
/// range.
pub async fn range_yields_exactly_its_bytes(store: &dyn BlobStore, _: &Differences) {
    let (key, bytes) = (key("objects/a"), pattern(700_000));
    put(store, &key, &bytes).await;
    let table = [
        0..700_000,
        0..1,
        699_999..700_000,
        262_143..262_145,
        262_144..524_288,
        1..699_999,
        0..0,
        700_000..700_000,
    ];
    for range in table {
        let reader = store.read(&key, Some(range.clone())).await.expect("read");
        assert_eq!((reader.size(), reader.range()), (700_000, range.clone()));
        let found = reader.collect(u64::MAX).await.expect("collect");
        let expected = bytes.slice(range.start as usize..range.end as usize);
        assert!(found == expected, "{range:?} yields other bytes");
    }
    remove(store, &[key]).await;
}

/// A range outside the object is rejected with an error that reports the object size.
pub async fn range_beyond_the_object_is_refused(store: &dyn BlobStore, _: &Differences) {
    let key = key("objects/a");
    put(store, &key, &pattern(10)).await;
    let reversed = std::ops::Range { start: 5, end: 4 };
    for range in [0..11, 10..11, 11..11, 0..u64::MAX, reversed] {
        match store.read(&key, Some(range.clone())).await {
            Err(Error::RangeUnsatisfiable { requested, size }) => {
                assert_eq!((requested, size), (range, 10));
            }
            other => panic!("{range:?} answers {other:?}"),
        }
    }
    remove(store, &[key]).await;
}

/// A key that was never written is not found. Neither is an object's parent directory, nor a path
/// below an object.
pub async fn absent_object_is_not_found(store: &dyn BlobStore, _: &Differences) {
    let stored = key("objects/folder/a");
    put(store, &stored, &pattern(10)).await;
    for text in [
        "absent",
        "objects/folder",
        "objects/folder/b",
        "objects/folder/a/below",
    ] {
        let key = key(text);
        assert_kind(store.read(&key, Some(0..1)).await, "not_found");
        assert_kind(get(store, &key).await, "not_found");
        assert_kind(store.size(&key).await, "not_found");
        remove(store, &[key]).await;
    }
    remove(store, &[stored]).await;
}

/// An unfinished write without a checkpoint is not readable, even after its writer is dropped.
pub async fn unfinished_write_is_not_found(store: &dyn BlobStore, _: &Differences) {
    let key = key("objects/a");
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &pattern(10)).await;
    drop(writer);
    assert_kind(get(store, &key).await, "not_found");
    assert_kind(store.size(&key).await, "not_found");
    remove(store, &[key]).await;
}

/// A reader keeps only a bounded part of the object in memory.
pub async fn chunks_are_bounded(store: &dyn BlobStore, _: &Differences) {
    let (key, bytes) = (key("objects/a"), pattern(3_000_000));
    put(store, &key, &bytes).await;
    let mut chunks = store.read(&key, None).await.expect("read").into_chunks();
    let mut total = 0;
    while let Some(chunk) = chunks.next().await {
        let length = chunk.expect("chunk").len();
        assert!(
            (1..=CHUNK_BYTES_MAX).contains(&length),
            "a chunk of {length} bytes"
        );
        total += length;
    }
    assert_eq!(total, bytes.len());
    remove(store, &[key]).await;
}

/// A store returns a redirect URL if it supports them, and otherwise `None` rather than an error.
pub async fn redirect_url_is_given_where_the_store_can(
    store: &dyn BlobStore,
    differences: &Differences,
) {
    let key = key("objects/a");
    put(store, &key, &pattern(10)).await;
    let url = store
        .redirect_url(&key, Duration::from_secs(60))
        .await
        .expect("redirect_url");
    assert_eq!(url.is_some(), differences.gives_redirect_urls);
    remove(store, &[key]).await;
}
