//! The `filesystem` driver: objects are files under a root directory, on a disk or a shared mount.
//!
//! ```text
//! <root>/<key>            an object
//! <root>/<key>.partial    an unfinished write; `finish` renames it
//! ```
//!
//! A file under its final name is complete and never changes. It gets that name from `finish`, or
//! from a checkpoint that seals a small upload, which saves one fsync of the directory.
//! Acknowledged data has been fsynced, and so have the directories on its path. Directories are
//! never removed, because that would race with a write that is about to use them.
//!
//! Every system call runs on the blocking pool. The driver caches no data and relies on the
//! kernel's page cache, which large uploads bypass.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use url::Url;

use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::limits::{BATCHES_MAX, DELETE_STALL_TIMEOUT, MARKER_BYTES_MAX};
use crate::marker::Marker;
use crate::path::{ARCHIVE_PREFIX, ObjectKey};
use crate::store::{BlobReader, BlobStore, BlobWriter, ObjectInfo};

mod blocking;
mod deletion;
mod direct;
mod directories;
mod layout;
mod mount;
mod opening;
mod privacy;
mod probe;
mod reader;
mod target;
#[cfg(test)]
mod tests;
mod walk;
mod watchdog;
mod writer;

use crate::key_locks::{KeyLock, KeyLocks};
use deletion::Remove;
use directories::Directories;
use layout::{Layout, Paths};
pub use privacy::{make_private, make_private_or_warn};
use target::Target;
use watchdog::Watchdog;
use writer::{Permits, Writer};

const NAME: &str = "filesystem";

/// A store that keeps objects as files under a root directory.
#[derive(Debug)]
pub struct Filesystem {
    layout: Layout,
    directories: Arc<Directories>,
    locks: Arc<KeyLocks>,
    watchdog: Watchdog,
    permits: Permits,
}

impl Filesystem {
    /// Opens the store under `root`, creating the directory if it is missing.
    ///
    /// Checks that files can be written, fsynced, renamed and deleted there. A file system that is
    /// full, or has a marker but is unwritable, is still opened, because it can serve reads.
    ///
    /// # Errors
    ///
    /// [`Error::Unsuitable`], [`Error::PermissionDenied`] or [`Error::Unavailable`], with the
    /// problem and the affected path.
    ///
    /// # Cancel safety
    ///
    /// The directory may have been created, and a file `.roadstead-probe-<random>` may remain in
    /// it.
    pub async fn open(root: impl Into<PathBuf>) -> Result<Self> {
        let root = root.into();
        let (direct, root) = blocking::run("open the store", move || {
            let root = probe::prepare(root)?;
            make_private_or_warn(&root.join(ARCHIVE_PREFIX));
            Ok((direct::permits(&root), root))
        })
        .await?;
        tracing::debug!(root = %root.display(), "filesystem storage opened");
        Ok(Self {
            layout: Layout::new(&root),
            directories: Arc::new(Directories::new(&root)),
            locks: Arc::default(),
            watchdog: Watchdog::default(),
            permits: Permits {
                batches: Arc::new(Semaphore::new(BATCHES_MAX)),
                direct: Arc::new(direct),
            },
        })
    }

    /// Opens a writer's file on the blocking pool while holding the lock on its key.
    async fn writer(
        &self,
        lock: KeyLock,
        open: impl FnOnce(&opening::Opening) -> Result<opening::Opened> + Send + 'static,
    ) -> Result<Box<dyn BlobWriter>> {
        let key = lock.key().clone();
        let opening = opening::Opening {
            paths: self.layout.paths(&key)?,
            directories: Arc::clone(&self.directories),
            // The blocking task keeps the key locked even if the caller drops this future.
            lease: lock.lease(),
        };
        let target = blocking::run("open a writer", move || {
            opening.directories.mount.check()?;
            let opened = open(&opening)?;
            opening.directories.mount.check()?;
            Ok(Target::new(opening, opened))
        })
        .await?;
        Ok(Box::new(Writer::new(lock, target, self.permits.clone())))
    }

    /// Removes the files of each key on the blocking pool. Returns one result for each key, in
    /// order.
    async fn remove(&self, keys: &[ObjectKey], remove: Remove) -> Vec<Result<()>> {
        let mut removed = self.try_remove(keys, remove).await;
        if removed.is_err() && keys.len() > 1 {
            // The retry skips the directory that stalled. Retry only once, because all directories
            // may be stalled.
            removed = self.try_remove(keys, remove).await;
        }
        removed.unwrap_or_else(|error| {
            let reason = Arc::new(error);
            keys.iter()
                .map(|key| {
                    let (subject, source) = (format!("delete {key}"), Arc::clone(&reason).into());
                    Err(Error::Unavailable { subject, source })
                })
                .collect()
        })
    }

