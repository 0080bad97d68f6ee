//! Streams an object, and resumes the download if it is interrupted.
//!
//! The store is read no faster than the consumer accepts data. Requests run on the driver's own
//! runtime.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{AbortOnDrop, Backend, Download};
use crate::backoff::Backoff;
use crate::error::{Cause, Error, Result};
use crate::limits::{
    READ_CHUNK_BYTES, STORE_BACKOFF_FIRST, STORE_BACKOFF_MAX, STORE_READ_TIME, STORE_REREADS_MAX,
};
use crate::path::ObjectKey;
use crate::store::{BlobReader, range_within};

/// Opens an object, or a range of it.
pub(super) async fn open(
    backend: Arc<dyn Backend>,
    key: ObjectKey,
    range: Option<Range<u64>>,
    runtime: Handle,
) -> Result<BlobReader> {
    let opened = match &range {
        Some(range) if range.is_empty() => None,
        range => backend.download(key.as_str(), range.as_ref()).await?,
    };
    let Some(Download {
        size,
        modified_unix_ms,
        body,
    }) = opened
    else {
        let size = backend.size(key.as_str()).await?;
        let range = range_within(range, size)?;
        if !range.is_empty() {
            let reason = "the store rejected a valid byte range";
            return Err(Error::corrupt(
                backend.subject("read", key.as_str()),
                reason,
            ));
        }
        return Ok(BlobReader::new(size, range, stream::empty().boxed()));
    };
    let range = range_within(range, size)?;
    let reading = Reading {
        backend,
        key,
        runtime,
        size,
        rest: range.clone(),
        body,
        ready: VecDeque::new(),
        rereads: 0,
    };
    Ok(BlobReader::new(size, range, reading.chunks()).modified_at(modified_unix_ms))
}

struct Reading {
    backend: Arc<dyn Backend>,
    key: ObjectKey,
    runtime: Handle,
    size: u64,
    // The range that has not been received yet.
    rest: Range<u64>,
    body: BoxStream<'static, Result<Bytes, Cause>>,
    // Received data, split into chunks.
    ready: VecDeque<Bytes>,
    rereads: u32,
}

impl Reading {
    fn chunks(self) -> BoxStream<'static, Result<Bytes>> {
        let next = |reading: Option<Self>| async move {
            let mut reading = reading?;
            match reading.next().await {
                Ok(Some(chunk)) => Some((Ok(chunk), Some(reading))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        };
        stream::unfold(Some(self), next).boxed()
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(chunk) = self.ready.pop_front() {
                return Ok(Some(chunk));
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            let broken = match timeout(STORE_READ_TIME, self.body.next()).await {
                Ok(Some(Ok(bytes))) => {
                    self.take(bytes)?;
                    continue;
                }
                Ok(Some(Err(error))) => error.to_string(),
                Ok(None) => "truncated response".to_owned(),
                Err(_elapsed) => "read timed out".to_owned(),
            };
            self.reread(&broken).await?;
        }
    }

    fn take(&mut self, mut bytes: Bytes) -> Result<()> {
        let wanted = self.rest.end - self.rest.start;
        if bytes.len() as u64 > wanted {
            return Err(self.damaged("the store sent more bytes than requested"));
        }
        self.rest.start += bytes.len() as u64;
        while !bytes.is_empty() {
            let length = bytes.len().min(READ_CHUNK_BYTES);
            self.ready.push_back(bytes.split_to(length));
        }
        Ok(())
    }

    /// Resumes an interrupted download with a new range request.
    async fn reread(&mut self, broken: &str) -> Result<()> {
        loop {
            self.rereads += 1;
            let (key, at) = (&self.key, self.rest.start);
            if self.rereads > STORE_REREADS_MAX {
                return Err(Error::Unavailable {
                    subject: self.backend.subject("read", key.as_str()),
                    source: format!("download interrupted at byte {at}: {broken}").into(),
                });
            }
            tracing::debug!(%key, at, broken, "resuming interrupted download");
            let (backend, key, range) = (Arc::clone(&self.backend), key.clone(), self.rest.clone());
            let wait = Backoff::new(STORE_BACKOFF_FIRST, STORE_BACKOFF_MAX).delay(self.rereads - 1);
            let request = self.runtime.spawn(async move {
                tokio::time::sleep(wait).await;
                backend.download(key.as_str(), Some(&range)).await
            });
            match AbortOnDrop(request).await {
                Ok(Ok(Some(Download { size, body, .. }))) if size == self.size => {
                    self.body = body;
                    return Ok(());
                }
                Ok(Ok(Some(_)) | Err(Error::NotFound { .. })) => {
                    return Err(self.damaged("the object changed during the download"));
                }
                Ok(Ok(None) | Err(Error::Unavailable { .. })) => {}
                Ok(Err(error)) => return Err(error),
                Err(error) => {
                    let subject = self.backend.subject("read", self.key.as_str());
                    let source = error.into();
                    return Err(Error::Unavailable { subject, source });
                }
            }
        }
    }

    fn damaged(&self, reason: &str) -> Error {
        Error::corrupt(self.backend.subject("read", self.key.as_str()), reason)
    }
}
