//! Tests specific to the filesystem driver: file names, external changes and cancelled calls.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use tempfile::TempDir;

use super::*;
use crate::contract::{self, Differences};
use crate::limits::{
    BATCH_BYTES, BATCH_CHUNKS, BATCHES_MAX, COPY_BYTES, DIRECT_BATCH_BYTES, SMALL_BATCH_BYTES,
};

mod direct;

async fn store() -> (TempDir, Filesystem) {
    let directory = tempfile::tempdir().unwrap();
    let store = Filesystem::open(directory.path()).await.unwrap();
    (directory, store)
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::parse(text).unwrap()
}

fn names(directory: &Path) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

async fn put(store: &Filesystem, key: &ObjectKey, bytes: Vec<u8>) {
    let mut writer = store.create(key).await.unwrap();
    writer.write(Bytes::from(bytes)).await.unwrap();
    writer.finish().await.unwrap();
}

#[tokio::test]
async fn filesystem_keeps_the_contract() {
    let directory = tempfile::tempdir().unwrap();
    let root = || directory.path().join(uuid::Uuid::new_v4().to_string());
    contract::run_all(
        || async { Arc::new(Filesystem::open(root()).await.unwrap()) as Arc<dyn BlobStore> },
        &Differences::NONE,
    )
    .await;
}

#[tokio::test]
async fn unfinished_write_is_a_partial_file_until_finished() {
    let (directory, store) = store().await;
    let key = key("objects/ab/upload");
    let below = directory.path().join("objects/ab");
    let mut writer = store.create(&key).await.unwrap();
    assert_eq!(names(&below), ["upload.partial"]);
    writer.write(Bytes::from_static(b"bytes")).await.unwrap();
    writer.finish().await.unwrap();
    assert_eq!(names(&below), ["upload"]);
    assert_eq!(fs::read(below.join("upload")).unwrap(), b"bytes");
}

#[tokio::test]
async fn partial_survives_a_dropped_writer_and_another_process_resumes_it() {
    let (directory, store) = store().await;
    let key = key("upload");
    let mut writer = store.create(&key).await.unwrap();
    writer.write(Bytes::from_static(b"first ")).await.unwrap();
    let checkpoint = writer.checkpoint().await.unwrap();
    drop((writer, store));
    assert_eq!(
        fs::read(directory.path().join("upload.partial")).unwrap(),
        b"first "
    );
    let other = Filesystem::open(directory.path()).await.unwrap();
    let mut writer = other.resume(&key, &checkpoint).await.unwrap();
    writer.write(Bytes::from_static(b"second")).await.unwrap();
    writer.finish().await.unwrap();
    assert_eq!(
        fs::read(directory.path().join("upload")).unwrap(),
        b"first second"
    );
}

#[tokio::test]
async fn object_truncated_while_it_is_read_is_damaged() {
    let (directory, store) = store().await;
    let key = key("object");
    put(&store, &key, vec![7; 3_000_000]).await;
    let mut chunks = store.read(&key, None).await.unwrap().into_chunks();
    assert!(chunks.next().await.unwrap().is_ok());
    let file = fs::File::options()
        .write(true)
        .open(directory.path().join("object"))
        .unwrap();
    file.set_len(1_000_000).unwrap();
    let rest: Vec<_> = chunks.collect().await;
    let (last, before) = rest.split_last().unwrap();
    assert!(before.iter().all(Result::is_ok));
    assert_eq!(last.as_ref().unwrap_err().kind(), "corrupt");
}

#[tokio::test]
async fn small_range_is_read_by_the_task_that_opens_the_file() {
    let (directory, store) = store().await;
    let key = key("object");
    put(&store, &key, b"0123456789".to_vec()).await;
    let mut chunks = store.read(&key, Some(2..5)).await.unwrap().into_chunks();
    fs::write(directory.path().join("object"), "").unwrap();
    assert_eq!(
        chunks.next().now_or_never().unwrap().unwrap().unwrap(),
        "234"
    );
    assert!(chunks.next().now_or_never().unwrap().is_none());
}

