//! Tests uploads that are large enough for direct I/O.

use super::*;
use crate::filesystem::direct::Buffers;
use crate::limits::{DIRECT_AFTER_BYTES, DIRECT_BATCH_BYTES};

/// Opens a store with one permit for direct I/O, whatever its file system.
async fn store_with_one_permit() -> (TempDir, Filesystem) {
    let (directory, mut store) = store().await;
    store.permits.direct = Arc::new(Semaphore::new(1));
    (directory, store)
}

fn content(size: usize) -> Bytes {
    let numbers = (0_u64..).map(|number| number.to_le_bytes().repeat(125));
    let blocks: Vec<_> = numbers.take(size / 1000 + 1).collect();
    Bytes::from(blocks.concat()).slice(..size)
}

#[tokio::test]
async fn content_is_kept_across_unaligned_checkpoints_and_cancelled_writes() {
    let (directory, store) = store_with_one_permit().await;
    let whole = content(DIRECT_AFTER_BYTES as usize + 12 * DIRECT_BATCH_BYTES + 77);
    for chunk_bytes in [3_001, 262_144, 5_000_011] {
        let key = key(&chunk_bytes.to_string());
        let mut writer = store.create(&key).await.unwrap();
        let (mut was_direct, mut next_checkpoint, mut is_cancelled) = (false, 13_000_000, false);
        while writer.offset() < whole.len() as u64 {
            let start = writer.offset() as usize;
            let write = writer.write(whole.slice(start..whole.len().min(start + chunk_bytes)));
            is_cancelled = !is_cancelled;
            if is_cancelled {
                write.now_or_never().transpose().unwrap();
            } else {
                write.await.unwrap();
            }
            was_direct |= store.permits.direct.available_permits() == 0;
            if writer.offset() >= next_checkpoint {
                next_checkpoint += 9_000_000;
                let checkpoint = writer.checkpoint().await.unwrap();
                assert_eq!(store.permits.direct.available_permits(), 1);
                writer.write(Bytes::from(vec![0; 3_000_000])).await.unwrap();
                drop(writer);
                writer = store.resume(&key, &checkpoint).await.unwrap();
            }
        }
        writer.finish().await.unwrap();
        assert!(was_direct, "chunks of {chunk_bytes} bytes");
        assert!(fs::read(directory.path().join(key.as_str())).unwrap() == whole);
    }
}

#[tokio::test]
async fn upload_without_a_permit_uses_the_page_cache() {
    let (directory, store) = store_with_one_permit().await;
    let _taken = Buffers::acquire(&store.permits.direct).unwrap();
    let whole = content(DIRECT_AFTER_BYTES as usize + 2 * DIRECT_BATCH_BYTES);
    let mut writer = store.create(&key("upload")).await.unwrap();
    for chunk in whole.chunks(100_000) {
        writer.write(whole.slice_ref(chunk)).await.unwrap();
    }
    writer.finish().await.unwrap();
    assert!(fs::read(directory.path().join("upload")).unwrap() == whole);
}

#[test]
fn rejected_direct_write_falls_back_to_the_page_cache() {
    let whole = content(DIRECT_BATCH_BYTES);
    let buffers = Buffers::acquire(&Arc::new(Semaphore::new(1))).unwrap();
    let mut buffer = buffers.take().unwrap();
    buffer.fill(&mut whole.clone());
    let file = tempfile::NamedTempFile::new().unwrap();
    // Disks reject this position.
    let rest = buffer.write(file.as_file(), 1).unwrap();
    let position = 1 + whole.len() - rest.len();
    std::os::unix::fs::FileExt::write_all_at(file.as_file(), rest, position as u64).unwrap();
    assert!(fs::read(file.path()).unwrap()[1..] == whole);
}
