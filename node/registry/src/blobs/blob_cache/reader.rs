//! Reads a cached file, or follows its fill. After a disk error, continues from the store.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use roadstead_remote::download_spool::limits::WITHHELD_BYTES;
use roadstead_remote::download_spool::{read_chunk, released};
use roadstead_storage::{BlobReader, Error as StorageError};
use tokio::sync::watch;
use tokio::time::timeout;

use super::fill::{Progress, wait_for};
use super::limits::VERIFY_WAIT;
use super::{Cache, Object};

impl Cache {
    /// Joins a fill once the store has responded. Returns `None` if the caller must read the store.
    pub(super) async fn follow(
        self: &Arc<Self>,
        object: &Arc<Object>,
        mut progress: watch::Receiver<Progress>,
        range: Range<u64>,
    ) -> Result<Option<BlobReader>, StorageError> {
        let verified = wait_for(&mut progress, |it| !matches!(it, Progress::Verifying));
        if timeout(VERIFY_WAIT, verified).await.is_err() {
            return Ok(None);
        }
        let is_streamed = object.size > WITHHELD_BYTES;
        let is_open =
            |it: &Progress| it.is_final() || (is_streamed && matches!(it, Progress::Filling(..)));
        match wait_for(&mut progress, is_open).await {
            Progress::Verified(file) => Ok(Some(self.reader(object, file, None, range))),
            Progress::Filling(file, _) => {
                Ok(Some(self.reader(object, file, Some(progress), range)))
            }
            Progress::Failed(error) => Err(duplicate(&error)),
            _ => Ok(None),
        }
    }

    /// Returns a reader of a file. Without a running fill, the file can be sent directly.
    pub(super) fn reader(
        self: &Arc<Self>,
        object: &Arc<Object>,
        file: Arc<File>,
        progress: Option<watch::Receiver<Progress>>,
        range: Range<u64>,
    ) -> BlobReader {
        let complete = progress.is_none().then(|| Arc::clone(&file));
        let reading = Reading {
            cache: Arc::clone(self),
            object: Arc::clone(object),
            from: Origin::File(file, progress),
            left: range.clone(),
        };
        let chunks = stream::try_unfold(reading, Reading::next).boxed();
        let reader = BlobReader::new(object.size, range, chunks);
        match complete {
            Some(file) => reader.with_file(file),
            None => reader,
        }
    }
}

enum Origin {
    File(Arc<File>, Option<watch::Receiver<Progress>>),
    Store(BoxStream<'static, Result<Bytes, StorageError>>),
}

/// One client's position in a blob.
struct Reading {
    cache: Arc<Cache>,
    object: Arc<Object>,
    from: Origin,
    left: Range<u64>,
}

impl Reading {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, StorageError> {
        while !self.left.is_empty() {
            let (file, progress) = match &mut self.from {
                Origin::Store(chunks) => {
                    let chunk = chunks.try_next().await?;
                    return Ok(chunk.map(|chunk| (chunk, self)));
                }
                Origin::File(file, progress) => (Arc::clone(file), progress),
            };
            let (size, start) = (self.object.size, self.left.start);
            if let Some(end) = readable(progress.as_mut(), size, start).await? {
                let range = start..end.min(self.left.end);
                match self.cache.disk.run(move || read_chunk(&file, range)).await {
                    Ok(chunk) => {
                        self.left.start += chunk.len() as u64;
                        return Ok(Some((chunk, self)));
                    }
                    Err(error) => self.cache.discard(&self.object.name, &error).await,
                }
            }
            let rest = (self.object.source)(Some(self.left.clone())).await?;
            self.from = Origin::Store(rest.into_chunks());
        }
        Ok(None)
    }
}

/// Waits until the file can be read at `start`, and returns the offset up to which it can. Returns
/// `None` if the fill was abandoned.
async fn readable(
    progress: Option<&mut watch::Receiver<Progress>>,
    size: u64,
    start: u64,
) -> Result<Option<u64>, StorageError> {
    let Some(progress) = progress else {
        return Ok(Some(size));
    };
    let is_readable = |it: &Progress| match it {
        Progress::Filling(_, written) => released(size, *written) > start,
        other => other.is_final(),
    };
    match wait_for(progress, is_readable).await {
        Progress::Filling(_, written) => Ok(Some(released(size, written))),
        Progress::Verified(_) => Ok(Some(size)),
        Progress::Failed(error) => Err(duplicate(&error)),
        _ => Ok(None),
    }
}

/// Copies a fill's error for one reader, keeping the kinds that callers distinguish.
fn duplicate(error: &Arc<StorageError>) -> StorageError {
    let (subject, source) = (
        "fill the blob cache".to_owned(),
        Box::new(Arc::clone(error)),
    );
    match &**error {
        StorageError::NotFound { .. } => StorageError::NotFound {
            subject,
            source: Some(source),
        },
        StorageError::Corrupt { subject, reason } => StorageError::Corrupt {
            subject: subject.clone(),
            reason: reason.clone(),
        },
        StorageError::PermissionDenied { .. } => StorageError::PermissionDenied { subject, source },
        StorageError::Unreadable { .. } => StorageError::Unreadable { subject, source },
        _ => StorageError::Unavailable { subject, source },
    }
}
