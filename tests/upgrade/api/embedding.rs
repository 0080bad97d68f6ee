//! Implements the public traits with only their required methods, and calls the generic functions.

use std::error::Error;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use roadstead::error::RegistryError;
use roadstead::registry::{OpenBlob, Registry};
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{LatencyObserver, Metadata, Options, RequestContext, Seen, read};
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_storage::{
    Action, BlobReader, BlobStore, BlobWriter, Checkpoint, Marker, ObjectInfo, ObjectKey, Observer,
    Outcome, Result as Stored,
};
use url::Url;

async fn open(datadir: PathBuf) -> Result<Metadata, Box<dyn Error>> {
    let options = Options {
        datadir,
        proposal_timeout: Duration::from_secs(5),
        snapshot_after_entries: 1_000,
        keep_entries: 100,
        feature_level_max: roadstead_cluster::FEATURE_LEVEL,
        cluster: None,
    };
    let metadata = Metadata::open(&options).await?;
    let query = |view: &dyn View| read::tag(view, "app", "latest");
    let tag = RequestContext::current()
        .scope(metadata.read(query))
        .await?;
    let Seen { found, is_local } = metadata.read_settled(Duration::ZERO, query).await?;
    let local = [metadata.read_local(query)?, metadata.read_rows(query)?];
    metadata.on_release(|upload: String| Box::pin(async {}));
    Ok(metadata)
}

async fn promote(
    registry: &Registry,
    [from, to]: [&RepositoryName; 2],
    layer: &Digest,
    reference: &Reference,
) -> Result<Digest, RegistryError> {
    registry.check_push()?;
    registry.look_before_push(layer).await?;
    if !registry.mount_blob(to, layer, Some(from)).await? {
        return Err(RegistryError::internal("the layer is missing"));
    }
    let size: u64 = registry.stat_blob(to, layer).await?;
    let opened: OpenBlob = registry.open_blob(to, layer, |size| Ok(None)).await?;
    let body: Bytes = registry.manifest(from, reference, u64::MAX).await?.body;
    let pushed = registry.put_manifest(to, None, &[], None, body).await?;
    registry.delete_manifest(from, reference).await?;
    registry.delete_blob(from, layer).await?;
    Ok(pushed.digest)
}

#[derive(Debug)]
struct Wrapper<T>(T);

#[async_trait]
impl BlobStore for Wrapper<Box<dyn BlobStore>> {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    async fn create(&self, key: &ObjectKey) -> Stored<Box<dyn BlobWriter>> {
        Ok(Box::new(Wrapper(self.0.create(key).await?)))
    }

    async fn resume(&self, key: &ObjectKey, at: &Checkpoint) -> Stored<Box<dyn BlobWriter>> {
        self.0.resume(key, at).await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        at: &Checkpoint,
        to: &ObjectKey,
    ) -> Stored<Box<dyn BlobWriter>> {
        self.0.take_over(from, at, to).await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Stored<BlobReader> {
        self.0.read(key, range).await
    }

    async fn size(&self, key: &ObjectKey) -> Stored<u64> {
        self.0.size(key).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Stored<()>> {
        self.0.delete(keys).await
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Stored<()>> {
        self.0.discard_unfinished(keys).await
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Stored<ObjectInfo>> {
        self.0.list(prefix)
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Stored<Option<Url>> {
        self.0.redirect_url(key, valid_for).await
    }

    async fn read_marker(&self) -> Stored<Option<Marker>> {
        self.0.read_marker().await
    }

    async fn write_marker(&self, marker: &Marker) -> Stored<()> {
        self.0.write_marker(marker).await
    }

    async fn check(&self) -> Stored<()> {
        self.0.check().await
    }
}

#[async_trait]
impl BlobWriter for Wrapper<Box<dyn BlobWriter>> {
    fn offset(&self) -> u64 {
        self.0.offset()
    }

    async fn write(&mut self, bytes: Bytes) -> Stored<()> {
        self.0.write(bytes).await
    }

    async fn checkpoint(&mut self) -> Stored<Checkpoint> {
        self.0.checkpoint().await
    }

    async fn finish(self: Box<Self>) -> Stored<u64> {
        self.0.finish().await
    }
}

impl View for Wrapper<&dyn View> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>, Fault> {
        self.0.scan(table, prefix, from, limit)
    }
}

impl Observer for Wrapper<()> {
    fn observe(&self, driver: &'static str, action: Action, duration: Duration, outcome: Outcome) {}
}

impl LatencyObserver for Wrapper<()> {
    fn proposal(&self, duration: Duration) {}

    fn fsync(&self, duration: Duration) {}
}
