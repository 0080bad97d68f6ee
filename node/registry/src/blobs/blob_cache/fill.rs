//! Downloads a blob into the cache, or verifies a file of an earlier run.
//!
//! There is one task for each blob. It outlives the requests that wait for it.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::StreamExt;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_proto::Hasher;
use roadstead_remote::download_spool::read_chunk;
use roadstead_storage::{BlobReader, Error as StorageError};
use tempfile::TempPath;
use tokio::sync::watch;

use super::disk::Stamp;
use super::index::Index;
use super::limits::{RANGE_AHEAD_BYTES_MAX, RANGE_AHEAD_FACTOR, VERIFY_BYTES, WRITE_CHUNKS_MAX};
use super::{Cache, Object};

#[derive(Clone)]
pub(super) enum Progress {
    /// A file of an earlier run is being hashed.
    Verifying,
    /// The store has not responded yet.
    Opening,
    /// This many bytes have been written.
    Filling(Arc<File>, u64),
    /// The file is complete and matches the digest.
    Verified(Arc<File>),
    /// The blob is not cached for this reason, so readers continue from the store.
    Abandoned(String),
    /// The store failed or returned wrong content, so readers fail too.
    Failed(Arc<StorageError>),
}

impl Progress {
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Verified(_) | Self::Abandoned(_) | Self::Failed(_)
        )
    }

    /// Returns whether a range should wait for the fill instead of reading the store.
    pub(super) fn will_soon_reach(&self, range: &Range<u64>) -> bool {
        let written = match self {
            Self::Opening => 0,
            Self::Filling(_, written) => *written,
            _ => return true,
        };
        let ahead_max = (range.end - range.start).saturating_mul(RANGE_AHEAD_FACTOR);
        range.start.saturating_sub(written) <= ahead_max.min(RANGE_AHEAD_BYTES_MAX)
    }
}

pub(super) async fn wait_for(
    progress: &mut watch::Receiver<Progress>,
    condition: impl FnMut(&Progress) -> bool,
) -> Progress {
    match progress.wait_for(condition).await {
        Ok(found) => found.clone(),
        Err(_) => Progress::Abandoned("the node is stopping".to_owned()),
    }
}

/// Where a fill first looks for the content.
pub(super) enum Start {
    /// In a file of an earlier run.
    Verify,
    /// In a checked file without a name.
    Adopt(Arc<File>),
    Download,
}

/// The reason that a fill ended early.
pub(super) enum Stop {
    Full,
    Disk(io::Error),
    Store(StorageError),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

impl Cache {
    /// Starts the task for a blob.
    pub(super) fn spawn(
        self: &Arc<Self>,
        index: &mut Index,
        object: &Arc<Object>,
        start: Start,
        is_hot: bool,
    ) -> watch::Receiver<Progress> {
        let (sender, progress) = watch::channel(match start {
            Start::Verify => Progress::Verifying,
            Start::Adopt(_) | Start::Download => Progress::Opening,
        });
        index.begin_fill(&object.name, progress.clone(), is_hot);
        let (cache, object) = (Arc::clone(self), Arc::clone(object));
        self.runtime.spawn_boxed(async move {
            let result = match start {
                Start::Adopt(file) => cache.adopt(&object, file, &sender).await,
                Start::Verify | Start::Download => cache.fill(&object, &sender).await,
            };
            let stored = result.as_ref().ok().map(|(_, stamp)| (object.size, *stamp));
            // This comes first, so that a client's next request cannot join a finished fill.
            lock(&cache.index).end_fill(&object.name, stored);
            sender.send_replace(match result {
                Ok((file, _)) => Progress::Verified(file),
                Err(Stop::Full) => Progress::Abandoned("the cache is full".to_owned()),
                Err(Stop::Store(error)) => Progress::Failed(Arc::new(error)),
                Err(Stop::Disk(error)) => {
                    cache.report(&error);
                    Progress::Abandoned(format!("cannot write to the cache: {error}"))
                }
            });
        });
        progress
    }