#[tokio::test]
async fn open_reader_can_finish_reading_a_deleted_object() {
    let (_directory, store) = store().await;
    let key = key("object");
    put(&store, &key, vec![7; 1_000_000]).await;
    let reader = store.read(&key, None).await.unwrap();
    assert!(store.delete(std::slice::from_ref(&key)).await[0].is_ok());
    assert_eq!(reader.collect(u64::MAX).await.unwrap().len(), 1_000_000);
}

#[tokio::test]
async fn reader_gives_the_file_and_the_range() {
    let (_directory, store) = store().await;
    let key = key("object");
    put(&store, &key, (0..100).collect()).await;
    let region = store
        .read(&key, Some(10..20))
        .await
        .unwrap()
        .file()
        .unwrap();
    let mut bytes = [0; 10];
    rustix::io::pread(&region.file, &mut bytes[..], region.range.start).unwrap();
    assert_eq!((region.range, bytes[0], bytes[9]), (10..20, 10, 19));
}

#[tokio::test]
async fn shortened_partial_is_not_resumed() {
    let (directory, store) = store().await;
    let (key, fresh) = (key("upload"), key("fresh"));
    let mut writer = store.create(&key).await.unwrap();
    writer.write(Bytes::from(vec![7; 100])).await.unwrap();
    let checkpoint = writer.checkpoint().await.unwrap();
    drop(writer);
    let partial = directory.path().join("upload.partial");
    fs::File::options()
        .write(true)
        .open(partial)
        .unwrap()
        .set_len(99)
        .unwrap();
    let resumed = store.resume(&key, &checkpoint).await;
    assert_eq!(resumed.unwrap_err().kind(), "invalid_checkpoint");
    let taken = store.take_over(&key, &checkpoint, &fresh).await;
    assert_eq!(taken.unwrap_err().kind(), "invalid_checkpoint");
    assert_eq!(names(directory.path()), ["upload.partial"]);
}

#[tokio::test]
async fn finish_rejects_a_file_that_was_resized_externally() {
    let (directory, store) = store().await;
    for is_synced in [false, true] {
        let key = key(&format!("upload-{is_synced}"));
        let mut writer = store.create(&key).await.unwrap();
        writer.write(Bytes::from(vec![7; 3_000_000])).await.unwrap();
        writer.checkpoint().await.unwrap();
        if !is_synced {
            writer.write(Bytes::from_static(b"more")).await.unwrap();
        }
        let partial = directory.path().join(format!("{key}.partial"));
        let file = fs::File::options().write(true).open(partial).unwrap();
        file.set_len(4_000_000).unwrap();
        assert_eq!(writer.finish().await.unwrap_err().kind(), "corrupt");
        assert!(store.size(&key).await.is_err());
    }
}

#[tokio::test]
async fn writer_stops_after_an_error() {
    let (directory, store) = store().await;
    let key = key("upload");
    let mut writer = store.create(&key).await.unwrap();
    writer.write(Bytes::from_static(b"bytes")).await.unwrap();
    // The first checkpoint fsyncs the directory, so it must fail if the directory is gone.
    fs::remove_dir_all(directory.path()).unwrap();
    assert_eq!(writer.checkpoint().await.unwrap_err().kind(), "unavailable");
    assert_eq!(
        writer
            .write(Bytes::from_static(b"x"))
            .await
            .unwrap_err()
            .kind(),
        "stopped"
    );
    assert_eq!(writer.checkpoint().await.unwrap_err().kind(), "stopped");
    assert_eq!(writer.finish().await.unwrap_err().kind(), "stopped");
}

#[tokio::test]
async fn lost_root_is_unavailable_and_never_an_empty_store() {
    let (directory, store) = store().await;
    fs::remove_dir_all(directory.path()).unwrap();
    let listed: Vec<_> = store.list("roadstead/").collect().await;
    assert_eq!(listed[0].as_ref().unwrap_err().kind(), "unavailable");
    assert_eq!(
        store.create(&key("a")).await.unwrap_err().kind(),
        "unavailable"
    );
    assert_eq!(store.check().await.unwrap_err().kind(), "unavailable");
}

