//! The `filesystem` driver with sealing.

use std::fs;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use roadstead_storage::contract::{self, Differences};
use roadstead_storage::{
    BlobReader, BlobStore, BlobWriter, Checkpoint, Error, Filesystem, Marker, ObjectInfo, ObjectKey,
};
use tempfile::TempDir;
use url::Url;

type Result<T> = std::result::Result<T, Error>;
type Writer = Result<Box<dyn BlobWriter>>;

/// Allows every upload to be sealed, which the contract tests do not request.
#[derive(Debug)]
struct Sealing(Filesystem);

#[async_trait]
impl BlobStore for Sealing {
    async fn create(&self, key: &ObjectKey) -> Writer {
        let mut writer = self.0.create(key).await?;
        writer.expect_finish();
        Ok(writer)
    }

    fn name(&self) -> &'static str {
        self.0.name()
    }

    async fn resume(&self, key: &ObjectKey, at: &Checkpoint) -> Writer {
        self.0.resume(key, at).await
    }

    async fn take_over(&self, from: &ObjectKey, at: &Checkpoint, to: &ObjectKey) -> Writer {
        self.0.take_over(from, at, to).await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        self.0.read(key, range).await
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        self.0.size(key).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.0.delete(keys).await
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.0.discard_unfinished(keys).await
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        self.0.list(prefix)
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        self.0.put(key, bytes).await
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.0.redirect_url(key, valid_for).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        self.0.read_marker().await
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        self.0.write_marker(marker).await
    }

    async fn check(&self) -> Result<()> {
        self.0.check().await
    }
}

async fn store() -> (TempDir, Filesystem) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = Filesystem::open(directory.path()).await.expect("it opens");
    (directory, store)
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::parse(text).expect("a valid key")
}

#[tokio::test]
async fn driver_keeps_the_contract_with_and_without_sealing() {
    for differences in [Differences::NONE, Differences::SEALING] {
        let directory = tempfile::tempdir().unwrap();
        let open = || async {
            let root = tempfile::tempdir_in(&directory).unwrap().keep();
            let store = Filesystem::open(root).await.unwrap();
            if differences.seals_small_objects {
                Arc::new(Sealing(store)) as Arc<dyn BlobStore>
            } else {
                Arc::new(store)
            }
        };
        contract::run_all(open, &differences).await;
    }
}

#[tokio::test]
async fn only_a_small_first_checkpoint_seals() {
    let (_directory, store) = store().await;
    let max = 1 << 20;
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
