//! Guarantees about trees of objects under caller-chosen keys, such as Distribution's layout.

use futures::TryStreamExt;

use super::{Differences, assert_content, entries, key, pattern, remove, write};
use crate::store::BlobStore;

/// `put` creates an object and replaces it, leaving nothing else behind.
pub async fn put_creates_and_replaces(store: &dyn BlobStore, _: &Differences) {
    let key = key("repositories/app/_manifests/tags/v1.0/current/link");
    for size in [71, 0, 300_000] {
        store.put(&key, pattern(size)).await.expect("put");
        assert_content(store, &key, &pattern(size)).await;
        assert_eq!(entries(store, "").await.len(), 1);
    }
    remove(store, &[key]).await;
}

/// A streamed object is listed once with its full size and survives `discard_unfinished`. Its key
/// can be used again after a delete.
pub async fn streamed_object_is_one_entry(store: &dyn BlobStore, _: &Differences) {
    let keys = [key("blobs/sha256/ab/abcd/data")];
    for size in [11 << 20, 10] {
        let bytes = pattern(size);
        let mut writer = store.create(&keys[0]).await.expect("create");
        for chunk in bytes.chunks(1 << 20) {
            write(&mut writer, &bytes.slice_ref(chunk)).await;
        }
        writer.finish().await.expect("finish");
        let listed = entries(store, "blobs/").await;
        let listed: Vec<_> = listed.iter().map(|e| (e.size, e.unfinished)).collect();
        assert_eq!(listed, [(size as u64, false)]);
        let discarded = store.discard_unfinished(&keys).await;
        assert!(discarded.iter().all(Result::is_ok), "{discarded:?}");
        assert_content(store, &keys[0], &bytes).await;
        remove(store, &keys).await;
    }
}

/// Only the directories directly under the parent are listed, each once.
pub async fn directories_are_listed(store: &dyn BlobStore, _: &Differences) {
    let keys = ["r/a/1", "r/a/2/x", "r/a.b/1", "r/file", "rr/c/1"].map(key);
    for key in &keys {
        store.put(key, pattern(1)).await.expect("put");
    }
    let table: [(&str, &[&str]); 4] = [
        ("r", &["a", "a.b"]),
        ("r/a", &["2"]),
        ("r/file", &[]),
        ("absent", &[]),
    ];
    for (parent, expected) in table {
        let names = store.list_directories(&key(parent)).try_collect().await;
        let mut names: Vec<String> = names.expect("list_directories");
        names.sort();
        assert_eq!(names, expected, "under {parent}");
    }
    remove(store, &keys).await;
}

/// Keys with characters that are special in URLs, XML or JSON are stored unchanged.
pub async fn special_characters_survive(store: &dyn BlobStore, _: &Differences) {
    let key = key("a b/c+d&e=f%20g?h#i/ü<'>");
    store.put(&key, pattern(5)).await.expect("put");
    assert_content(store, &key, &pattern(5)).await;
    let listed = entries(store, "a b/c+d&").await;
    assert_eq!(listed.iter().map(|e| &e.key).collect::<Vec<_>>(), [&key]);
    remove(store, &[key]).await;
}
