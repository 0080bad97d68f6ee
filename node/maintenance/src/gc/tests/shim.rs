//! An in-memory store with fault injection: deletes can block or fail, and unfinished writes can
//! share a key with an object.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use roadstead_base::runtime::mutex::lock;
use roadstead_storage::path::OBJECTS_PREFIX;
use roadstead_storage::{
    BlobReader, BlobStore, BlobWriter, Checkpoint, Error, Marker, Memory, ObjectInfo, ObjectKey,
    Result,
};
use tokio::sync::{Notify, Semaphore, oneshot};
use url::Url;

/// Wraps the memory driver and injects the faults.
#[derive(Debug)]
pub(super) struct Shim {
    inner: Memory,
    marker: Mutex<Option<Option<Marker>>>,
    // The signal that the next marker read waits for before it returns.
    marker_gate: Mutex<Option<oneshot::Receiver<()>>>,
    // Whether the next size request finds the store unmounted.
    unmounts_on_size: AtomicBool,
    refused: Mutex<BTreeSet<String>>,
    // A batch with this key fails and deletes nothing. A delete of this key alone can also hang.
    failing_key: Mutex<Option<ObjectKey>>,
    is_failing_key_hanging: AtomicBool,
    panics_on_delete: AtomicBool,
    // Content that reads return instead of the stored object.
    corrupted: Mutex<BTreeMap<String, Bytes>>,
    deletes: Mutex<BTreeMap<String, u64>>,
    // The number of keys in each call.
    batches: Mutex<Vec<usize>>,
    // Keys that have an unfinished write in addition to any stored object.
    leftovers: Mutex<BTreeSet<ObjectKey>>,
    requested: Notify,
    gate: Arc<Semaphore>,
    // Whether listings never end.
    is_listing_hanging: AtomicBool,
    listings: AtomicU64,
}

/// Blocks deletes until it is released.
pub(super) struct Gate(Arc<Semaphore>);

impl Gate {
    pub(super) fn release(self) {
        self.0.add_permits(Semaphore::MAX_PERMITS / 2);
    }
}

impl Default for Shim {
    fn default() -> Self {
        Self {
            inner: Memory::new(),
            marker: Mutex::default(),
            marker_gate: Mutex::default(),
            unmounts_on_size: AtomicBool::new(false),
            refused: Mutex::default(),
            failing_key: Mutex::default(),
            is_failing_key_hanging: AtomicBool::new(false),
            panics_on_delete: AtomicBool::new(false),
            corrupted: Mutex::default(),
            deletes: Mutex::default(),
            batches: Mutex::default(),
            leftovers: Mutex::default(),
            requested: Notify::new(),
            gate: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS / 2)),
            is_listing_hanging: AtomicBool::new(false),
            listings: AtomicU64::new(0),
        }
    }
}

impl Shim {
    /// Blocks all further deletes until the gate is released.
    pub(super) fn hold_deletes(&self) -> Gate {
        self.gate.forget_permits(Semaphore::MAX_PERMITS);
        Gate(Arc::clone(&self.gate))
    }

    /// Returns the number of object listings so far.
    pub(super) fn listings(&self) -> u64 {
        self.listings.load(Ordering::Relaxed)
    }

    /// Makes all further listings hang after their last entry.
    pub(super) fn hang_listings(&self) {
        self.is_listing_hanging.store(true, Ordering::Relaxed);
    }

    /// Replaces the set of keys that cannot be deleted.
    pub(super) fn refuse(&self, keys: impl IntoIterator<Item = String>) {
        *lock(&self.refused) = keys.into_iter().collect();
    }

    /// Makes every delete batch that contains this key fail with a transient error.
    pub(super) fn fail_batches_with(&self, key: &ObjectKey) {
        *lock(&self.failing_key) = Some(key.clone());
    }

    /// Also makes a delete of this key alone hang forever.
    pub(super) fn hang_delete(&self, key: &ObjectKey) {
        self.fail_batches_with(key);
        self.is_failing_key_hanging.store(true, Ordering::Relaxed);
    }

    pub(super) fn panic_on_next_delete(&self) {
        self.panics_on_delete.store(true, Ordering::Relaxed);
    }

    /// Makes reads of the key return `bytes`.
    pub(super) fn corrupt(&self, key: &ObjectKey, bytes: &'static [u8]) {
        lock(&self.corrupted).insert(key.as_str().to_owned(), Bytes::from_static(bytes));
    }

    /// Makes reads of the key return the stored object again.
    pub(super) fn restore(&self, key: &ObjectKey) {
        lock(&self.corrupted).remove(key.as_str());
    }

    fn corrupted(&self, key: &ObjectKey) -> Option<Bytes> {
        lock(&self.corrupted).get(key.as_str()).cloned()
    }

    /// Replaces or removes the marker.
    pub(super) fn put_marker(&self, marker: Option<&Marker>) {
        *lock(&self.marker) = Some(marker.copied());
    }