#[tokio::test]
async fn cancelled_calls_do_not_affect_a_resumed_writer() {
    let (_directory, store) = store().await;
    for round in 0..50 {
        let key = key(&format!("upload-{round}"));
        let mut writer = store.create(&key).await.unwrap();
        writer.write(Bytes::from_static(b"kept ")).await.unwrap();
        let checkpoint = writer.checkpoint().await.unwrap();
        // Both calls are dropped while their blocking tasks are running or queued.
        let _ = writer
            .write(Bytes::from(vec![0xff; 2_000_000]))
            .now_or_never();
        let _ = writer.checkpoint().now_or_never();
        drop(writer);
        let mut writer = store.resume(&key, &checkpoint).await.unwrap();
        writer.write(Bytes::from_static(b"right")).await.unwrap();
        writer.finish().await.unwrap();
        let found = store
            .read(&key, None)
            .await
            .unwrap()
            .collect(100)
            .await
            .unwrap();
        assert_eq!(found, "kept right", "round {round}");
    }
}

#[tokio::test]
async fn writer_stays_usable_after_a_cancelled_call() {
    let (_directory, store) = store().await;
    let key = key("upload");
    let mut writer = store.create(&key).await.unwrap();
    let mut expected = Vec::new();
    for byte in 0..20 {
        let bytes = vec![byte; 1_500_000];
        let before = writer.offset();
        let _ = writer.write(Bytes::from(bytes.clone())).now_or_never();
        if writer.offset() > before {
            expected.extend(bytes);
        }
        assert_eq!(
            writer.offset(),
            expected.len() as u64,
            "whole or not at all"
        );
        let _ = writer.checkpoint().now_or_never();
    }
    writer.finish().await.unwrap();
    let found = store
        .read(&key, None)
        .await
        .unwrap()
        .collect(u64::MAX)
        .await
        .unwrap();
    assert!(found == expected);
}

#[test]
fn cancelled_writes_buffer_a_bounded_amount() {
    // The limit is one batch in flight and one buffered. A batch ends at one oversized chunk, at
    // the chunk count limit, or at the byte limit.
    assert_buffered(1024 * 1024, BATCHES_MAX, 0, 2 * 1024 * 1024);
    assert_buffered(1, BATCHES_MAX, 0, 2 * BATCH_CHUNKS);
    assert_buffered(16 * 1024, BATCHES_MAX, 0, 2 * BATCH_BYTES);
    // With no permit for large batches, both batches are small. With one permit, one is large.
    assert_buffered(16 * 1024, 0, 0, 2 * SMALL_BATCH_BYTES);
    assert_buffered(16 * 1024, 1, 0, BATCH_BYTES + SMALL_BATCH_BYTES);
    // With a permit for direct I/O, the second batch is an aligned buffer.
    assert_buffered(16 * 1024, BATCHES_MAX, 1, BATCH_BYTES + DIRECT_BATCH_BYTES);
}

/// Writes chunks of `chunk_bytes` to a writer whose disk is stalled, with `batches` permits for
/// large batches and `direct` for direct I/O. Asserts that it accepts exactly `taken` bytes.
#[track_caller]
fn assert_buffered(chunk_bytes: usize, batches: usize, direct: usize, taken: usize) {
    let taken = taken as u64;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder
        .worker_threads(1)
        .max_blocking_threads(1)
        .build()
        .unwrap();
    runtime.block_on(async {
        let (_directory, mut store) = store().await;
        store.permits.batches = Arc::new(Semaphore::new(batches));
        store.permits.direct = Arc::new(Semaphore::new(direct));
        let mut writer = store.create(&key("upload")).await.unwrap();
        // Occupy the pool's only thread, so that no task that the writer starts can finish.
        let (release, held) = std::sync::mpsc::channel::<()>();
        let busy = tokio::task::spawn_blocking(move || held.recv());
        let chunk = Bytes::from(vec![7; chunk_bytes]);
        for _ in 0..3 * BATCH_CHUNKS {
            let _ = writer.write(chunk.clone()).now_or_never();
        }
        assert_eq!(writer.offset(), taken);
        drop(release);
        busy.await.unwrap().unwrap_err();
        assert_eq!(writer.finish().await.unwrap(), taken);
    });
}

