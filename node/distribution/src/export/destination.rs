//! Writes items into a Distribution tree, skipping what it already has.

use roadstead_cluster::boxed;
use std::cell::RefCell;
use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use roadstead_proto::rpc::admin::ExportedTag;
use roadstead_proto::{Digest, Hasher};
use roadstead_registry::blobs::recheck;
use roadstead_storage::path::distribution::Layout;
use roadstead_storage::{BlobStore, Error as StoreError, ObjectKey};

use super::conflict;
use crate::import;
use crate::import::{StoredTag, Tree, encode_record};

/// Why an item was not written. `E` is the error of the source.
#[derive(Debug)]
pub enum Error<E> {
    Source(E),
    DigestMismatch,
    Store(StoreError),
}

impl<E> From<StoreError> for Error<E> {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

pub struct Destination {
    store: Arc<dyn BlobStore>,
    layout: Layout,
    /// Whether this is the tree that the exporting registry imported.
    pub is_imported_tree: bool,
    /// Whether tags are written even if the destination has changed them.
    overwrites: bool,
    /// Whether a file of the right size counts as intact without being read.
    pub trusts_sizes: bool,
    /// Blobs that are complete or being copied. A key may have only one writer, but repositories
    /// share blobs.
    copying: RefCell<HashSet<Digest>>,
}

impl Destination {
    pub fn new(
        store: Arc<dyn BlobStore>,
        layout: Layout,
        is_imported_tree: bool,
        overwrites: bool,
    ) -> Self {
        Self {
            store,
            layout,
            is_imported_tree,
            overwrites,
            trusts_sizes: false,
            copying: RefCell::default(),
        }
    }

    /// Writes a tag and its push time. Returns a description of the conflict instead if the
    /// destination has a newer change.
    #[boxed(?Send)]
    pub async fn tag(
        &self,
        repository: &str,
        tag: &str,
        digest: &Digest,
        details: &ExportedTag,
    ) -> Result<Option<String>, StoreError> {
        let tree = Tree::new(&*self.store, self.layout.clone());
        let stored = match tree.tag(repository, tag).await {
            Ok(stored) => stored,
            Err(import::Error::Store(error)) => return Err(error),
            Err(_) if self.overwrites => None,
            Err(damage) => {
                return Ok(Some(format!(
                    "the destination's value is unknown: {damage}"
                )));
            }
        };
        if !self.overwrites
            && let Some(reason) =
                conflict::find(digest, details, stored.as_ref(), self.is_imported_tree)
        {
            return Ok(Some(reason));
        }
        let index_link = self
            .layout
            .tag_index_link(repository, tag, digest.as_str())?;
        self.link(index_link, digest).await?;
        let current = stored.filter(|stored| stored.digest == *digest);
        if current.is_none() {
            let link = self.layout.tag_link(repository, tag)?;
            self.store.put(&link, digest.to_string().into()).await?;
        }
        // After the link, because a record that is much older than its link is ignored.
        if !current.is_some_and(|stored| self.has_push_time(&stored, details)) {
            let pushed = details.pushed_unix_ms;
            let record = self.layout.tag_record(repository, tag)?;
            self.store
                .put(&record, encode_record(digest, pushed))
                .await?;
        }
        Ok(None)
    }

    /// Whether a tag that needs no new link already has the right push time.
    fn has_push_time(&self, stored: &StoredTag, ours: &ExportedTag) -> bool {
        match stored.recorded_unix_ms {
            Some(recorded) => recorded == ours.pushed_unix_ms,
            // A client pushed the same image to Distribution again after the import.
            None => {
                self.is_imported_tree
                    && ours.is_imported
                    && stored.modified_unix_ms > ours.updated_unix_ms
            }
        }
    }

    #[boxed(?Send)]
    pub async fn manifest(
        &self,
        repository: &str,
        digest: &Digest,
        body: Bytes,
    ) -> Result<(), StoreError> {
        self.put(&self.layout.data(digest.as_str())?, body).await?;
        self.link(
            self.layout.revision_link(repository, digest.as_str())?,
            digest,
        )
        .await
    }

    /// Calls `open` only if the blob must be copied. Returns the number of bytes copied.
    pub async fn blob<E, S: Stream<Item = Result<Bytes, E>> + Unpin>(
        &self,
        repository: &str,
        digest: &Digest,
        size: u64,
        open: impl AsyncFn() -> Result<S, E>,
    ) -> Result<u64, Error<E>> {
        let mut copied = 0;
        if self.copying.borrow_mut().insert(digest.clone()) {
            let result = self.copy(digest, size, open).await;
            if result.is_err() {
                self.copying.borrow_mut().remove(digest);
            }
            copied = result?;
        }
        self.link(self.layout.layer_link(repository, digest.as_str())?, digest)
            .await?;
        Ok(copied)
    }

    async fn copy<E, S: Stream<Item = Result<Bytes, E>> + Unpin>(
        &self,
        digest: &Digest,
        size: u64,
        open: impl AsyncFn() -> Result<S, E>,
    ) -> Result<u64, Error<E>> {
        let key = self.layout.data(digest.as_str())?;
        match self.store.size(&key).await {
            Ok(stored) if stored == size => {
                if self.trusts_sizes
                    || recheck::is_intact(&*self.store, key.as_str(), digest).await?
                {
                    return Ok(0);
                }
                // The file may be the source's own object, which must be deleted only for an intact copy.
                let mut chunks = open().await.map_err(Error::Source)?;
                let mut hasher = Hasher::new(digest.algorithm());
                while let Some(chunk) = chunks.next().await {
                    hasher.update(&chunk.map_err(Error::Source)?);
                }
                if hasher.finish() != *digest {
                    return Err(Error::DigestMismatch);
                }
                // The first read may have been wrong.
                if recheck::is_intact(&*self.store, key.as_str(), digest).await? {
                    return Ok(0);
                }
            }
            Ok(_) | Err(StoreError::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let mut chunks = open().await.map_err(Error::Source)?;
        // A damaged file, or what an interrupted export left.
        self.delete(&key).await?;
        let mut writer = self.store.create(&key).await?;
        let mut hasher = Hasher::new(digest.algorithm());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(Error::Source)?;
            hasher.update(&chunk);
            writer.write(chunk).await?;
        }
        if hasher.finish() != *digest {
            drop(writer);
            self.delete(&key).await?;
            return Err(Error::DigestMismatch);
        }
        Ok(writer.finish().await?)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<(), StoreError> {
        self.store
            .delete(std::slice::from_ref(key))
            .await
            .into_iter()
            .collect()
    }

    async fn link(&self, key: ObjectKey, digest: &Digest) -> Result<(), StoreError> {
        self.put(&key, digest.to_string().into()).await
    }

    async fn put(&self, key: &ObjectKey, content: Bytes) -> Result<(), StoreError> {
        let size = content.len() as u64;
        let is_current = match self.store.read(key, None).await {
            Ok(reader) => reader.size() == size && reader.collect(size).await? == content,
            Err(StoreError::NotFound { .. }) => false,
            Err(error) => return Err(error),
        };
        if is_current {
            Ok(())
        } else {
            self.store.put(key, content).await
        }
    }
}