    /// Delays the response to the next marker read until the returned sender fires.
    pub(super) fn hold_marker_read(&self) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        *lock(&self.marker_gate) = Some(released);
        release
    }

    /// Returns whether the delayed marker read has started.
    pub(super) fn is_marker_read_held(&self) -> bool {
        lock(&self.marker_gate).is_none()
    }

    /// Makes the next size request find the store unmounted.
    pub(super) fn unmount_on_next_size(&self) {
        self.unmounts_on_size.store(true, Ordering::Relaxed);
    }

    /// Adds an unfinished write under the key, in addition to any stored object.
    pub(super) fn add_leftover(&self, key: &ObjectKey) {
        lock(&self.leftovers).insert(key.clone());
    }

    /// Returns the keys that have such an additional unfinished write.
    pub(super) fn leftovers(&self) -> BTreeSet<ObjectKey> {
        lock(&self.leftovers).clone()
    }

    /// Returns the number of delete requests for a key.
    pub(super) fn batches(&self) -> Vec<usize> {
        lock(&self.batches).clone()
    }

    pub(super) fn deletes_of(&self, key: &str) -> u64 {
        lock(&self.deletes).get(key).copied().unwrap_or_default()
    }

    /// Waits until deletes of `count` keys have been requested.
    pub(super) async fn wait_for_deletes(&self, count: u64) {
        let all = async {
            loop {
                let requested = self.requested.notified();
                if lock(&self.deletes).values().sum::<u64>() >= count {
                    return;
                }
                requested.await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(20), all).await;
        waited.expect("deletes are requested");
    }
}

#[async_trait]
impl BlobStore for Shim {
    fn name(&self) -> &'static str {
        "shim"
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        self.inner.create(key).await
    }

    async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        self.inner.resume(key, checkpoint).await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        self.inner.take_over(from, checkpoint, to).await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let Some(bytes) = self.corrupted(key) else {
            return self.inner.read(key, range).await;
        };
        let size = bytes.len() as u64;
        let chunks = futures::stream::iter([Ok(bytes)]).boxed();
        Ok(BlobReader::new(size, 0..size, chunks))
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        if self.unmounts_on_size.load(Ordering::Relaxed) {
            self.put_marker(None);
            return self.inner.size(&super::fresh_key()).await;
        }
        match self.corrupted(key) {
            Some(bytes) => Ok(bytes.len() as u64),
            None => self.inner.size(key).await,
        }
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        lock(&self.batches).push(keys.len());
        for key in keys {
            *lock(&self.deletes)
                .entry(key.as_str().to_owned())
                .or_default() += 1;
        }
        self.requested.notify_waiters();
        assert!(
            !self.panics_on_delete.swap(false, Ordering::Relaxed),
            "injected panic"
        );
        let _permit = self.gate.acquire().await.expect("it is never closed");
        if keys
            .iter()
            .any(|key| lock(&self.failing_key).as_ref() == Some(key))
        {
            if keys.len() == 1 && self.is_failing_key_hanging.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let unavailable = |key: &ObjectKey| {
                Err(Error::Unavailable {
                    subject: format!("delete {key}"),
                    source: "no answer".into(),
                })
            };
            return keys.iter().map(unavailable).collect();
        }
        let refused = lock(&self.refused).clone();
        let mut results = Vec::new();
        for key in keys {
            if refused.contains(key.as_str()) {
                // Any permanent error will do, and a missing key provides one.
                let missing = self.inner.size(&super::fresh_key()).await;
                results.push(missing.map(drop));
            } else {
                lock(&self.leftovers).remove(key);
                results.extend(self.inner.delete(std::slice::from_ref(key)).await);
            }
        }
        results
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let refused = lock(&self.refused).clone();
        let mut results = Vec::new();
        for key in keys {
            if refused.contains(key.as_str()) {
                let missing = self.inner.size(&super::fresh_key()).await;
                results.push(missing.map(drop));
            } else {
                lock(&self.leftovers).remove(key);
                let discarded = self.inner.discard_unfinished(std::slice::from_ref(key));
                results.extend(discarded.await);
            }
        }
        results
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        if prefix != OBJECTS_PREFIX {
            return self.inner.list(prefix);
        }
        self.listings.fetch_add(1, Ordering::Relaxed);
        let leftovers = self.leftovers().into_iter().map(|key| {
            Ok(ObjectInfo {
                key,
                size: 0,
                unfinished: true,
            })
        });
        let leftovers: Vec<_> = leftovers.collect();
        let listed = self.inner.list(prefix);
        let listed = listed.chain(futures::stream::iter(leftovers));
        if self.is_listing_hanging.load(Ordering::Relaxed) {
            return listed.chain(futures::stream::pending()).boxed();
        }
        listed.boxed()
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.inner.redirect_url(key, valid_for).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        let put = *lock(&self.marker);
        let found = match put {
            Some(marker) => Ok(marker),
            None => self.inner.read_marker().await,
        };
        let held = lock(&self.marker_gate).take();
        if let Some(released) = held {
            released.await.expect("it is released");
        }
        found
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        self.inner.write_marker(marker).await
    }

    async fn check(&self) -> Result<()> {
        self.inner.check().await
    }
}