#[tokio::test]
async fn delete_waits_for_a_dropped_create() {
    let (directory, store) = store().await;
    for round in 0..50 {
        let key = key(&format!("upload-{round}"));
        let _ = store.create(&key).now_or_never();
        assert!(store.delete(&[key]).await[0].is_ok());
        assert!(names(directory.path()).is_empty(), "round {round}");
    }
}

#[tokio::test]
async fn dropped_take_over_is_repeated() {
    let (_directory, store) = store().await;
    let (from, to) = (key("from"), key("to"));
    let mut writer = store.create(&from).await.unwrap();
    writer.write(Bytes::from(vec![7; 1_000_000])).await.unwrap();
    let checkpoint = writer.checkpoint().await.unwrap();
    for _ in 0..20 {
        let _ = store.take_over(&from, &checkpoint, &to).now_or_never();
    }
    let writer = store.take_over(&from, &checkpoint, &to).await.unwrap();
    assert_eq!(writer.finish().await.unwrap(), 1_000_000);
}

/// An empty copy has no chunks, so only the check after the fsync can notice that it was abandoned.
#[tokio::test]
async fn copy_abandoned_during_its_fsync_is_removed() {
    let (directory, store) = store().await;
    let (from, to) = (key("from"), key("to"));
    let _writer = store.create(&from).await.unwrap();
    let lock = store.locks.take(&to).await.unwrap();
    let opening = opening::Opening {
        paths: store.layout.paths(&to).unwrap(),
        directories: Arc::clone(&store.directories),
        lease: lock.lease(),
    };
    drop(lock);
    let taken = opening.take_over(&store.layout.paths(&from).unwrap(), 0);
    assert!(matches!(taken, Err(Error::Stopped { .. })), "{taken:?}");
    assert_eq!(names(directory.path()), ["from.partial"]);
}

#[tokio::test]
async fn large_upload_is_taken_over_in_parts() {
    let (directory, store) = store().await;
    let (from, to) = (key("from"), key("to"));
    let chunk_bytes = COPY_BYTES as usize / 4;
    let whole: Vec<u8> = (0..5)
        .flat_map(|number| vec![number; chunk_bytes])
        .collect();
    let mut writer = store.create(&from).await.unwrap();
    writer.write(Bytes::from(whole.clone())).await.unwrap();
    let checkpoint = writer.checkpoint().await.unwrap();
    let writer = store.take_over(&from, &checkpoint, &to).await.unwrap();
    assert_eq!(writer.finish().await.unwrap(), whole.len() as u64);
    assert!(fs::read(directory.path().join("to")).unwrap() == whole);
}

#[tokio::test]
async fn listing_reports_invalid_names_and_continues() {
    let (directory, store) = store().await;
    let root = directory.path();
    put(&store, &key("objects/a"), vec![7]).await;
    fs::write(
        root.join("objects")
            .join(std::ffi::OsStr::from_bytes(b"b\xff")),
        "x",
    )
    .unwrap();
    fs::write(root.join("objects/.partial"), "x").unwrap();
    std::os::unix::fs::symlink(root, root.join("objects/loop")).unwrap();
    put(&store, &key("objects/z/z"), vec![7]).await;
    let (mut found, mut refused) = (Vec::new(), 0);
    for entry in store.list("objects/").collect::<Vec<_>>().await {
        match entry {
            Ok(entry) => found.push(entry.key.to_string()),
            Err(error) => {
                assert_eq!(error.kind(), "invalid_key", "{error}");
                refused += 1;
            }
        }
    }
    found.sort();
    assert_eq!(
        (found, refused),
        (vec!["objects/a".into(), "objects/z/z".into()], 3)
    );
}