    /// Makes one attempt to remove the files. Fails as a whole if the attempt stalls or the
    /// blocking pool has shut down, because its progress is then unknown.
    async fn try_remove(&self, keys: &[ObjectKey], remove: Remove) -> Result<Vec<Result<()>>> {
        let deadline = Instant::now() + DELETE_STALL_TIMEOUT;
        let mut paths = Vec::with_capacity(keys.len());
        for key in keys {
            paths.push(self.removable(key, deadline).await);
        }
        let call = self.watchdog.watch(self.layout.root());
        let watched = Arc::clone(&call);
        let work = move || Ok(deletion::remove_each(paths, remove, &call));
        tokio::select! {
            removed = blocking::run("delete", work) => removed,
            error = watched.hanging() => Err(error),
        }
    }

    /// Returns the paths of a key, or an error if removing them would have to wait for a stalled
    /// call.
    async fn removable(&self, key: &ObjectKey, deadline: Instant) -> Result<Paths> {
        let paths = self.layout.paths(key)?;
        self.watchdog.admit(paths.directory())?;
        // A cancelled call may still be about to create the file that is being removed.
        match timeout_at(deadline, self.locks.settled(key)).await {
            Ok(()) => Ok(paths),
            Err(_elapsed) => Err(watchdog::timed_out(paths.directory())),
        }
    }
}

#[async_trait]
impl BlobStore for Filesystem {
    fn name(&self) -> &'static str {
        NAME
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        let lock = self.locks.take(key).await;
        let lock = lock.ok_or_else(|| Error::already_exists(key.as_str()))?;
        self.writer(lock, opening::Opening::create).await
    }

    async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        let is_sealed = writer::is_sealing(checkpoint)?;
        let lock = self.locks.take(key).await;
        let lock = lock.ok_or_else(|| Error::Busy {
            key: key.to_string(),
        })?;
        let offset = checkpoint.offset();
        self.writer(lock, move |opening| {
            if is_sealed {
                opening.resume_sealed(offset)
            } else {
                opening.resume(offset)
            }
        })
        .await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        if from == to {
            return Err(Error::invalid_key(
                to.as_str(),
                "the source and destination keys are the same",
            ));
        }
        writer::is_sealing(checkpoint)?;
        let source = self.layout.paths(from)?;
        let lock = self.locks.take(to).await;
        let lock = lock.ok_or_else(|| Error::Busy {
            key: to.to_string(),
        })?;
        let offset = checkpoint.offset();
        self.writer(lock, move |opening| opening.take_over(&source, offset))
            .await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let path = self.layout.paths(key)?.object;
        let root = Arc::clone(self.layout.root());
        blocking::run("open object", move || reader::open(path, root)?.read(range)).await
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        let path = self.layout.paths(key)?.object;
        let root = Arc::clone(self.layout.root());
        blocking::run("stat object", move || reader::size(&path, &root)).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.remove(keys, deletion::delete).await
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.remove(keys, deletion::discard_unfinished).await
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        walk::list(&self.layout, prefix)
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        let path = self.layout.paths(key)?.object;
        let directories = Arc::clone(&self.directories);
        blocking::run("write object", move || {
            directories.mount.check()?;
            directories.replace(&path, &bytes)?;
            directories.mount.check()
        })
        .await
    }

    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        walk::directories(&self.layout, parent)
    }

    async fn redirect_url(&self, _: &ObjectKey, _: Duration) -> Result<Option<Url>> {
        Ok(None)
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        let path = self.layout.paths(&ObjectKey::marker())?.object;
        let root = Arc::clone(self.layout.root());
        let directories = Arc::clone(&self.directories);
        let opened = blocking::run("open the marker", move || {
            let object = reader::open(path, root)?;
            directories.mount.check().map(|()| object)
        });
        match opened.await {
            Ok(object) => {
                let text = object.read(None)?.collect(MARKER_BYTES_MAX).await?;
                Ok(Some(Marker::decode(&text)?))
            }
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        let path = self.layout.paths(&ObjectKey::marker())?.object;
        let (directories, text) = (Arc::clone(&self.directories), marker.encode());
        blocking::run("write the marker", move || {
            directories.replace(&path, text.as_bytes())?;
            directories.mount.check()
        })
        .await
    }

    async fn check(&self) -> Result<()> {
        let root = self.layout.root().to_path_buf();
        blocking::run("check the store", move || probe::check(&root)).await
    }
}
