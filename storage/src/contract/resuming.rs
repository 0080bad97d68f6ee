//! Guarantees about checkpoints and resuming from them under the same key.

use bytes::Bytes;

use super::{
    Differences, appendable_checkpoint, assert_content, assert_kind, key, pattern, remove, write,
};
use crate::checkpoint::Checkpoint;
use crate::path::ObjectKey;
use crate::store::BlobStore;

/// Writes the bytes, creates a checkpoint and drops the writer. The checkpoint may seal the upload.
pub(super) async fn begin(store: &dyn BlobStore, key: &ObjectKey, bytes: &Bytes) -> Checkpoint {
    let mut writer = store.create(key).await.expect("create");
    write(&mut writer, bytes).await;
    writer.checkpoint().await.expect("checkpoint")
}

/// Resumes from the checkpoint, writes the rest of `whole`, and checks the resulting object.
async fn complete(store: &dyn BlobStore, key: &ObjectKey, from: &Checkpoint, whole: &Bytes) {
    let mut writer = store.resume(key, from).await.expect("resume");
    assert_eq!(
        writer.offset(),
        from.offset(),
        "a resumed writer begins at its checkpoint"
    );
    let mut key = key.clone();
    if writer.is_sealed() {
        appendable_checkpoint(store, &mut key, &mut writer).await;
    }
    let offset = usize::try_from(from.offset()).expect("small");
    write(&mut writer, &whole.slice(offset..)).await;
    assert_eq!(writer.finish().await.expect("finish"), whole.len() as u64);
    assert_content(store, &key, whole).await;
    remove(store, &[key]).await;
}

/// Dropping a writer keeps the written data for `resume`.
pub async fn dropped_writer_is_resumed(store: &dyn BlobStore, _: &Differences) {
    let (key, whole) = (key("objects/a"), pattern(5_000_000));
    let checkpoint = begin(store, &key, &whole.slice(..3_000_001)).await;
    assert_eq!(checkpoint.offset(), 3_000_001);
    complete(store, &key, &checkpoint, &whole).await;
}

/// `resume` discards data written after the checkpoint, even if it is longer than the data that
/// replaces it.
pub async fn bytes_beyond_the_checkpoint_are_dropped(store: &dyn BlobStore, _: &Differences) {
    let (mut key, whole) = (key("objects/a"), pattern(1_000));
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &whole.slice(..900)).await;
    let checkpoint = appendable_checkpoint(store, &mut key, &mut writer).await;
    write(&mut writer, &Bytes::from(vec![0xff; 4_000_000])).await;
    drop(writer);
    complete(store, &key, &checkpoint, &whole).await;
}

/// The data that a checkpoint covers is kept until a later checkpoint is reported as applied.
pub async fn earlier_checkpoint_serves_until_a_later_one_is_applied(
    store: &dyn BlobStore,
    _: &Differences,
) {
    let (mut key, whole) = (key("objects/a"), pattern(2_000_000));
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &whole.slice(..1_000_000)).await;
    let earlier = appendable_checkpoint(store, &mut key, &mut writer).await;
    writer
        .checkpoint_applied()
        .await
        .expect("checkpoint_applied");
    write(&mut writer, &Bytes::from(vec![0xff; 100_000])).await;
    writer.checkpoint().await.expect("checkpoint");
    drop(writer);
    complete(store, &key, &earlier, &whole).await;
}

/// The latest checkpoint stays valid after it is reported as applied, even if nothing was written
/// since the previous one.
pub async fn checkpoint_serves_after_it_was_applied(store: &dyn BlobStore, _: &Differences) {
    let (mut key, whole) = (key("objects/a"), pattern(2_000_000));
    let mut writer = store.create(&key).await.expect("create");
    for end in [500_000, 1_500_000] {
        let start = usize::try_from(writer.offset()).expect("small");
        write(&mut writer, &whole.slice(start..end)).await;
        appendable_checkpoint(store, &mut key, &mut writer).await;
        writer
            .checkpoint_applied()
            .await
            .expect("checkpoint_applied");
    }
    let again = writer.checkpoint().await.expect("checkpoint");
    writer
        .checkpoint_applied()
        .await
        .expect("checkpoint_applied");
    assert_eq!(again.offset(), 1_500_000);
    drop(writer);
    complete(store, &key, &again, &whole).await;
}