#[tokio::test]
async fn rejects_keys_that_cannot_be_file_names() {
    let (_directory, store) = store().await;
    for text in ["a.partial".to_owned(), "n".repeat(300)] {
        let error = store.create(&key(&text)).await.unwrap_err();
        assert_eq!(error.kind(), "invalid_key", "{error}");
    }
}

#[tokio::test]
async fn discard_removes_the_partial_file_but_keeps_the_object() {
    let (directory, store) = store().await;
    let (live, unfinished) = (key("a"), key("b"));
    put(&store, &live, vec![7]).await;
    // The driver never leaves both files, but an external change can.
    fs::write(directory.path().join("a.partial"), "left").unwrap();
    drop(store.create(&unfinished).await.unwrap());
    let results = store
        .discard_unfinished(&[key("c.partial"), live, unfinished])
        .await;
    assert_eq!(
        results.iter().map(Result::is_ok).collect::<Vec<_>>(),
        [false, true, true]
    );
    assert_eq!(names(directory.path()), ["a"]);
}

#[tokio::test]
async fn marker_is_text_and_garbage_is_reported_as_corrupt() {
    let (directory, store) = store().await;
    let marker = Marker {
        cluster_id: uuid::Uuid::from_u128(7),
        incarnation: 3,
    };
    store.write_marker(&marker).await.unwrap();
    assert_eq!(names(&directory.path().join("roadstead/v1")), ["cluster"]);
    let path = directory.path().join("roadstead/v1/cluster");
    assert!(
        fs::read_to_string(&path)
            .unwrap()
            .ends_with("incarnation 3\n")
    );
    fs::write(&path, vec![b'x'; 10_000]).unwrap();
    assert_eq!(store.read_marker().await.unwrap_err().kind(), "corrupt");
    fs::write(&path, "").unwrap();
    assert_eq!(store.read_marker().await.unwrap_err().kind(), "corrupt");
}

#[tokio::test]
async fn one_bad_key_does_not_keep_others_from_being_deleted() {
    let (directory, store) = store().await;
    put(&store, &key("a"), vec![7]).await;
    put(&store, &key("c"), vec![7]).await;
    let results = store.delete(&[key("a"), key("b.partial"), key("c")]).await;
    assert_eq!(
        results.iter().map(Result::is_ok).collect::<Vec<_>>(),
        [true, false, true]
    );
    assert!(names(directory.path()).is_empty());
}

#[tokio::test(start_paused = true)]
async fn stalled_delete_fails_without_blocking_other_directories() {
    static GATE: std::sync::Barrier = std::sync::Barrier::new(2);
    let (_directory, store) = store().await;
    let keys = ["stuck/a", "other/b"].map(|key| ObjectKey::parse(key).unwrap());
    let deleted = |results: Vec<Result<()>>| results.iter().map(Result::is_ok).collect::<Vec<_>>();
    let mut hanging = std::pin::pin!(store.remove(&keys, |paths| {
        if paths.directory().ends_with("stuck") {
            // The first wait signals the test. The second blocks until the test releases it.
            GATE.wait();
            GATE.wait();
        }
        Ok(())
    }));
    assert!(futures::poll!(&mut hanging).is_pending());
    GATE.wait();
    tokio::time::advance(DELETE_STALL_TIMEOUT * 2).await;
    let meanwhile = [deleted(hanging.await), deleted(store.delete(&keys).await)];
    GATE.wait();
    assert_eq!(meanwhile, [[false, true]; 2]);
    let began = std::time::Instant::now();
    while deleted(store.delete(&keys).await) != [true, true] {
        assert!(began.elapsed().as_secs() < 30, "the folder stays closed");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_write_fails_only_the_delete_of_its_own_key() {
    let (_directory, store) = store().await;
    let keys = ["a/stuck", "a/other"].map(|key| ObjectKey::parse(key).unwrap());
    let _writing = store.locks.take(&keys[0]).await.unwrap().lease();
    let results = store.delete(&keys).await;
    assert!(
        matches!(results[..], [Err(Error::Unavailable { .. }), Ok(())]),
        "{results:?}"
    );
}
