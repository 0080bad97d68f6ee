//! `Deferred`: stands in for a store that could not be opened yet.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use url::Url;

use crate::{
    BlobReader, BlobStore, BlobWriter, Checkpoint, Error, Marker, ObjectInfo, ObjectKey, Result,
};

const NOT_OPENED: &str = "not opened since this node started";

/// Fails every call with [`Error::Unavailable`] until it is given the real store.
#[derive(Debug)]
pub struct Deferred {
    name: &'static str,
    store: OnceLock<Arc<dyn BlobStore>>,
    reason: Mutex<String>,
}

impl Deferred {
    /// Creates a placeholder for a store of the named driver.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            store: OnceLock::new(),
            reason: Mutex::new(NOT_OPENED.to_owned()),
        }
    }

    /// Forwards all later calls to `store`. Has no effect if a store is already connected.
    pub fn connect(&self, store: Arc<dyn BlobStore>) {
        self.store.get_or_init(|| store);
    }

    /// Records why the last attempt to open the store failed. Later errors include it.
    pub fn record_failure(&self, cause: &str) {
        let mut reason = self.reason.lock().unwrap_or_else(PoisonError::into_inner);
        *reason = format!("{NOT_OPENED}: {cause}");
    }

    fn store(&self) -> Result<&Arc<dyn BlobStore>> {
        self.store.get().ok_or_else(|| self.unavailable())
    }

    fn unavailable(&self) -> Error {
        let reason = self.reason.lock().unwrap_or_else(PoisonError::into_inner);
        Error::unavailable(self.name, reason.clone())
    }
}

#[async_trait::async_trait]
impl BlobStore for Deferred {
    fn name(&self) -> &'static str {
        self.name
    }

    fn is_local(&self) -> bool {
        self.store.get().is_some_and(|store| store.is_local())
    }

    fn keeps_versions(&self) -> bool {
        self.store.get().is_some_and(|store| store.keeps_versions())
    }

    fn serves_suffix_ranges(&self) -> bool {
        self.store
            .get()
            .is_some_and(|store| store.serves_suffix_ranges())
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        self.store()?.create(key).await
    }

    async fn resume(&self, key: &ObjectKey, at: &Checkpoint) -> Result<Box<dyn BlobWriter>> {
        self.store()?.resume(key, at).await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        at: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        self.store()?.take_over(from, at, to).await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        self.store()?.read(key, range).await
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        self.store()?.size(key).await
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        self.store()?.put(key, bytes).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        match self.store.get() {
            Some(store) => store.delete(keys).await,
            None => keys.iter().map(|_| Err(self.unavailable())).collect(),
        }
    }

    async fn delete_finished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        match self.store.get() {
            Some(store) => store.delete_finished(keys).await,
            None => keys.iter().map(|_| Err(self.unavailable())).collect(),
        }
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        match self.store.get() {
            Some(store) => store.discard_unfinished(keys).await,
            None => keys.iter().map(|_| Err(self.unavailable())).collect(),
        }
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        match self.store() {
            Ok(store) => store.list(prefix),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        match self.store() {
            Ok(store) => store.list_directories(parent),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.store()?.redirect_url(key, valid_for).await
    }

    async fn redirect_url_for(
        &self,
        key: &ObjectKey,
        valid_for: Duration,
        client: Option<IpAddr>,
    ) -> Result<Option<Url>> {
        self.store()?.redirect_url_for(key, valid_for, client).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        self.store()?.read_marker().await
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        self.store()?.write_marker(marker).await
    }

    async fn check(&self) -> Result<()> {
        self.store()?.check().await
    }
}
