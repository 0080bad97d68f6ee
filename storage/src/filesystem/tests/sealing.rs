//! Tests checkpoints that give a small upload its final name.

use super::*;
use crate::limits::SEALED_FILE_BYTES_MAX;

#[tokio::test]
async fn filesystem_keeps_the_contract_when_it_seals() {
    let directory = tempfile::tempdir().unwrap();
    let open = || async {
        let root = directory.path().join(uuid::Uuid::new_v4().to_string());
        let mut store = Filesystem::open(root).await.unwrap();
        store.always_expects_finish = true;
        Arc::new(store) as Arc<dyn BlobStore>
    };
    contract::run_all(open, &Differences::SEALING).await;
}

#[tokio::test]
async fn only_a_small_first_checkpoint_seals() {
    let (_directory, store) = store().await;
    let max = SEALED_FILE_BYTES_MAX as usize;
    for (size, is_first, seals) in [(max, true, true), (max + 1, true, false), (1, false, false)] {
        let mut writer = store.create(&key(&size.to_string())).await.unwrap();
        if !is_first {
            writer.checkpoint().await.unwrap();
        }
        writer.write(Bytes::from(vec![7; size])).await.unwrap();
        writer.expect_finish();
        writer.checkpoint().await.unwrap();
        assert_eq!(writer.is_sealed(), seals, "{size} bytes");
    }
}

#[tokio::test]
async fn finish_rejects_a_sealed_object_that_was_changed_externally() {
    let (directory, store) = store().await;
    for kind in ["not_found", "corrupt"] {
        let mut writer = store.create(&key(kind)).await.unwrap();
        writer.write(Bytes::from_static(b"bytes")).await.unwrap();
        writer.expect_finish();
        writer.checkpoint().await.unwrap();
        let path = directory.path().join(kind);
        fs::remove_file(&path).unwrap();
        if kind == "corrupt" {
            fs::write(&path, "b").unwrap();
        }
        assert_eq!(writer.finish().await.unwrap_err().kind(), kind);
    }
}