    async fn fill(
        self: &Arc<Self>,
        object: &Arc<Object>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(Arc<File>, Stamp), Stop> {
        if matches!(*progress.borrow(), Progress::Verifying) {
            match self.verify(object).await {
                Ok(verified) => return Ok(verified),
                Err(error) => self.discard(&object.name, &error).await,
            }
            progress.send_replace(Progress::Opening);
        }
        // Open the object first, so that nothing is evicted while the store is down.
        let reader = (object.source)(None).await.map_err(Stop::Store)?;
        let (cache, wanted) = (Arc::clone(self), Arc::clone(object));
        let create = move || cache.allocate(&wanted, |disk| disk.create(wanted.size));
        let created = self.disk.run(create).await?;
        let (file, path) = created.ok_or(Stop::Full)?.into_parts();
        let file = Arc::new(file);
        progress.send_replace(Progress::Filling(Arc::clone(&file), 0));
        if let Err(stop) = self.download(object, reader, &file, progress).await {
            // The fill has failed already, and the next start removes a leftover file.
            let _ = self.disk.run(move || path.close()).await;
            return Err(stop);
        }
        let stamp = self.publish(object, &file, path).await?;
        self.report_success();
        Ok((file, stamp))
    }

    pub(super) fn report_success(&self) {
        self.job.succeeded();
        self.is_failing.store(false, Ordering::Relaxed);
    }

    async fn download(
        &self,
        object: &Object,
        reader: BlobReader,
        file: &Arc<File>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), Stop> {
        let (mut hasher, mut written) = (Hasher::new(object.digest.algorithm()), 0);
        let mut batches = reader.into_chunks().ready_chunks(WRITE_CHUNKS_MAX);
        while let Some(batch) = batches.next().await {
            let batch: Result<Vec<Bytes>, _> = batch.into_iter().collect();
            let (batch, target) = (batch.map_err(Stop::Store)?, Arc::clone(file));
            if lock(&self.index).is_overcommitted() {
                return Err(Stop::Full);
            }
            written += batch.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
            let size = object.size;
            let write = move || {
                // The hash covers the download, so it would not reveal a hole in the file.
                if target.metadata()?.len() != size {
                    return Err(io::Error::other("a cached file was truncated"));
                }
                for chunk in batch {
                    hasher.update(&chunk);
                    (&*target).write_all(&chunk)?;
                }
                Ok(hasher)
            };
            hasher = self.disk.run(write).await?;
            progress.send_replace(Progress::Filling(Arc::clone(file), written));
        }
        let digest = &object.digest;
        if hasher.finish() == *digest {
            return Ok(());
        }
        // Before the readers fail, so that the next push already repairs the blob.
        if let Some(on_mismatch) = &object.on_mismatch {
            on_mismatch().await;
        }
        Err(Stop::Store(StorageError::Corrupt {
            subject: format!("read {digest}"),
            reason: "the content does not match the digest".to_owned(),
        }))
    }

    /// Gives a complete file its final name.
    pub(super) async fn publish(
        &self,
        object: &Object,
        file: &Arc<File>,
        path: TempPath,
    ) -> io::Result<Stamp> {
        let (file, target) = (Arc::clone(file), self.disk.path(&object.name));
        let rename = move || {
            path.persist(target)?;
            Ok(Stamp::of(&file.metadata()?))
        };
        self.disk.run(rename).await
    }

    /// Opens a cached file and checks it against the blob's size and digest.
    pub(super) async fn verify(&self, object: &Object) -> io::Result<(Arc<File>, Stamp)> {
        let (file, stamp) = self.disk.open(&object.name).await?;
        if stamp.size != object.size {
            return Err(io::Error::other("a cached file has the wrong size"));
        }
        let mut hasher = Hasher::new(object.digest.algorithm());
        for start in (0..object.size).step_by(VERIFY_BYTES as usize) {
            let (file, mut step) = (
                Arc::clone(&file),
                start..object.size.min(start + VERIFY_BYTES),
            );
            let hash = move || {
                while !step.is_empty() {
                    let chunk = read_chunk(&file, step.clone())?;
                    hasher.update(&chunk);
                    step.start += chunk.len() as u64;
                }
                Ok(hasher)
            };
            hasher = self.disk.run(hash).await?;
        }
        if hasher.finish() != object.digest {
            return Err(io::Error::other("a cached file does not match its digest"));
        }
        Ok((file, stamp))
    }
}
