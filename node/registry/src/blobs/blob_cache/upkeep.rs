//! Keeps the cache within its capacity, and removes the files of collected blobs.
//!
//! Except for the loop, these functions block on the disk.

use std::io;
use std::sync::Arc;

use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::polling::next_poll;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;

use super::disk::{Disk, digest_in, name_of};
use super::limits::{UPKEEP_ENTRIES, UPKEEP_INTERVAL};
use super::{Cache, Object};

impl Cache {
    /// Adds the files of earlier runs to the index as unverified.
    pub(super) fn adopt_files(&self) -> io::Result<()> {
        for (name, size) in self.disk.list()? {
            lock(&self.index).insert(&name, size, None, false);
        }
        self.shrink()
    }

    pub(super) async fn keep_up(self: Arc<Self>, metadata: Metadata) {
        let (mut cursor, mut has_failed) = (String::new(), false);
        loop {
            next_poll(UPKEEP_INTERVAL).await;
            let (cache, metadata, last) = (Arc::clone(&self), metadata.clone(), cursor.clone());
            let checked = self.disk.run(move || {
                cache.shrink()?;
                cache.remove_stale(&metadata, &last)
            });
            let checked = checked.await;
            match &checked {
                Ok(next) => cursor.clone_from(next),
                Err(error) if !has_failed => self.report(error),
                Err(_) => {}
            }
            has_failed = checked.is_err();
        }
    }

    /// Evicts blobs to make space for a fill, and runs `create`, which takes that space. Returns
    /// `None` if the blob does not fit.
    pub(super) fn allocate<T>(
        &self,
        object: &Object,
        create: impl FnOnce(&Disk) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let _allocation = self.disk.lock_allocation();
        self.measure()?;
        let Some(evicted) = lock(&self.index).reserve(&object.name, object.size) else {
            return Ok(None);
        };
        self.remove_evicted(&evicted)?;
        create(&self.disk).map(Some)
    }

    fn shrink(&self) -> io::Result<()> {
        let _allocation = self.disk.lock_allocation();
        self.measure()?;
        let evicted = lock(&self.index).shrink();
        self.remove_evicted(&evicted)
    }

    fn measure(&self) -> io::Result<()> {
        let used = lock(&self.index).bytes();
        let capacity = self.disk.capacity(used)?;
        lock(&self.index).capacity = capacity;
        Ok(())
    }

    fn remove_evicted(&self, names: &[String]) -> io::Result<()> {
        self.counters.evictions.inc_by(names.len() as u64);
        let results: Vec<_> = names.iter().map(|name| self.disk.remove(name)).collect();
        results.into_iter().collect()
    }

    /// Checks some entries after `last`, and removes those whose blob record or file is gone.
    /// Returns the cursor for the next check.
    fn remove_stale(&self, metadata: &Metadata, last: &str) -> io::Result<String> {
        let mut names = lock(&self.index).names_after(last, UPKEEP_ENTRIES);
        for name in &names {
            let Some(digest) = digest_in(name) else {
                continue;
            };
            let key = keys::blob(digest.as_str());
            let Ok(blob) = metadata.read_rows(|view: &dyn View| view.row(&key)) else {
                continue;
            };
            let is_current = blob.is_some_and(|blob| name_of(&digest, &blob.object_key) == *name);
            if !is_current || !self.disk.path(name).exists() {
                lock(&self.index).remove(name);
                self.disk.remove(name)?;
            }
        }
        let has_more = names.len() == UPKEEP_ENTRIES;
        Ok(names.pop().filter(|_| has_more).unwrap_or_default())
    }
}
