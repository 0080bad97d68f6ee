//! Checkpoint guarantees for uploads large enough to have several 5 MiB parts.

use bytes::Bytes;

use super::{Differences, appendable_checkpoint, assert_content, key, pattern, remove, write};
use crate::store::{BlobStore, BlobWriter};

const MIB: usize = 1 << 20;

async fn stream(writer: &mut Box<dyn BlobWriter>, bytes: Bytes) {
    for chunk in bytes.chunks(MIB) {
        write(writer, &bytes.slice_ref(chunk)).await;
    }
}

/// Parts stored after a checkpoint do not end up in the resumed object.
pub async fn parts_after_the_checkpoint_are_dropped(store: &dyn BlobStore, _: &Differences) {
    let (mut key, whole) = (key("objects/a"), pattern(22 * MIB));
    let mut writer = store.create(&key).await.expect("create");
    stream(&mut writer, whole.slice(..11 * MIB)).await;
    let checkpoint = appendable_checkpoint(store, &mut key, &mut writer).await;
    stream(&mut writer, vec![0xff; 6 * MIB].into()).await;
    drop(writer);
    let mut writer = store.resume(&key, &checkpoint).await.expect("resume");
    appendable_checkpoint(store, &mut key, &mut writer).await;
    stream(&mut writer, whole.slice(11 * MIB..)).await;
    writer.finish().await.expect("finish");
    assert_content(store, &key, &whole).await;
    remove(store, &[key]).await;
}

/// A takeover gets exactly the checkpointed bytes, whether or not the previous writer finished,
/// and does not depend on the source afterwards.
pub async fn parts_are_taken_over(store: &dyn BlobStore, _: &Differences) {
    let whole = pattern(12 * MIB);
    for is_finished in [false, true] {
        let mut from = key(&format!("objects/from-{is_finished}"));
        let to = key(&format!("objects/to-{is_finished}"));
        let mut former = store.create(&from).await.expect("create");
        stream(&mut former, whole.slice(..11 * MIB)).await;
        let checkpoint = appendable_checkpoint(store, &mut from, &mut former).await;
        stream(&mut former, vec![0xff; 6 * MIB].into()).await;
        if is_finished {
            former.finish().await.expect("finish");
        } else {
            former.checkpoint().await.expect("checkpoint");
        }
        drop(
            store
                .take_over(&from, &checkpoint, &to)
                .await
                .expect("take_over"),
        );
        let mut writer = store
            .take_over(&from, &checkpoint, &to)
            .await
            .expect("take_over again");
        remove(store, &[from]).await;
        stream(&mut writer, whole.slice(11 * MIB..)).await;
        writer.finish().await.expect("finish");
        assert_content(store, &to, &whole).await;
        remove(store, &[to]).await;
    }
}
