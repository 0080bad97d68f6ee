//! Uploads that are large enough for direct I/O.

use super::*;

/// Returns bytes in which no block repeats.
fn pattern(length: usize) -> Bytes {
    let words = (0..length as u64 / 8 + 1).map(u64::to_le_bytes);
    Bytes::from(Vec::from_iter(words).into_flattened()).slice(..length)
}

#[tokio::test]
async fn only_the_start_of_a_layer_goes_through_the_page_cache() {
    let (_directory, mut store) = store().await;
    // On any file system, so that the test does not depend on the temporary directory's.
    store.permits.direct = Arc::new(Semaphore::new(1));
    let mut writer = store.create(&key("layer")).await.unwrap();
    let chunk = pattern(512 << 10);
    for unused in [1, 0] {
        writer.write(chunk.clone()).await.unwrap();
        assert_eq!(store.permits.direct.available_permits(), unused);
    }
}

#[tokio::test]
async fn large_upload_survives_unaligned_checkpoints_and_cancelled_writes() {
    let (directory, store) = store().await;
    let whole = pattern(33_000_077);
    for chunk_bytes in [3_001, 262_144, 5_000_011] {
        let key = key(&chunk_bytes.to_string());
        let mut writer = store.create(&key).await.unwrap();
        let (mut next_checkpoint, mut is_cancelled) = (13_000_000, false);
        while writer.offset() < whole.len() as u64 {
            let start = writer.offset() as usize;
            let write = writer.write(whole.slice(start..whole.len().min(start + chunk_bytes)));
            is_cancelled = !is_cancelled;
            if is_cancelled {
                write.now_or_never().transpose().unwrap();
            } else {
                write.await.unwrap();
            }
            if writer.offset() >= next_checkpoint {
                next_checkpoint += 9_000_000;
                let checkpoint = writer.checkpoint().await.unwrap();
                writer.write(Bytes::from(vec![0; 3_000_000])).await.unwrap();
                drop(writer);
                writer = store.resume(&key, &checkpoint).await.unwrap();
            }
        }
        writer.finish().await.unwrap();
        assert!(fs::read(directory.path().join(key.as_str())).unwrap() == whole);
    }
}

/// Tests `DIRECT_UPLOADS_MAX`: the last upload gets no buffers and uses the page cache.
#[tokio::test]
async fn nine_large_uploads_are_written_concurrently() {
    let (directory, store) = store().await;
    let whole = pattern(13_000_000);
    let mut writers = Vec::new();
    for number in 0..9 {
        let mut writer = store.create(&key(&number.to_string())).await.unwrap();
        for chunk in whole.chunks(100_000) {
            writer.write(whole.slice_ref(chunk)).await.unwrap();
        }
        writers.push(writer);
    }
    for (number, writer) in writers.into_iter().enumerate() {
        writer.finish().await.unwrap();
        assert!(fs::read(directory.path().join(number.to_string())).unwrap() == whole);
    }
}