/// A checkpoint at offset zero can be resumed.
pub async fn checkpoint_without_bytes_is_resumed(store: &dyn BlobStore, _: &Differences) {
    let (key, whole) = (key("objects/a"), pattern(1_000));
    let checkpoint = begin(store, &key, &Bytes::new()).await;
    assert_eq!(checkpoint.offset(), 0);
    complete(store, &key, &checkpoint, &whole).await;
}

/// A checkpoint is self-contained: it still works after being encoded and decoded.
pub async fn checkpoint_survives_its_encoding(store: &dyn BlobStore, _: &Differences) {
    let (key, whole) = (key("objects/a"), pattern(2_000));
    let checkpoint = begin(store, &key, &whole.slice(..700)).await;
    let decoded = Checkpoint::decode(&checkpoint.encode()).expect("decode");
    assert_eq!(decoded, checkpoint);
    complete(store, &key, &decoded, &whole).await;
}

/// `resume` returns `NotFound` for a key without an unfinished write.
pub async fn resume_of_absent_key_is_not_found(store: &dyn BlobStore, _: &Differences) {
    let (used, absent) = (key("objects/used"), key("objects/absent"));
    let checkpoint = begin(store, &used, &pattern(10)).await;
    assert_kind(store.resume(&absent, &checkpoint).await, "not_found");
    remove(store, &[used]).await;
}

/// A finished object cannot be resumed. (A sealed object can, but the writer is sealed too.)
pub async fn resume_of_finished_object_is_refused(store: &dyn BlobStore, _: &Differences) {
    let (mut key, whole) = (key("objects/a"), pattern(10));
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &whole).await;
    let checkpoint = appendable_checkpoint(store, &mut key, &mut writer).await;
    writer.finish().await.expect("finish");
    assert_kind(store.resume(&key, &checkpoint).await, "already_exists");
    assert_content(store, &key, &whole).await;
    remove(store, &[key]).await;
}

/// A checkpoint that claims more bytes than are stored is rejected, and the valid one still works.
pub async fn checkpoint_beyond_the_bytes_is_refused(store: &dyn BlobStore, _: &Differences) {
    let (key, whole) = (key("objects/a"), pattern(1_000));
    let checkpoint = begin(store, &key, &whole.slice(..500)).await;
    for offset in [501, u64::MAX] {
        let beyond = Checkpoint::new(offset, checkpoint.payload().clone()).expect("small");
        assert_kind(store.resume(&key, &beyond).await, "invalid_checkpoint");
    }
    complete(store, &key, &checkpoint, &whole).await;
}

/// Another driver's checkpoint is rejected, and the valid one still works.
pub async fn foreign_checkpoint_is_refused(store: &dyn BlobStore, _: &Differences) {
    let (key, fresh, whole) = (key("objects/a"), key("objects/b"), pattern(1_000));
    let checkpoint = begin(store, &key, &whole.slice(..500)).await;
    for payload in [&b""[..], b"another driver's", b"\0"] {
        let foreign = Checkpoint::new(500, payload).expect("small");
        assert_kind(store.resume(&key, &foreign).await, "invalid_checkpoint");
        assert_kind(
            store.take_over(&key, &foreign, &fresh).await,
            "invalid_checkpoint",
        );
    }
    complete(store, &key, &checkpoint, &whole).await;
}

/// A key with an open writer gets no second writer, if the driver can detect this.
pub async fn live_writer_keeps_its_key(store: &dyn BlobStore, differences: &Differences) {
    if !differences.refuses_live_writers {
        return;
    }
    let (mut key, source, whole) = (key("objects/a"), key("objects/source"), pattern(1_000));
    let of_source = begin(store, &source, &whole).await;
    let mut writer = store.create(&key).await.expect("create");
    write(&mut writer, &whole.slice(..500)).await;
    let checkpoint = appendable_checkpoint(store, &mut key, &mut writer).await;
    assert_kind(store.resume(&key, &checkpoint).await, "busy");
    assert_kind(store.take_over(&source, &of_source, &key).await, "busy");
    drop(writer);
    complete(store, &key, &checkpoint, &whole).await;
    remove(store, &[source]).await;
}
